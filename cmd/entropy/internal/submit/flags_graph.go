package submit

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// onceFlag is a flag that rejects a second value, which would silently replace the first.
type onceFlag struct {
	value *string
	why   string // the error
}

func (f onceFlag) String() string { return *f.value }
func (f onceFlag) Type() string   { return "string" }

func (f onceFlag) Set(value string) error {
	if *f.value != "" && *f.value != value {
		return errors.New(f.why)
	}
	*f.value = value
	return nil
}

const oneList = "an array has only one list of members; to run all combinations, write --param a=1..2 --param b=5..7"

// cutCondition splits JOB:CONDITION. The name in KIND/NAME may contain colons itself.
func cutCondition(s string) (ref, on string) {
	if ref, on, _ = strings.Cut(s, ":"); on == "" || !strings.Contains(ref, "/") {
		return ref, on
	}
	for _, on := range []string{jobs.OnSuccess, jobs.OnFailure, jobs.OnEnd} {
		if ref, ok := strings.CutSuffix(s, ":"+on); ok {
			return ref, on
		}
	}
	return s, ""
}

// dependencies parses --after and resolves its jobs.
func (f *Flags) dependencies(ctx context.Context, a *cli.App) (after []entropy.Dependency, err error) {
	for _, s := range f.after {
		ref, on := cutCondition(s)
		if on == jobs.OnSuccess {
			on = ""
		}
		if on != "" && on != jobs.OnEnd && on != jobs.OnFailure {
			return nil, cli.Usagef("invalid --after %.80q", s).WithHint("write JOB, JOB:success, JOB:failure or JOB:end")
		}
		after = append(after, entropy.Dependency{Job: entropy.JobID(ref), On: on})
	}
	for _, s := range f.inputFrom {
		d, err := jobs.ParseInputFrom(s)
		if err != nil {
			return nil, cli.Usagef("--input-from: %s", entropy.AsError(err).Message)
		}
		after = append(after, d)
	}
	refs := make([]*entropy.Dependency, len(after))
	for i := range after {
		refs[i] = &after[i]
	}
	if err := cli.ResolveAfter(ctx, a, refs); err != nil {
		return nil, err
	}
	return after, nameResultDirs(ctx, a, after)
}

// needOptions lists the options that reserve resources for a job or one of its nodes.
var needOptions = []string{"cpus", "mem", "gpus", "gpu", "gpu-mem", "resource"}

// setNeeds sets the resources of a spec.
func (f *Flags) setNeeds(spec *entropy.JobSpec) (err error) {
	if spec.Resources, err = f.resources(); err == nil && f.gpuMemory != "" {
		spec.GPUMemory, err = cli.Amount("--gpu-mem ", f.gpuMemory)
	}
	return err
}

func (f *Flags) resources() (entropy.Resources, error) {
	r, err := cli.Amounts("resource", f.resource)
	if err != nil {
		return nil, err
	}
	for _, p := range []struct{ name, flag, amount string }{{entropy.ResourceCPU, "cpus", f.cpus},
		{jobs.ResourceMemory, "mem", f.memory}, {jobs.ResourceGPU, "gpus", f.gpus}} {
		if p.amount == "" {
			continue
		}
		n, err := cli.Amount("--"+p.flag+" ", p.amount)
		if err != nil {
			return nil, err
		}
		if r == nil {
			r = make(entropy.Resources, 1)
		}
		r[p.name] = n
	}
	return r, nil
}

func (f *Flags) arraySpec(a *cli.App) (spec *entropy.ArraySpec, err error) {
	switch {
	case f.maxRunning < 0:
		return nil, cli.Usagef("--max-running must not be negative")
	case f.hasParams():
		spec, err = f.paramArray(a)
	case f.Array != "" && f.EachLine != "":
		return nil, cli.Usagef("--array and --each-line cannot be combined")
	case f.Array != "":
		spec, err = jobs.ParseArray(f.Array)
	case f.EachLine != "":
		spec, err = readLines(a, f.EachLine)
	case f.replace != "":
		return nil, cli.Usagef("--replace requires --array, --each-line, --param or --params")
	case f.maxRunning != 0:
		return nil, cli.Usagef("--max-running requires --array, --each-line, --param or --params")
	}
	if spec != nil {
		spec.Replace, spec.MaxRunning = f.replace, cmp.Or(f.maxRunning, spec.MaxRunning)
	}
	return spec, err
}

// readLines returns a job array with one member for each line of a file, or of standard input if name is "-". It skips
// blank lines, which would turn "rm -r results/{}" into "rm -r results/".
func readLines(a *cli.App, name string) (*entropy.ArraySpec, error) {
	raw, err := openList(a, name)
	if err != nil {
		return nil, cli.Usagef("--each-line: %v", err)
	}
	defer raw.Close()
	in, err := textfile.NewReader(raw, textfile.Options{})
	if err != nil {
		return nil, cli.Usagef("--each-line: %s", entropy.AsError(textfile.Name(name, err)).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, jobs.MaxCommandSize)
	spec, size, blank := new(entropy.ArraySpec), 0, 0
	for lines.Scan() {
		if strings.TrimSpace(lines.Text()) == "" {
			blank++
			continue
		}
		if size += len(lines.Bytes()); size > service.MaxRequest/2 {
			return nil, cli.Usagef("--each-line: %s is larger than %d bytes", name, service.MaxRequest/2).
				WithHint("upload the file with --input and use --array for its line numbers")
		}
		if len(spec.Lines) == jobs.MaxArray {
			return nil, cli.Usagef("--each-line: %s has more than %d lines", name, jobs.MaxArray).
				WithHint("split the file (split -l %d) and submit each part", jobs.MaxArray)
		}
		spec.Lines = append(spec.Lines, lines.Text())
	}
	switch err := lines.Err(); {
	case err != nil && entropy.ErrorCode(err) == entropy.CodeInvalid:
		return nil, cli.Usagef("--each-line: %s: %s", name, entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	case err != nil:
		return nil, cli.Usagef("--each-line: %s: %v", name, err).WithHint("a line can be at most %d bytes long", jobs.MaxCommandSize)
	case len(spec.Lines) == 0:
		return nil, cli.Usagef("--each-line: %s has no lines", name).WithHint("an array needs at least one member")
	case blank > 0:
		a.Remarkf("skipped %s in %s", human.Count(blank, "blank line"), name)
	}
	return spec, spec.Validate()
}
