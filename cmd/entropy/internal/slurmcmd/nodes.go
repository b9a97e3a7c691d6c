package slurmcmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// node is a worker as Slurm sees it.
type node struct {
	*entropy.WorkerInfo
	used entropy.Resources // held by running jobs; a job that requests no CPU, or is hidden from the caller, counts as one CPU
	jobs int
}

// nodeState is one of Slurm's node states.
type nodeState struct{ short, long, shown string }

var (
	nodeDown      = nodeState{"down*", "down*", "DOWN+NOT_RESPONDING"}
	nodeDraining  = nodeState{"drng", "draining", "MIXED+DRAIN"}
	nodeDrained   = nodeState{"drain", "drained", "IDLE+DRAIN"}
	nodeMixed     = nodeState{"mix", "mixed", "MIXED"}
	nodeAllocated = nodeState{"alloc", "allocated", "ALLOCATED"}
	nodeIdle      = nodeState{"idle", "idle", "IDLE"}

	// nodeStates are in the order in which sinfo lists them.
	nodeStates = []nodeState{nodeDown, nodeDraining, nodeDrained, nodeMixed, nodeAllocated, nodeIdle}
)

func (n *node) state() nodeState {
	switch {
	case n.State == jobs.WorkerLost:
		return nodeDown
	case !n.Schedulable() && n.jobs > 0:
		return nodeDraining
	case !n.Schedulable():
		return nodeDrained
	case n.jobs == 0:
		return nodeIdle
	case n.jobs >= n.Slots, n.Resources[entropy.ResourceCPU] > 0 && n.used[entropy.ResourceCPU] >= n.Resources[entropy.ResourceCPU]:
		return nodeAllocated
	}
	return nodeMixed
}

func (n *node) cpus() int64 {
	return cmp.Or(int64(n.Resources[entropy.ResourceCPU]/entropy.Unit), int64(n.Slots))
}

func (n *node) usedCPUs() int64 { return min(n.cpus(), count(n.used[entropy.ResourceCPU])) }

// memory returns the node's memory in MiB.
func (n *node) memory() int64     { return count(n.Resources[jobs.ResourceMemory]) >> 20 }
func (n *node) usedMemory() int64 { return mebibytes(n.used[jobs.ResourceMemory]) }

func (n *node) freeMemory() string {
	if n.Load == nil {
		return "N/A"
	}
	return decimal(max(0, n.memory()-n.Load.MemoryUsed>>20))
}

// load returns how many CPUs are busy.
func (n *node) load() string {
	if n.Load == nil {
		return "N/A"
	}
	return strconv.FormatFloat(n.Load.CPU*float64(n.cpus()), 'f', 2, 64)
}

// gres formats the GPU count of the given resources as gpu:2, or as gpu:MODEL:2 if the node has one model.
func (n *node) gres(of entropy.Resources) string {
	if n.Resources[jobs.ResourceGPU] == 0 {
		return orNull("")
	}
	differs := func(d jobs.Device) bool { return d.Model == "" || d.Profile != "" || d.Model != n.Devices[0].Model }
	if len(n.Devices) == 0 || slices.ContainsFunc(n.Devices, differs) {
		return "gpu:" + of[jobs.ResourceGPU].String()
	}
	return "gpu:" + n.Devices[0].Label() + ":" + of[jobs.ResourceGPU].String()
}

func (n *node) features() string { return orNull(strings.Join(featureNames(n.Labels), ",")) }

func (n *node) reason() string {
	switch {
	case n.Schedulable():
		return cmp.Or(n.partialFaults(), "none")
	case n.State == jobs.WorkerLost:
		return "Not responding"
	}
	return cmp.Or(cli.Printable(n.Unfit), n.Evacuating, n.Reason, "drained")
}

