package study

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Config describes the fleet, policy and faults for a run.
type Config struct {
	Workers int            // number of identical workers; 0 means 10
	Slots   int            // per worker; 0 means 1
	CPUs    entropy.Amount // per worker; 0 means one per slot
	GPUs    entropy.Amount // whole GPUs per worker; 0 means none
	Memory  entropy.Amount // bytes per worker; 0 means unlimited
	Fleet   []Kind         // a heterogeneous fleet; overrides the five fields above
	// Spread lets a job span several workers, as on a parallel machine: the whole fleet is one pool of resources.
	Spread bool

	Policy     string // see [PolicyByName]; "" means "fabric"; Planner takes precedence
	Planner    Policy
	Scheduling entropy.Policy // settings of the "fabric" policy: aging, gates, tenants, reservations, preemption
	Fail       float64        // fraction of attempts that fail; the default retry policy applies
	Grace      time.Duration  // grace period of a preempted attempt; the job later resumes from its last checkpoint
	Seed       uint64         // decides which attempts fail, and when

	Outages        []Outage
	Notice         time.Duration // time until a silent worker's jobs are reassigned; 0 means 15 s, the lease TTL
	Checkpoint     time.Duration // checkpoint interval; if 0, interrupted jobs start over
	CheckpointCost time.Duration // run time that each checkpoint adds
}

// Kind is a group of identical workers.
type Kind struct {
	Count              int
	Slots              int
	CPUs, GPUs, Memory entropy.Amount
	Rack               string // workers in a rack share their power supply; may be empty
	Name               string // requires Count 1; if empty, the workers are numbered
}

const (
	maxWorkers = 1_000_000
	maxSlots   = 1_000_000
)

func (c Config) withDefaults() Config {
	if len(c.Fleet) == 0 {
		c.Workers = cmp.Or(c.Workers, 10)
		c.Slots = cmp.Or(c.Slots, 1)
		c.CPUs = cmp.Or(c.CPUs, entropy.Amount(c.Slots)*entropy.Unit)
		c.Fleet = []Kind{{Count: c.Workers, Slots: c.Slots, CPUs: c.CPUs, GPUs: c.GPUs, Memory: c.Memory}}
	}
	c.Policy = cmp.Or(c.Policy, "fabric")
	c.Notice = cmp.Or(c.Notice, leaseTTL)
	return c
}

func (c *Config) validate() error {
	workers := 0
	for _, k := range c.Fleet {
		workers += k.Count
		switch {
		case k.Name != "" && k.Count != 1:
			return entropy.Errorf(entropy.CodeInvalid, "%d workers are called %s", k.Count, k.Name)
		case k.Count < 1 || k.Slots < 1 || k.Slots > maxSlots || workers > maxWorkers:
			return entropy.Errorf(entropy.CodeInvalid, "%d workers of %d slots; there must be 1 to %d of each", k.Count, k.Slots, maxWorkers)
		case k.CPUs < 0 || k.GPUs < 0 || k.GPUs%entropy.Unit != 0 || k.GPUs > 1000*entropy.Unit || k.Memory < 0:
			return entropy.Errorf(entropy.CodeInvalid, "%s CPUs and %s GPUs a worker; the GPUs must be whole, and at most 1000", k.CPUs, k.GPUs)
		}
	}
	if !(c.Fail >= 0 && c.Fail < 1) || c.Grace < 0 || c.Notice < 0 || c.Checkpoint < 0 || c.CheckpointCost < 0 {
		return entropy.Errorf(entropy.CodeInvalid, "a share of %v that fails, a grace of %s, a notice of %s, a checkpoint every %s",
			c.Fail, c.Grace, c.Notice, c.Checkpoint)
	}
	if c.Planner == nil {
		p, err := PolicyByName(c.Policy)
		if err != nil {
			return err
		}
		c.Planner = p
	}
	return c.Scheduling.Validate()
}

// Fleet converts the workers of a real cluster to a fleet, omitting those that have left.
func Fleet(workers []entropy.WorkerInfo) (fleet []Kind) {
	for i := range workers {
		w := &workers[i]
		if w.State == jobs.WorkerLeft {
			continue
		}
		r := w.Resources
		fleet = append(fleet, Kind{Count: 1, Name: string(w.ID), Slots: w.Capacity(), CPUs: r[entropy.ResourceCPU],
			GPUs: r[jobs.ResourceGPU] / entropy.Unit * entropy.Unit, Memory: r[jobs.ResourceMemory]})
	}
	return fleet
}

// FleetText formats a fleet in the syntax of [ParseFleet].
func FleetText(fleet []Kind) string {
	var parts []string
	for _, k := range fleet {
		part := fmt.Sprintf("%d slots=%d cpus=%s", k.Count, k.Slots, k.CPUs)
		for _, f := range [][2]string{{"name", k.Name}, {"gpus", k.GPUs.String()}, {"mem", k.Memory.String()}, {"rack", k.Rack}} {
			if f[1] != "" && f[1] != "0" {
				part += " " + f[0] + "=" + f[1]
			}
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "; ")
}

// ParseFleet reads kinds of workers, as in "4 slots=8 cpus=8 mem=64Gi gpus=2 rack=a; 16 slots=4".
func ParseFleet(text string) (fleet []Kind, err error) {
	for part := range strings.SplitSeq(text, ";") {
		words := strings.Fields(part)
		if len(words) == 0 {
			continue
		}
		k := Kind{Slots: 1}
		if k.Count, err = strconv.Atoi(strings.TrimSuffix(words[0], "x")); err != nil {
			return nil, fmt.Errorf("%q does not begin with a number of workers", part)
		}
		for _, w := range words[1:] {
			name, value, _ := strings.Cut(w, "=")
			to := map[string]*entropy.Amount{"cpus": &k.CPUs, "gpus": &k.GPUs, "mem": &k.Memory}[name]
			switch {
			case name == "rack":
				k.Rack = value
			case name == "name":
				k.Name = value
			case name == "slots":
				k.Slots, err = strconv.Atoi(value)
			case to != nil:
				*to, err = jobs.ParseAmount(value)
			default:
				err = fmt.Errorf("it has slots, cpus, mem, gpus, rack and name")
			}
			if err != nil {
				return nil, fmt.Errorf("%q: %w", w, err)
			}
		}
		k.CPUs = cmp.Or(k.CPUs, entropy.Amount(k.Slots)*entropy.Unit)
		fleet = append(fleet, k)
	}
	return fleet, nil
}

func workerName(i int) entropy.WorkerID { return entropy.WorkerID("w" + strconv.Itoa(i+1)) }
