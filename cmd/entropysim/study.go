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
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

const aboutStudy = `entropysim study runs a workload through a scheduling policy in virtual time. It prints wait
times, slowdowns, utilization, the work lost to outages, and the cost of scheduling decisions.

  entropysim study -policy fabric,easy,sjf -jobs 10000 -rate 2 -workers 100 -plot out.svg
  entropysim study -trace SDSC-SP2-1998-4.2-cln.swf.gz -policy fcfs,easy -batsim jobs.csv
  entropysim study -workers 20 -slots 8 -mtbf 10d -mttr 2h -checkpoint 30m -repeat 20
  entropysim study -trace jobs.csv -outages outages.csv

Policies:
  fabric               Entropy's own: tenants, aging, reservations with backfill, preemption
  fcfs                 strict submission order; no job overtakes the first
  easy, conservative   backfilling
  fifo                 the first job that fits
  priority, sjf, ljf   highest priority, shortest job or longest job first
  fairshare            the tenant with the least usage first
  packing              place each job where it leaves the fewest GPUs free

A trace is a CSV file (header: id,submit,runtime and optionally estimate,cpus,gpus,mem,
priority,tenant,queue,after; times in seconds) or a file in the Standard Workload Format of the
Parallel Workloads Archive (.swf). Both may be compressed. A job takes one slot and its CPUs on
one worker; with -pool it can span several. Without -workers, -slots and -fleet, the machine of
an SWF trace becomes one worker with all its processors.

Outages come from a CSV file (header: at,for,what; "what" is a worker such as w1, a rack, all or
control), are generated from -mtbf and -mttr, or both. To get a trace and its outages from a real
cluster, use entropy journal export. The results are explained in cmd/entropysim/README.md.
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
	sized            bool // the fleet's size is fixed, so a trace header does not override it
	warned           bool // the warning about skipped lines was printed
	parameters       [][2]string
	stderr           io.Writer
}

// noPreemption is a value above every valid priority, which disables preemption.
const noPreemption = jobs.MaxPriority + 1

// span defines a duration flag that also accepts days.
func span(f *flag.FlagSet, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	if value > 0 {
		usage += " (default " + value.String() + ")"
	}
	f.Func(name, usage, func(text string) (err error) {
		*to, err = core.ParseDuration(text)
		return err
	})
}

func studyCommand(args []string, stdout, stderr io.Writer) int {
	o := studyOptions{stderr: stderr}
	f := newFlags("entropysim study", aboutStudy, stderr)
	f.StringVar(&o.trace, "trace", "", "read the workload from this `file`, .swf or .csv (default: generate one)")
	f.IntVar(&o.draw.Jobs, "jobs", 10_000, "number of jobs to generate")
	f.Float64Var(&o.draw.Rate, "rate", 0, "mean jobs submitted per second; 0 submits all at once")
	span(f, &o.draw.Runtime, "runtime", time.Minute, "median run `time` of the generated jobs")
	f.Float64Var(&o.draw.Spread, "spread", 1, "standard deviation of the logarithm of run times; 0 makes them equal")
	f.IntVar(&o.draw.CPUs, "job-cpus", 0, "generated jobs request 1 to `n` CPUs; with 0, only a slot")
	f.IntVar(&o.draw.Priorities, "priorities", 0, "generated priorities range from -n to `n`")
	f.IntVar(&o.draw.Tenants, "tenants", 1, "number of tenants of the generated jobs")
	f.Uint64Var(&o.draw.Seed, "seed", 1, "random seed")
	f.IntVar(&o.cfg.Workers, "workers", 10, "number of workers")
	f.IntVar(&o.cfg.Slots, "slots", 1, "slots per worker")
	f.StringVar(&o.cpus, "cpus", "", "CPUs per worker (default: one per slot)")
	f.StringVar(&o.gpus, "gpus", "0", "GPUs per worker")
	f.StringVar(&o.mem, "mem", "0", "memory per worker, such as 64Gi; 0 ignores memory")
	f.StringVar(&o.fleet, "fleet", "", "a mix of different `workers`, such as \"4 slots=8 mem=64Gi gpus=2 rack=a; 16 slots=4\"")
	f.BoolVar(&o.cfg.Spread, "pool", false, "let a job span several workers")
	f.StringVar(&o.policies, "policy", "fabric", "comma-separated policies: "+study.PolicyNames())
	span(f, &o.aging, "aging", service.DefaultAgingStep, "waiting `time` that raises a job's priority by one")
	span(f, &o.reserve, "reserve-after", service.DefaultReserveAfter, "waiting `time` after which a job reserves a worker (policy fabric)")
	f.IntVar(&o.preempt, "preempt", noPreemption, "jobs of at least this priority preempt others (policy fabric)")
	span(f, &o.cfg.Grace, "grace", 5*time.Second, "`time` that a preempted job gets to stop")
	f.Float64Var(&o.cfg.Fail, "fail", 0, "fraction of attempts that fail and are retried")
	f.StringVar(&o.outages, "outages", "", "read outages from this CSV `file`")
	span(f, &o.rates.MTBF, "mtbf", 0, "mean `time` between outages of a worker, such as 10d; 0 generates none")
	span(f, &o.rates.MTTR, "mttr", 10*time.Minute, "mean `time` to repair an outage")
	f.Float64Var(&o.rates.Shape, "shape", 1, "Weibull shape of the times between outages; below 1 they come in bursts")
	span(f, &o.cfg.Notice, "notice", 15*time.Second, "`time` until a silent worker's jobs are reassigned: the lease TTL, or less with gossip")
	span(f, &o.cfg.Checkpoint, "checkpoint", 0, "`time` between a job's checkpoints; with 0, an interrupted job starts over")
	span(f, &o.cfg.CheckpointCost, "checkpoint-cost", 0, "`time` to write one checkpoint")
	f.IntVar(&o.repeat, "repeat", 1, "run with `n` seeds and print means with 95% confidence intervals, each over the runs that have a value")
	f.StringVar(&o.out, "out", "", "write one row per job to this CSV `file` (with several policies: NAME-POLICY.csv)")
	f.StringVar(&o.batsim, "batsim", "", "write the results to this `file` in the format of Batsim's jobs.csv, for evalys")
	f.StringVar(&o.swf, "swf", "", "write the results to this `file` in the Standard Workload Format")
	f.StringVar(&o.plot, "plot", "", "plot utilization and queue length over time to this SVG `file`")
	f.StringVar(&o.csv, "summary", "", "append the summary and all parameters to this CSV `file`")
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

// value returns a flag's value as text, with durations in seconds.
func (o *studyOptions) value(fl *flag.Flag) string {
	for name, d := range map[string]time.Duration{"runtime": o.draw.Runtime, "aging": o.aging,
		"reserve-after": o.reserve, "grace": o.cfg.Grace, "mtbf": o.rates.MTBF, "mttr": o.rates.MTTR,
		"notice": o.cfg.Notice, "checkpoint": o.cfg.Checkpoint, "checkpoint-cost": o.cfg.CheckpointCost} {
		if fl.Name == name {
			return strconv.FormatFloat(d.Seconds(), 'f', -1, 64)
		}
	}
	return fl.Value.String()
}

func (o *studyOptions) check() (err error) {
	if o.draw.Jobs < 1 || o.draw.Jobs > 1e8 || !(o.draw.Rate >= 0) || !(o.draw.Spread >= 0 && o.draw.Spread < 10) || o.draw.Runtime <= 0 {
		return fmt.Errorf("out of range: -jobs must be from 1 to 100000000, -rate at least 0, -runtime positive, and -spread at least 0 and below 10")
	}
	if o.draw.Priorities < 0 || o.draw.Priorities > jobs.MaxPriority || o.draw.CPUs < 0 || o.draw.Tenants < 1 {
		return fmt.Errorf("out of range: -priorities must be from 0 to %d, -job-cpus at least 0, and -tenants at least 1", jobs.MaxPriority)
	}
	if o.cpus != "" {
		if o.cfg.CPUs, err = jobs.ParseAmount(o.cpus); err != nil {
			return fmt.Errorf("-cpus: %w", err)
		}
	}
	if o.cfg.GPUs, err = jobs.ParseAmount(o.gpus); err != nil {
		return fmt.Errorf("-gpus: %w", err)
	}
	if o.cfg.Memory, err = jobs.ParseAmount(o.mem); err != nil {
		return fmt.Errorf("-mem: %w", err)
	}
	if o.cfg.Fleet, err = study.ParseFleet(o.fleet); err != nil {
		return fmt.Errorf("-fleet: %w", err)
	}
	if o.repeat < 1 || o.repeat > 10_000 || !(o.rates.Shape > .1 && o.rates.Shape < 100) {
		return fmt.Errorf("out of range: -repeat must be from 1 to 10000, and -shape between 0.1 and 100")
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
		fmt.Fprintf(o.stderr, "using one worker with %d processors, from the trace's header\n", t.Processors)
	}
	if t.Odd > 0 && !o.warned {
		fmt.Fprintf(o.stderr, "skipped %d malformed lines: %s\n", t.Odd, strings.Join(t.First, "; "))
		o.warned = true
	}
	return t.Jobs, nil
}

// file adds the policy to an output file name if there are several policies.
func (o *studyOptions) file(name, policy string) string {
	if ext := filepath.Ext(name); len(o.names()) > 1 {
		return strings.TrimSuffix(name, ext) + "-" + policy + ext
	}
	return name
}

// write writes the requested output files: per-job results for the first seed only, and a summary row for every seed.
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

// appendRow appends a run's summary and parameters to the summary CSV file.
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
		return entropy.Errorf(entropy.CodeInvalid, "cannot append to %s: it has different columns", o.csv).WithHint("pass a new file to -summary")
	}
	f, err := os.OpenFile(o.csv, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	out := csv.NewWriter(f)
	if first == nil {
		_ = out.Write(header) // checked by out.Error below
	}
	_ = out.Write(row)
	out.Flush()
	return errors.Join(out.Error(), f.Close())
}

// create creates or truncates a file and fills it by calling write.
func create(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
