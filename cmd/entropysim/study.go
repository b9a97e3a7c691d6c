package main

import (
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/sim/study"
	"github.com/entropy-fabric/entropy/internal/textfile"
)

const aboutStudy = `entropysim study runs a workload of jobs through a scheduling policy in virtual time
and prints waits, slowdowns, utilization, what outages cost, and what the decisions cost.

  entropysim study -policy fabric,easy,sjf -jobs 10000 -rate 2 -workers 100 -plot out.svg
  entropysim study -trace SDSC-SP2-1998-4.2-cln.swf.gz -policy fcfs,easy -batsim jobs.csv
  entropysim study -workers 20 -slots 8 -mtbf 10d -mttr 2h -checkpoint 30m -repeat 20
  entropysim study -trace jobs.csv -outages outages.csv

Policies: fabric (the fabric's own: tenants, aging, reservations with backfill,
preemption), fcfs (nobody passes the first), easy and conservative (backfilling), fifo
(who fits goes), priority, sjf, ljf, fairshare (the tenant with the least goes first),
packing (jobs go where they leave the fewest GPUs free).

A trace is CSV (header: id,submit,runtime and optionally estimate,cpus,gpus,mem,
priority,tenant,queue,after; times in seconds) or the Standard Workload Format of the
Parallel Workloads Archive (.swf), each packed or not. A job runs on one worker, takes
one slot and its CPUs there; with -pool it may lie on several. Without -workers, -slots
and -fleet a machine of the archive is one worker with its processors.

Outages are a table (header: at,for,what; what is a worker w1, w2, …, a rack, all or
control), drawn by -mtbf and -mttr, or both. entropy journal export writes both from a
lab's own past. docs/development/simulator.md explains the figures.
`

// studyOptions are the flags of a study.
type studyOptions struct {
	cfg              study.Config
	draw             study.Synthetic
	rates            study.Rates
	policies         string
	trace, outages   string
	out, export, csv string
	plot, batsim     string
	swf              string
	fleet            string
	cpus, gpus, mem  string
	aging, reserve   time.Duration
	preempt, repeat  int
	sized            bool // the fleet is as the flags say
	said             bool // which lines of the trace are left out
	parameters       [][2]string
	stderr           io.Writer
}

// noPreemption is out of the range of priorities.
const noPreemption = entropy.MaxPriority + 1

// span is a flag for a duration that also knows days.
func span(f *flag.FlagSet, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	if value > 0 {
		usage += " (default " + value.String() + ")"
	}
	f.Func(name, usage, func(text string) (err error) {
		*to, err = entropy.ParseDuration(text)
		return err
	})
}

