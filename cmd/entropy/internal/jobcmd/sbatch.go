package jobcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/textfile"
)

// sbatch is what people tell Slurm's sbatch.
type sbatch struct {
	name, array, limit, mem, memCPU, gres, gpus, partition, dependency, wrap, begin, account, comment, constraint string
	nodelist                                                                                                      string
	cpus, tasks, nodes, nice                                                                                      int
	hold, parsable, requeue, noRequeue                                                                            bool
	ignored                                                                                                       map[string]*string
}

// without are options that have no meaning here, with what takes their place.
var without = map[string]string{
	"output": "read the output with entropy logs JOB", "error": "read standard error with entropy logs --stderr JOB", "mail-type": "actions can send notifications: docs/actions/overview.md", "mail-user": "actions can send notifications: docs/actions/overview.md",
	"chdir": "jobs start in an empty directory; upload files with the --input flag of entropy submit", "export": "jobs start with a clean environment", "qos": "use priorities and queue limits instead", "reservation": "", "open-mode": "", "exclude": "", "ntasks-per-node": "",
}

func (o *sbatch) register(s *pflag.FlagSet) {
	s.SetInterspersed(false)
	s.StringVarP(&o.name, "job-name", "J", "", "")
	s.StringVarP(&o.array, "array", "a", "", "")
	s.StringVarP(&o.limit, "time", "t", "", "")
	s.StringVar(&o.mem, "mem", "", "")
	s.StringVar(&o.memCPU, "mem-per-cpu", "", "")
	s.StringVar(&o.gres, "gres", "", "")
	s.StringVarP(&o.gpus, "gpus", "G", "", "")
	s.StringVarP(&o.partition, "partition", "p", "", "")
	s.StringVarP(&o.dependency, "dependency", "d", "", "")
	s.StringVar(&o.wrap, "wrap", "", "")
	s.StringVarP(&o.begin, "begin", "b", "", "")
	s.StringVarP(&o.account, "account", "A", "", "")
	s.StringVar(&o.comment, "comment", "", "")
	s.StringVarP(&o.constraint, "constraint", "C", "", "")
	s.StringVarP(&o.nodelist, "nodelist", "w", "", "")
	s.IntVarP(&o.cpus, "cpus-per-task", "c", 0, "")
	s.IntVarP(&o.tasks, "ntasks", "n", 0, "")
	s.IntVarP(&o.nodes, "nodes", "N", 0, "")
	s.IntVar(&o.nice, "nice", 0, "")
	s.BoolVarP(&o.hold, "hold", "H", false, "")
	s.BoolVar(&o.parsable, "parsable", false, "")
	s.BoolVar(&o.requeue, "requeue", false, "")
	s.BoolVar(&o.noRequeue, "no-requeue", false, "")
	o.ignored = map[string]*string{}
	short := map[string]string{"output": "o", "error": "e", "chdir": "D", "qos": "q", "exclude": "x"}
	for name := range without {
		o.ignored[name] = s.StringP(name, short[name], "", "")
	}
}

// submit returns the command line of entropy submit that means the same.
func (o *sbatch) submit(a *cli.App, args []string) ([]string, error) {
	if len(args) == 0 && o.wrap == "" {
		return nil, cli.Usagef("a script or --wrap is required").WithHint("run sbatch job.sh, or sbatch --wrap 'command'")
	}
	out := []string{"submit"}
	command := []string{"sh", "-c", o.wrap}
	if o.wrap == "" {
		header, interpreter, err := readBatch(args[0])
		if err != nil {
			return nil, err
		}
		from, notes := readForeign(args[0], header)
		for _, n := range notes {
			a.Notef("sbatch: %s", cli.Printable(n))
		}
		o.complete(from) // what the command line says is stronger
		base := filepath.Base(args[0])
		out = append(out, "--input", args[0])
		command = append(append(interpreter, "./"+base), args[1:]...)
		o.name = cmp.Or(o.name, base)
	}
	if note := o.dropNodelist(); note != "" {
		a.Notef("sbatch: %s", note)
	}
	more, err := o.flags()
	if err != nil {
		return nil, err
	}
	for name, v := range o.ignored {
		if *v != "" {
			a.Notef("sbatch: --%s is ignored; %s", name, cmp.Or(without[name], "Entropy has no equivalent"))
		}
	}
	out = append(append(out, more...), "--", "sh", "-c", slurmVariables+`exec "$@"`, "sh")
	return append(out, command...), nil
}

