package jobcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// graphFlags are the flags of submit about other jobs, arrays and resources.
type graphFlags struct {
	after, inputFrom   []string
	array, eachLine    string
	replace            string
	maxRunning         int
	cpus, memory, gpus string
	gpu, gpuMemory     string
	resource           []string
	preemptible, hold  bool
	actor              bool
	key                string
	restartStuck       bool
	notify, notifyOn   string
	nodes              nodesFlags
}

func (f *graphFlags) register(s *pflag.FlagSet) {
	s.StringSliceVar(&f.after, "after", nil, "start after `JOB` succeeds, with JOB:failure after it fails or is canceled, or with JOB:end after it finishes in any state; an array means all its members (comma-separated or repeatable)")
	s.StringArrayVar(&f.inputFrom, "input-from", nil, "start after `JOB` succeeds, with its artifacts in a directory named after it (\"results\" if it has no name), or in DIR with DIR=JOB; each member of an array gets a subdirectory (repeatable)")
	s.StringVar(&f.array, "array", "", "submit an array with one job for each of the `INDEXES`: a range (0-99), a list (3,7,9) or a step (0-99:10), with %N to run at most N at a time (1-10%2); the index replaces {} in ARGV and is in ENTROPY_INDEX")
	s.StringVar(&f.eachLine, "each-line", "", "submit an array with one job for each non-blank line of `FILE` (- for standard input); the line replaces {} in ARGV and is in ENTROPY_LINE")
	s.StringVar(&f.replace, "replace", "", "use `TEXT` as the placeholder in ARGV instead of {}")
	s.IntVar(&f.maxRunning, "max-running", 0, "run at most `N` members of the array at a time, like %N in --array (default: no limit)")
	f.registerNeeds(s)
	s.BoolVar(&f.preemptible, "preemptible", false, "allow the job to be stopped and requeued to make room for an urgent job")
	s.BoolVar(&f.actor, "actor", false, "give the job a token, children and a mailbox; see docs/jobs/actors.md")
	s.BoolVar(&f.restartStuck, "restart-stuck", false, "allow the job to be stopped and run again, from its checkpoint, if it takes far longer than usual")
	s.Var((*notifyFlag)(&f.notify), "notify", "send a message to `TARGET`, which an admin defines, when the job or array ends")
	s.StringVar(&f.notifyOn, "notify-on", "", "send the message on this `EVENT`: end (default) or fail")
	s.BoolVar(&f.hold, "hold", false, "hold the job until entropy release")
	f.nodes.register(s)
	s.StringVar(&f.key, "key", "", "run at most one job with this concurrency `KEY` at a time; implies --disconnect stop")
}

// notifyFlag refuses a second target, which would silently replace the first.
type notifyFlag string

func (f *notifyFlag) String() string { return string(*f) }
func (f *notifyFlag) Type() string   { return "string" }

func (f *notifyFlag) Set(target string) error {
	if *f != "" && string(*f) != target {
		return errors.New("a job has only one notification target")
	}
	*f = notifyFlag(target)
	return nil
}

// registerNeeds adds the flags that say what a job, or one of its members, holds.
func (f *graphFlags) registerNeeds(s *pflag.FlagSet) {
	s.StringVar(&f.cpus, "cpus", "", "`NUMBER` of CPUs to reserve, such as 2 or 0.5")
	s.StringVar(&f.memory, "mem", "", "memory to reserve, a `SIZE` such as 500M or 64Gi")
	s.StringVar(&f.gpus, "gpus", "", "`NUMBER` of GPUs to reserve, or a fraction of one")
	s.StringVar(&f.gpu, "gpu", "", "required GPU `MODEL`, such as h100, a100-80gb or \"rtx 3090\"; reserves one GPU unless --gpus is set")
	s.StringVar(&f.gpuMemory, "gpu-mem", "", "minimum memory of each GPU, a `SIZE` such as 40G")
	s.StringArrayVar(&f.resource, "resource", nil, "reserve a custom resource, `NAME=AMOUNT` (repeatable)")
}

// apply adds what the flags say to a submission.
func (f *graphFlags) apply(ctx context.Context, a *cli.App, sub *entropy.Submission) (err error) {
	spec := &sub.Spec
	sub.Hold, spec.Preemptible, spec.ConcurrencyKey = f.hold, f.preemptible, f.key
	spec.Actor = f.actor
	spec.RestartStuck, spec.Notify, spec.NotifyOn = f.restartStuck, f.notify, f.notifyOn
	if f.key != "" && spec.Disconnect.Worker == "" {
		spec.Disconnect.Worker = entropy.DisconnectStop // else two of them might run while one is cut off
	}
	need, err := f.need()
	if err != nil {
		return err
	}
	spec.Resources, spec.GPU, spec.GPUMemory = need.Resources, need.GPU, need.GPUMemory
	if err = f.nodes.apply(spec); err != nil {
		return err
	}
	if sub.Array, err = f.arraySpec(a); err != nil {
		return err
	}
	spec.After, err = f.dependencies(ctx, a)
	return err
}