func studyCommand(args []string, stdout, stderr io.Writer) int {
	o := studyOptions{stderr: stderr}
	f := newFlags("entropysim study", aboutStudy, stderr)
	f.StringVar(&o.trace, "trace", "", "read the workload from this `file`, .swf or .csv; empty: draw one")
	f.IntVar(&o.draw.Jobs, "jobs", 10_000, "how many jobs to draw")
	f.Float64Var(&o.draw.Rate, "rate", 0, "jobs submitted per second, at random; 0: all at once")
	span(f, &o.draw.Runtime, "runtime", time.Minute, "median run `time` of the drawn jobs")
	f.Float64Var(&o.draw.Spread, "spread", 1, "of the logarithm of their run time; 0: all alike")
	f.IntVar(&o.draw.CPUs, "job-cpus", 0, "drawn jobs ask for 1 to as many CPUs; 0: for a slot only")
	f.IntVar(&o.draw.Priorities, "priorities", 0, "drawn priorities go from −n to n")
	f.IntVar(&o.draw.Tenants, "tenants", 1, "drawn jobs are of as many tenants")
	f.Uint64Var(&o.draw.Seed, "seed", 1, "of everything that is drawn")
	f.IntVar(&o.cfg.Workers, "workers", 10, "how many workers")
	f.IntVar(&o.cfg.Slots, "slots", 1, "jobs at once on each")
	f.StringVar(&o.cpus, "cpus", "", "CPUs of each; empty: one per slot")
	f.StringVar(&o.gpus, "gpus", "0", "GPUs of each")
	f.StringVar(&o.mem, "mem", "0", "memory of each, as in 64Gi; 0: nobody counts it")
	f.StringVar(&o.fleet, "fleet", "", "unlike `workers`, as in \"4 slots=8 mem=64Gi gpus=2 rack=a; 16 slots=4\"")
	f.BoolVar(&o.cfg.Spread, "pool", false, "jobs may lie on several workers")
	f.StringVar(&o.policies, "policy", "fabric", "one or several of "+study.PolicyNames())
	span(f, &o.aging, "aging", entropy.DefaultAgingStep, "`wait` that makes up for one step of priority")
	span(f, &o.reserve, "reserve-after", entropy.DefaultReserveAfter, "`wait` after which a worker is reserved (fabric)")
	f.IntVar(&o.preempt, "preempt", noPreemption, "jobs of at least this priority preempt others (fabric)")
	span(f, &o.cfg.Grace, "grace", 5*time.Second, "`time` of a preempted job")
	f.Float64Var(&o.cfg.Fail, "fail", 0, "share of attempts that fail and are tried again")
	f.StringVar(&o.outages, "outages", "", "read when workers have no power from this `file`")
	span(f, &o.rates.MTBF, "mtbf", 0, "mean `time` between two outages of a worker, as in 10d; 0: none are drawn")
	span(f, &o.rates.MTTR, "mttr", 10*time.Minute, "mean `time` that one lasts")
	f.Float64Var(&o.rates.Shape, "shape", 1, "of the Weibull distribution of the times between; below 1 they come in bunches")
	span(f, &o.cfg.Notice, "notice", 15*time.Second, "`time` until a silent worker's jobs are given to others: its lease, or less by gossip")
	span(f, &o.cfg.Checkpoint, "checkpoint", 0, "`time` between two checkpoints of a job; 0: it starts over")
	span(f, &o.cfg.CheckpointCost, "checkpoint-cost", 0, "`time` that each takes")
	f.IntVar(&o.repeat, "repeat", 1, "run with so many seeds, and print means with their confidence intervals of 95 %")
	f.StringVar(&o.out, "out", "", "write one row per job to this CSV `file` (with several policies: NAME-POLICY.csv)")
	f.StringVar(&o.batsim, "batsim", "", "write the same as Batsim's jobs.csv, for evalys")
	f.StringVar(&o.swf, "swf", "", "write the same in the Standard Workload Format")
	f.StringVar(&o.plot, "plot", "", "draw what was used and the queue over time, as SVG")
	f.StringVar(&o.csv, "summary", "", "append the figures and all parameters to this CSV `file`")
	f.StringVar(&o.export, "export", "", "write the workload to this `file`, .swf or .csv")
	if code, ok := parse(f, args, stderr, o.check); !ok {
		return code
	}
	f.Visit(func(fl *flag.Flag) {
		o.sized = o.sized || slices.Contains([]string{"workers", "slots", "cpus", "fleet"}, fl.Name)
	})
	f.VisitAll(func(fl *flag.Flag) {
		if !slices.Contains([]string{"out", "batsim", "swf", "plot", "summary", "export", "policy", "seed", "repeat"}, fl.Name) {
			o.parameters = append(o.parameters, [2]string{fl.Name, o.value(fl)})
		}
	})
	if err := o.study(stdout); err != nil {
		fmt.Fprintf(stderr, "entropysim study: %v\n", err)
		if entropy.ErrorCode(err) == entropy.CodeInvalid {
			return exitUsage
		}
		return exitBroken
	}
	return 0
}