// partialFaults describes the faults that keep some jobs, but not all, from running on the node. It returns "" if there
// are none.
func (n *node) partialFaults() string {
	var all []string
	for _, r := range n.Restrictions {
		if r.Kind == jobs.RestrictQuarantined {
			all = append(all, "quarantined for "+r.Tenant)
		}
	}
	for i := range n.Devices {
		if d := &n.Devices[i]; d.Aside != "" || d.Fault != "" && d.Why() == d.Fault {
			all = append(all, "GPU "+strconv.Itoa(d.Index)+": "+d.Why())
		}
	}
	return cli.Printable(strings.Join(all, "; "))
}

// nodes returns the workers that have not left the fleet, sorted by name.
func (s *session) nodes(ctx context.Context) (nodes []*node, err error) {
	workers, err := s.service.Workers(ctx)
	if err != nil {
		return nil, err
	}
	me, err := s.identify(ctx)
	if err != nil {
		return nil, err
	}
	byName := map[string]*node{}
	for i := range workers {
		if w := &workers[i]; w.State != jobs.WorkerLeft {
			byName[string(w.ID)] = &node{WorkerInfo: w, used: entropy.Resources{}}
		}
	}
	records, err := s.list(ctx, entropy.JobFilter{States: []entropy.State{entropy.Running}})
	for _, r := range records {
		for _, host := range r.hosts() {
			if n := byName[host]; n != nil {
				n.jobs++
				n.used[entropy.ResourceCPU] += cmp.Or(r.held(entropy.ResourceCPU), entropy.Unit)
				n.used[jobs.ResourceMemory] += r.held(jobs.ResourceMemory)
				n.used[jobs.ResourceGPU] += r.held(jobs.ResourceGPU)
			}
		}
	}
	for _, n := range byName {
		for _, h := range n.GPUHolders {
			if h.JobID == "" { // another tenant's
				n.used[jobs.ResourceGPU] += h.GPU.Amount
			}
		}
		// n.Running may be a heartbeat old, so use it only for jobs that the caller cannot see.
		if unseen := n.Running - n.jobs; unseen > 0 && me.within() != "" && n.State == jobs.WorkerAlive {
			n.jobs += unseen
			n.used[entropy.ResourceCPU] += entropy.Amount(unseen) * entropy.Unit
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *node) int { return compareNatural(string(a.ID), string(b.ID)) }), err
}

// partition is a queue. Every worker takes jobs from every queue.
type partition struct {
	name   string
	paused bool
	limits service.JobLimits
}

// partitions returns the named queues or, without names, the default queue and those in the policy. Queues exist
// implicitly, so every valid name is a partition.
func (s *session) partitions(ctx context.Context, names []string) (found []partition, err error) {
	policy, err := s.service.Policy(ctx)
	if len(names) == 0 {
		others := slices.DeleteFunc(slices.Sorted(maps.Keys(policy.Queues)), func(name string) bool { return name == jobs.DefaultQueue })
		names = append([]string{jobs.DefaultQueue}, others...)
	}
	for _, name := range names {
		if core.ValidateID("queue", name) == nil {
			found = append(found, partition{name, policy.Queues[name].Paused, *cmp.Or(policy.Limits, new(service.JobLimits))})
		}
	}
	return found, err
}

// defaultTime formats the default time limit with the given function, or returns none.
func (p partition) defaultTime(write func(time.Duration) string, none string) string {
	if d := cmp.Or(p.limits.DefaultRunTimeout, p.limits.MaxRunTimeout); d > 0 {
		return write(d.D())
	}
	return none
}

// maxTime is like defaultTime, for the maximum.
func (p partition) maxTime(write func(time.Duration) string, none string) string {
	if d := p.limits.MaxRunTimeout; d > 0 {
		return write(d.D())
	}
	return none
}

func memoryLimit(a entropy.Amount) string {
	if a == 0 {
		return "UNLIMITED"
	}
	return decimal(mebibytes(a))
}

func (p partition) availability() string {
	if p.paused {
		return "down"
	}
	return "up"
}

func nodeNames(nodes []*node) []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = string(n.ID)
	}
	return names
}

func total(nodes []*node, of func(*node) int64) (sum int64) {
	for _, n := range nodes {
		sum += of(n)
	}
	return sum
}