// complete takes from another what is not set here.
func (o *sbatch) complete(from *sbatch) {
	for _, p := range [][2]*string{{&o.name, &from.name}, {&o.array, &from.array}, {&o.limit, &from.limit}, {&o.mem, &from.mem}, {&o.memCPU, &from.memCPU}, {&o.gres, &from.gres}, {&o.gpus, &from.gpus},
		{&o.partition, &from.partition}, {&o.dependency, &from.dependency}, {&o.begin, &from.begin}, {&o.account, &from.account}, {&o.constraint, &from.constraint}, {&o.nodelist, &from.nodelist}} {
		*p[0] = cmp.Or(*p[0], *p[1])
	}
	for _, p := range [][2]*int{{&o.cpus, &from.cpus}, {&o.tasks, &from.tasks}, {&o.nodes, &from.nodes}, {&o.nice, &from.nice}} {
		if *p[0] == 0 {
			*p[0] = *p[1]
		}
	}
	o.hold, o.noRequeue = o.hold || from.hold, o.noRequeue || from.noRequeue
	for name, v := range from.ignored {
		*o.ignored[name] = cmp.Or(*o.ignored[name], *v)
	}
}

// dropNodelist clears a --nodelist that --worker cannot express, and returns a note about it.
func (o *sbatch) dropNodelist() string {
	if o.nodelist == "" || o.nodes <= 1 && entropy.ValidateID("worker", o.nodelist) == nil {
		return ""
	}
	o.nodelist = ""
	return "--nodelist is ignored; it works only with one worker name and one node. Select several workers by label, with --require KEY=VALUE"
}

// flags returns the flags of entropy submit.
func (o *sbatch) flags() (out []string, err error) {
	add := func(name, value string) {
		if value != "" {
			out = append(out, "--"+name, value)
		}
	}
	if o.nodes > 1 { // Slurm runs the script on the first node; what it starts there begins the others
		add("nodes", strconv.Itoa(o.nodes))
		add("launch", entropy.LaunchFirst)
		add("env", "SLURM_JOB_NUM_NODES="+strconv.Itoa(o.nodes))
		o.tasks = (o.tasks + o.nodes - 1) / o.nodes // resources are those of each host
	}
	add("name", o.name)
	add("queue", o.partition)
	add("tenant", o.account)
	add("worker", o.nodelist)
	if cpus := max(o.cpus, 1) * max(o.tasks, 1); o.cpus+o.tasks > 0 {
		add("cpus", strconv.Itoa(cpus))
		add("env", "SLURM_CPUS_PER_TASK="+strconv.Itoa(max(o.cpus, 1)))
	}
	if err := o.resources(add); err != nil {
		return nil, err
	}
	if o.limit != "" {
		d, err := slurmLimit(o.limit)
		if err != nil {
			return nil, err
		}
		if d > 0 {
			add("run-timeout", d.String())
		}
	}
	add("array", o.array)
	if err := o.after(add); err != nil {
		return nil, err
	}
	if o.constraint != "" {
		add("require", o.constraint+"=yes")
	}
	if o.nice != 0 {
		add("priority", strconv.Itoa(max(-100, min(100, -o.nice))))
	}
	if o.hold {
		out = append(out, "--hold")
	}
	if o.noRequeue {
		out = append(out, "--no-retry")
	}
	return out, nil
}

// resources says how much memory and which GPUs it holds.
func (o *sbatch) resources(add func(name, value string)) error {
	mem := o.mem
	if mem == "" && o.memCPU != "" {
		n, unit := strings.TrimRight(o.memCPU, "KMGTkmgt"), strings.TrimLeft(o.memCPU, "0123456789")
		each, err := strconv.Atoi(n)
		if err != nil {
			return cli.Usagef("invalid --mem-per-cpu %q", o.memCPU).WithHint("write a size such as 500M or 4G")
		}
		mem = strconv.Itoa(each*max(o.cpus, 1)*max(o.tasks, 1)) + unit
	}
	if mem != "" && strings.Trim(mem, "0123456789") == "" {
		mem += "M" // Slurm counts in megabytes
	}
	if mem != "" && mem != "0M" {
		add("mem", strings.ToUpper(mem)+"i")
	}
	gpus := o.gpus
	if rest, ok := strings.CutPrefix(o.gres, "gpu"); ok && gpus == "" {
		gpus = cmp.Or(strings.TrimPrefix(rest, ":"), "1")
	} else if o.gres != "" && !ok {
		return cli.Usagef("unsupported --gres %q", o.gres).WithHint("write gpu[:MODEL]:NUMBER")
	}
	if model, n, ok := strings.Cut(gpus, ":"); ok {
		add("gpu", model)
		gpus = n
	}
	add("gpus", gpus)
	return nil
}