// value returns what a flag is set to.
func (o *studyOptions) value(fl *flag.Flag) string {
	for name, d := range map[string]time.Duration{"runtime": o.draw.Runtime, "aging": o.aging, "reserve-after": o.reserve, "grace": o.cfg.Grace, "mtbf": o.rates.MTBF, "mttr": o.rates.MTTR,
		"notice": o.cfg.Notice, "checkpoint": o.cfg.Checkpoint, "checkpoint-cost": o.cfg.CheckpointCost} {
		if fl.Name == name {
			return strconv.FormatFloat(d.Seconds(), 'f', -1, 64)
		}
	}
	return fl.Value.String()
}

func (o *studyOptions) check() (err error) {
	if o.draw.Jobs < 1 || o.draw.Jobs > 1e8 || !(o.draw.Rate >= 0) || !(o.draw.Spread >= 0 && o.draw.Spread < 10) || o.draw.Runtime <= 0 {
		return fmt.Errorf("-jobs, -rate, -runtime or -spread is out of range")
	}
	if o.draw.Priorities < 0 || o.draw.Priorities > entropy.MaxPriority || o.draw.CPUs < 0 || o.draw.Tenants < 1 {
		return fmt.Errorf("-priorities, -job-cpus or -tenants is out of range")
	}
	if o.cpus != "" {
		if o.cfg.CPUs, err = entropy.ParseAmount(o.cpus); err != nil {
			return fmt.Errorf("-cpus: %w", err)
		}
	}
	if o.cfg.GPUs, err = entropy.ParseAmount(o.gpus); err != nil {
		return fmt.Errorf("-gpus: %w", err)
	}
	if o.cfg.Memory, err = entropy.ParseAmount(o.mem); err != nil {
		return fmt.Errorf("-mem: %w", err)
	}
	if o.cfg.Fleet, err = study.ParseFleet(o.fleet); err != nil {
		return fmt.Errorf("-fleet: %w", err)
	}
	if o.repeat < 1 || o.repeat > 10_000 || !(o.rates.Shape > .1 && o.rates.Shape < 100) {
		return fmt.Errorf("-repeat or -shape is out of range")
	}
	for _, name := range o.names() {
		if _, err := study.PolicyByName(name); err != nil {
			return err
		}
	}
	o.cfg.Seed = o.draw.Seed
	o.cfg.Scheduling.AgingStep, o.cfg.Scheduling.ReserveAfter = entropy.Duration(o.aging), entropy.Duration(o.reserve)
	if o.preempt != noPreemption {
		o.cfg.Scheduling.PreemptPriority = &o.preempt
	}
	return o.cfg.Scheduling.Validate()
}

func (o *studyOptions) names() []string { return strings.Split(o.policies, ",") }

func (o *studyOptions) study(stdout io.Writer) error {
	var drawn []study.Summary
	for i, name := range o.names() {
		var runs []study.Summary
		for k := range o.repeat {
			seed := o.draw.Seed + uint64(k)
			jobs, err := o.workload(seed)
			if err != nil {
				return err
			}
			cfg := o.cfg
			cfg.Policy, cfg.Seed = name, seed
			if cfg.Outages, err = o.failures(jobs, seed); err != nil {
				return err
			}
			results, sum, err := study.Run(jobs, cfg)
			if err != nil {
				return err
			}
			runs = append(runs, sum)
			if err := o.write(name, seed, jobs, results, cfg, &sum); err != nil {
				return err
			}
		}
		if i > 0 {
			fmt.Fprintln(stdout)
		}
		if o.repeat == 1 {
			fmt.Fprint(stdout, runs[0].String())
		} else {
			fmt.Fprint(stdout, study.Table(name, len(runs), study.Estimates(runs)))
		}
		drawn = append(drawn, runs[0])
	}
	if o.plot == "" {
		return nil
	}
	return create(o.plot, func(w io.Writer) error { return study.Plot(w, drawn) })
}

