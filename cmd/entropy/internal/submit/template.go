package submit

import (
	"cmp"
	"context"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// Template holds the job flags, shared with "entropy submit", that describe the job that a schedule runs.
type Template struct {
	flags Flags
}

// NewTemplate adds the job flags to s.
func NewTemplate(s *pflag.FlagSet) *Template {
	t := new(Template)
	t.flags.Register(s)
	for _, name := range []string{"id", "idempotency-key", "not-before"} {
		_ = s.MarkHidden(name) // these flags apply to a single job, so schedules reject them
	}
	return t
}

// Changed reports whether any job flag was given.
func (t *Template) Changed() bool { return t.flags.GivenOption() != "" }

// Define sets the job of spec from the flags and argv, and uploads its inputs.
func (t *Template) Define(ctx context.Context, a *cli.App, spec *entropy.ScheduleSpec, argv []string) (cli.Client, error) {
	f, argv, err := t.flags.scheduled(argv)
	if err != nil {
		return nil, err
	}
	if f.done != nil {
		defer f.done()
	}
	sub, files, err := Prepare(ctx, a, f, argv)
	if err == nil {
		files, err = files.WithStdin(a, &sub.Spec)
	}
	if err != nil {
		return nil, err
	}
	if shipped.IsHere(&sub.Spec) {
		a.Notef("each run in a copy starts from the files as they are now; to send edits or fetched results, update the schedule with --here")
	} else if len(files) > 0 {
		a.Notef("each run uses the uploaded files as they are now; after an edit, repeat this command as entropy schedule update")
	}
	spec.Job, spec.Array, spec.Hold = sub.Spec, sub.Array, sub.Hold
	return uploadScheduled(ctx, a, spec, files)
}

// Change applies the given flags and argv to spec's job, and uploads the new inputs.
func (t *Template) Change(ctx context.Context, a *cli.App, spec *entropy.ScheduleSpec, argv []string) error {
	old := spec.Job
	if !t.flags.given.Changed("cwd") {
		t.flags.Spec.Cwd = old.Cwd // Cwd determines whether the command is a local file
	}
	if old.Here != nil && dirid.ModeOf(&old) == dirid.InPlace && !t.flags.given.Changed("here") {
		t.flags.Spec.Cwd = cmp.Or(t.flags.Spec.Cwd, old.Here.Dir.Path) // likewise; only flags that were given change the job
	}
	t.changeArray(spec)
	f, argv, err := t.flags.scheduled(argv)
	if err != nil {
		return err
	}
	if f.done != nil {
		defer f.done()
	}
	sub, files, err := changed(ctx, a, f, &entropy.Job{Spec: old}, argv)
	if err == nil {
		files, err = files.WithStdin(a, &sub.Spec)
	}
	if err != nil {
		return err
	}
	files.makeExecutable(f.script)
	if len(argv) > 0 {
		if f.ProjectDir != "" {
			sub.Spec.Project = nil // look for the command in the new project
		}
		setup := sub.Spec.Setup
		sub.Spec.Setup = nil // skip the setup check here, because the setup's files may be among the old inputs
		if err := placeCommand(ctx, &sub, &files, "."); err != nil {
			return err
		}
		sub.Spec.Setup = setup
	}
	spec.Job = sub.Spec
	if err := files.Describe(&spec.Job); err != nil {
		return err
	}
	files.keepUnreplaced(&spec.Job, &old)
	if err := files.checkHidden(a, &spec.Job, &old); err != nil {
		return err
	}
	if sub.Array != nil {
		if spec.Array != nil && !f.given.Changed("max-failures") {
			sub.Array.MaxFailures = spec.Array.MaxFailures
		}
		if spec.Array != nil && sub.Array.MaxRunning == 0 && !f.given.Changed("max-running") {
			sub.Array.MaxRunning = spec.Array.MaxRunning
		}
		spec.Array = sub.Array
	}
	if f.given.Changed("hold") {
		spec.Hold = sub.Hold
	}
	_, err = uploadScheduled(ctx, a, spec, files)
	return err
}

// changeArray handles array flags that give no new list of members. An empty --array or --each-line removes spec's
// array, and --max-running and --replace modify the existing one.
func (t *Template) changeArray(spec *entropy.ScheduleSpec) {
	g, given := &t.flags, t.flags.given.Changed
	switch {
	case g.ListsMembers():
	case given("array") || given("each-line") || given("params"):
		spec.Array = nil
	case spec.Array != nil:
		if given("max-running") {
			spec.Array.MaxRunning, g.maxRunning = g.maxRunning, 0
		}
		if given("max-failures") {
			spec.Array.MaxFailures, g.maxFailures = g.maxFailures, 0
		}
		if given("replace") {
			spec.Array.Replace, g.replace = g.replace, ""
		}
	}
}

// keepUnreplaced copies the old job's inputs to spec. It skips an input if files has a new file or directory of the
// same name.
func (files Files) keepUnreplaced(spec, old *entropy.JobSpec) {
	top := func(path string) string { name, _, _ := strings.Cut(path, "/"); return name }
	given := make(map[string]bool)
	for i := range files {
		given[top(files[i].Path)] = true
	}
	spec.Inputs = append(slices.DeleteFunc(slices.Clone(old.Inputs), func(in entropy.Input) bool { return given[top(in.Path)] }), spec.Inputs...)
	spec.InputTrees = append(slices.DeleteFunc(slices.Clone(old.InputTrees), func(t entropy.Tree) bool { return given[t.Path] }), spec.InputTrees...)
}

// keepExecutable marks a file executable if it replaces the old job's command or another executable input.
func (files Files) keepExecutable(old *entropy.JobSpec) {
	if len(old.Command) == 0 {
		return
	}
	program := old.Command[0]
	if len(old.Command) > 3 && strings.HasSuffix(old.Command[2], execInProject) {
		program = "./" + old.Command[3]
	}
	if f := files.inTree(path.Clean(program)); f != nil && strings.Contains(program, "/") {
		f.makeExecutable()
	}
	for _, in := range old.Inputs {
		if in.Mode&0o100 == 0 {
			continue
		}
		if f := files.find(in.Path); f != nil && !f.Dir {
			f.makeExecutable()
		}
	}
}

// uploadScheduled checks a schedule and uploads the inputs of its job.
func uploadScheduled(ctx context.Context, a *cli.App, spec *entropy.ScheduleSpec, files Files) (cli.Client, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	return service, files.Upload(ctx, a, service, a.NewPatience(cli.SendPatience))
}

// scheduled returns the flags and the command line for a schedule's jobs. As with submit, a local script is uploaded
// and its header flags apply. A command with an absolute path, or one found in PATH, is expected on the workers.
func (f *Flags) scheduled(argv []string) (*Flags, []string, error) {
	if f.id != "" || f.key != "" || f.NotBefore != "" {
		return nil, nil, cli.Usagef("--id, --idempotency-key and --not-before apply to a single job and cannot be used in a schedule")
	}
	if len(argv) == 0 || filepath.IsAbs(argv[0]) || f.Spec.Cwd != "" {
		return f, argv, nil
	}
	if _, err := exec.LookPath(argv[0]); err == nil && !strings.Contains(argv[0], "/") {
		return f, argv, nil
	}
	script, err := f.readScript(argv[0])
	if err != nil || script == nil {
		return f, argv, err
	}
	merged, err := script.flags(f.given)
	if err != nil {
		script.close()
		return nil, nil, err
	}
	merged.done = script.close
	if merged.NotBefore != "" {
		script.close()
		return nil, nil, cli.Usagef("%s: --not-before applies to a single job and cannot be used in a schedule", script.path)
	}
	return merged, script.argv(argv[1:]), nil
}