// after reads a dependency, as in afterok:ID:ID,afterany:ID.
func (o *sbatch) after(add func(name, value string)) error {
	if o.dependency == "" {
		return nil
	}
	for part := range strings.SplitSeq(o.dependency, ",") {
		kind, ids, _ := strings.Cut(part, ":")
		end := map[string]string{"afterok": "", "afterany": ":end"}
		suffix, ok := end[kind]
		if !ok || ids == "" {
			return cli.Usagef("unsupported --dependency %q", o.dependency).WithHint("write afterok:JOB or afterany:JOB")
		}
		for id := range strings.SplitSeq(ids, ":") {
			add("after", id+suffix)
		}
	}
	return nil
}

// slurmLimit reads a time limit: minutes, minutes:seconds, hours:minutes:seconds, and
// with days before them days-hours[:minutes[:seconds]]. 0 means none.
func slurmLimit(s string) (time.Duration, error) {
	bad := cli.Usagef("invalid --time %q", s).WithHint("write minutes, HOURS:MINUTES:SECONDS or DAYS-HOURS")
	if strings.EqualFold(s, "infinite") || strings.EqualFold(s, "unlimited") {
		return 0, nil
	}
	days, rest, hasDays := strings.Cut(s, "-")
	if !hasDays {
		days, rest = "0", s
	}
	units := map[int][]int{1: {60}, 2: {60, 1}, 3: {3600, 60, 1}}[strings.Count(rest, ":")+1] // seconds
	if hasDays {
		units = []int{3600, 60, 1}
	}
	d, err := strconv.ParseUint(days, 10, 15)
	seconds := int(d) * 86_400
	for i, part := range strings.Split(rest, ":") {
		v, perr := strconv.ParseUint(part, 10, 31)
		if err != nil || perr != nil || i >= len(units) {
			return 0, bad
		}
		seconds += int(v) * units[i]
	}
	return time.Duration(seconds) * time.Second, nil
}

// readBatch returns the #SBATCH lines of a script, and what runs it.
func readBatch(path string) (header []foreignLine, interpreter []string, err error) {
	s := &script{path: path}
	if err := s.readHeader(); err != nil {
		return nil, nil, err
	}
	text, err := textfile.Open(path, textfile.Options{AnyBytes: true})
	if err != nil {
		return nil, nil, err
	}
	defer text.Close()
	first, _ := bufio.NewReader(text).ReadString('\n') // an empty script has no first line
	run, is := strings.CutPrefix(first, "#!")
	if !is {
		return nil, nil, cli.Usagef("%s is not a batch script: its first line does not start with #!", path).WithHint("add #!/bin/bash as the first line")
	}
	return slices.DeleteFunc(s.foreign, func(l foreignLine) bool { return l.mark != slurmMark }), strings.Fields(run), nil
}

const sbatchLong = `Submit a batch script as Slurm's sbatch does. Options on the command line override the
script's #SBATCH lines. $SLURM_ARRAY_TASK_ID and related environment variables are set.

Unsupported options are ignored with a warning. Read the output with entropy logs JOB.`

// SbatchCommand returns the stand-in for Slurm's sbatch, which wraps submit.
func SbatchCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "sbatch [flags] SCRIPT [ARG…]", Hidden: true, Short: "Submit a batch script written for Slurm", Long: sbatchLong}
	var o sbatch
	o.register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error {
		submit, err := o.submit(a, args)
		if err != nil {
			return err
		}
		var id bytes.Buffer
		inner := *a
		inner.Stdout = &id
		root := inner.NewRoot()
		root.AddCommand(submitCommand(&inner))
		root.SetArgs(submit)
		if err := root.ExecuteContext(ctx); err != nil {
			return err
		}
		if o.parsable {
			return a.Printf("%s", id.String())
		}
		return a.Printf("Submitted batch job %s", id.String())
	})
}