// failures returns the outages of a run.
func (o *studyOptions) failures(jobs study.Workload, seed uint64) (all []study.Outage, err error) {
	if o.outages != "" {
		f, err := textfile.Open(o.outages, textfile.Options{})
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if all, err = study.ReadOutages(f); err != nil {
			return nil, textfile.Name(o.outages, err)
		}
	}
	workers, rates := o.cfg.Workers, o.rates
	if len(o.cfg.Fleet) > 0 {
		workers = 0
		for _, k := range o.cfg.Fleet {
			workers += k.Count
		}
	}
	if o.cfg.Spread {
		workers = 1
	}
	rates.Seed = seed
	return append(all, rates.Draw(workers, jobs.Horizon(workers))...), nil
}

func (o *studyOptions) workload(seed uint64) (jobs study.Workload, err error) {
	if o.trace == "" {
		draw := o.draw
		draw.Seed = seed
		jobs = draw.Draw()
	} else if jobs, err = o.readTrace(); err != nil {
		return nil, textfile.Name(o.trace, err)
	}
	if o.export == "" {
		return jobs, nil
	}
	return jobs, create(o.export, func(w io.Writer) error {
		if filepath.Ext(o.export) == ".swf" {
			return study.WriteSWF(w, jobs, nil)
		}
		return study.WriteCSV(w, jobs)
	})
}

func (o *studyOptions) readTrace() (study.Workload, error) {
	f, err := textfile.Open(o.trace, textfile.Options{AnyBytes: true})
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if !strings.Contains(filepath.Base(o.trace), ".swf") {
		return study.ReadCSV(f)
	}
	t, err := study.ReadSWF(f)
	if err != nil {
		return nil, err
	}
	if !o.sized && t.Processors > 0 {
		o.cfg.Workers, o.cfg.Slots, o.sized = 1, t.Processors, true
		fmt.Fprintf(o.stderr, "one worker with %d processors, as the trace says\n", t.Processors)
	}
	if t.Odd > 0 && !o.said {
		fmt.Fprintf(o.stderr, "%d lines are left out that are not in the format: %s\n", t.Odd, strings.Join(t.First, "; "))
		o.said = true
	}
	return t.Jobs, nil
}

// file returns the name of a policy's own file, where there are several.
func (o *studyOptions) file(name, policy string) string {
	if ext := filepath.Ext(name); len(o.names()) > 1 {
		return strings.TrimSuffix(name, ext) + "-" + policy + ext
	}
	return name
}

// write writes the results where they were asked for: those of the first seed, and the
// figures of all.
func (o *studyOptions) write(policy string, seed uint64, jobs study.Workload, results []study.Result, cfg study.Config, sum *study.Summary) error {
	for name, write := range map[string]func(io.Writer) error{
		o.out:    func(w io.Writer) error { return study.WriteResults(w, jobs, results) },
		o.batsim: func(w io.Writer) error { return study.WriteBatsim(w, jobs, results, cfg) },
		o.swf:    func(w io.Writer) error { return study.WriteSWF(w, jobs, results) },
	} {
		if name == "" || seed != o.draw.Seed {
			continue
		}
		if err := create(o.file(name, policy), write); err != nil {
			return err
		}
	}
	if o.csv == "" {
		return nil
	}
	return o.appendRow(seed, sum)
}

// appendRow adds a run to a table of many, with everything that it was run with.
func (o *studyOptions) appendRow(seed uint64, sum *study.Summary) error {
	header, row := append(sum.Header(), "seed"), append(sum.Row(), strconv.FormatUint(seed, 10))
	for _, p := range o.parameters {
		header, row = append(header, p[0]), append(row, p[1])
	}
	var first []string
	if old, err := os.Open(o.csv); err == nil {
		first, _ = csv.NewReader(old).Read() // an empty file has no header
		old.Close()
	}
	if first != nil && !slices.Equal(first, header) {
		return entropy.Errorf(entropy.CodeInvalid, "%s has other columns", o.csv).WithHint("name a new file with -summary")
	}
	f, err := os.OpenFile(o.csv, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	out := csv.NewWriter(f)
	if first == nil {
		_ = out.Write(header) // Error tells
	}
	_ = out.Write(row)
	out.Flush()
	return errors.Join(out.Error(), f.Close())
}

// create writes a file. What was there is replaced.
func create(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