// dependencies parses --after and resolves its jobs.
func (f *graphFlags) dependencies(ctx context.Context, a *cli.App) (after []entropy.Dependency, err error) {
	for _, s := range f.after {
		ref, on, _ := strings.Cut(s, ":")
		if on == entropy.OnSuccess {
			on = ""
		}
		if on != "" && on != entropy.OnEnd && on != entropy.OnFailure {
			return nil, cli.Usagef("invalid --after %.80q", s).WithHint("write JOB, JOB:success, JOB:failure or JOB:end")
		}
		after = append(after, entropy.Dependency{Job: entropy.JobID(ref), On: on})
	}
	for _, s := range f.inputFrom {
		d, err := entropy.ParseInputFrom(s)
		if err != nil {
			return nil, cli.Usagef("--input-from: %s", entropy.AsError(err).Message)
		}
		after = append(after, d)
	}
	refs := make([]*entropy.Dependency, len(after))
	for i := range after {
		refs[i] = &after[i]
	}
	if err := resolveAfter(ctx, a, refs); err != nil {
		return nil, err
	}
	return after, nameResultDirs(ctx, a, after)
}

// need returns what the flags of registerNeeds say.
func (f *graphFlags) need() (n entropy.Need, err error) {
	n.GPU = f.gpu
	if n.Resources, err = f.resources(); err == nil && f.gpuMemory != "" {
		n.GPUMemory, err = cli.Amount("--gpu-mem ", f.gpuMemory)
	}
	return n, err
}

func (f *graphFlags) resources() (entropy.Resources, error) {
	r, err := cli.Amounts("resource", f.resource)
	if err != nil {
		return nil, err
	}
	for _, p := range []struct{ name, flag, amount string }{{entropy.ResourceCPU, "cpus", f.cpus}, {entropy.ResourceMemory, "mem", f.memory}, {entropy.ResourceGPU, "gpus", f.gpus}} {
		if p.amount == "" {
			continue
		}
		n, err := cli.Amount("--"+p.flag+" ", p.amount)
		if err != nil {
			return nil, err
		}
		if p.name == entropy.ResourceMemory && n > 0 && n < 1<<20*entropy.Unit {
			return nil, cli.Usagef("--mem %s is only %s bytes", p.amount, n).WithHint("add a unit, as in --mem %sM or --mem 4Gi", p.amount)
		}
		if r == nil {
			r = make(entropy.Resources, 1)
		}
		r[p.name] = n
	}
	return r, nil
}

func (f *graphFlags) arraySpec(a *cli.App) (spec *entropy.ArraySpec, err error) {
	switch {
	case f.maxRunning < 0:
		return nil, cli.Usagef("--max-running must not be negative")
	case f.array != "" && f.eachLine != "":
		return nil, cli.Usagef("--array and --each-line cannot be combined")
	case f.array != "":
		spec, err = entropy.ParseArray(f.array)
	case f.eachLine != "":
		spec, err = readLines(a, f.eachLine)
	case f.replace != "":
		return nil, cli.Usagef("--replace requires --array or --each-line")
	case f.maxRunning != 0:
		return nil, cli.Usagef("--max-running requires --array or --each-line")
	}
	if spec != nil {
		spec.Replace, spec.MaxRunning = f.replace, cmp.Or(f.maxRunning, spec.MaxRunning)
	}
	return spec, err
}

// readLines reads the lines of a file as an array; "-" is standard input. It skips
// blank lines, which would turn rm -r results/{} into rm -r results/.
func readLines(a *cli.App, name string) (*entropy.ArraySpec, error) {
	raw := a.Stdin
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, cli.Usagef("--each-line: %v", err)
		}
		defer file.Close()
		raw = file
	}
	in, err := textfile.NewReader(raw, textfile.Options{})
	if err != nil {
		return nil, cli.Usagef("--each-line: %s", entropy.AsError(textfile.Name(name, err)).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, entropy.MaxCommandSize)
	spec, size, blank := new(entropy.ArraySpec), 0, 0
	for lines.Scan() {
		if strings.TrimSpace(lines.Text()) == "" {
			blank++
			continue
		}
		if size += len(lines.Bytes()); size > entropy.MaxRequest/2 {
			return nil, cli.Usagef("--each-line: %s is larger than %d bytes", name, entropy.MaxRequest/2).WithHint("upload the file with --input and use --array for its line numbers")
		}
		if len(spec.Lines) == entropy.MaxArray {
			return nil, cli.Usagef("--each-line: %s has more than %d lines", name, entropy.MaxArray).WithHint("split the file (split -l %d) and submit each part", entropy.MaxArray)
		}
		spec.Lines = append(spec.Lines, lines.Text())
	}
	switch err := lines.Err(); {
	case err != nil && entropy.ErrorCode(err) == entropy.CodeInvalid:
		return nil, cli.Usagef("--each-line: %s: %s", name, entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	case err != nil:
		return nil, cli.Usagef("--each-line: %s: %v", name, err).WithHint("a line can be at most %d bytes long", entropy.MaxCommandSize)
	case len(spec.Lines) == 0:
		return nil, cli.Usagef("--each-line: %s has no lines", name).WithHint("an array needs at least one member")
	case blank > 0:
		a.Notef("skipped %s in %s", counted(blank, "blank line"), cli.Printable(name))
	}
	return spec, spec.Validate()
}
