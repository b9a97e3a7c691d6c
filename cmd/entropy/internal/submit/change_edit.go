package submit

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/patch"
)

// EditOptions are the options of an edit. A retry uses --name and --queue to select jobs, so it cannot change them.
var EditOptions = slices.Concat(RetryOptions, []string{"name", "queue", "max-running", "max-failures"})

// Edit converts the flags in [EditOptions] to an edit of a job, and uploads its files. A non-empty argv replaces the command.
func (f Flags) Edit(ctx context.Context, a *cli.App, old *entropy.Job, argv []string) (r entropy.EditRequest, err error) {
	if f.given.Changed("max-running") {
		r.MaxRunning, f.maxRunning = new(f.maxRunning), 0
	}
	if f.given.Changed("max-failures") {
		r.MaxFailures, f.maxFailures = new(f.maxFailures), 0
	}
	r.Change, err = f.specChange(ctx, a, old, argv)
	return r, err
}

// specChange returns the difference between a job and its clone with these flags, and uploads the files.
func (f Flags) specChange(ctx context.Context, a *cli.App, j *entropy.Job, argv []string) (c entropy.SpecChange, _ error) {
	old := j.Spec
	old.Priority, f.continues = j.Priority(), j.ID
	if err := f.checkSameDirectory(j); err != nil {
		return c, err
	}
	if s := old.Setup; s != nil && f.setup == "" && len(f.setupFiles) > 0 { // add the files to the old setup
		f.setupFiles = slices.Concat(s.Files, f.setupFiles)
		f.setup = s.Command
	}
	always, err := f.submission(ctx, a, argv) // a member may differ from its array, so send what was given even if the array has it
	if err != nil {
		return c, err
	}
	next, files, err := f.changedInSamePlace(ctx, a, j, &old, argv)
	if err != nil {
		return c, err
	}
	if len(f.setupFiles) > 0 {
		takeSetup(&next, &always.Spec)
	}
	next.RetryOf, next.Array, next.Console, next.After, next.Labels, next.Batch = old.RetryOf, old.Array, old.Console, old.After, old.Labels, old.Batch
	if err := cmp.Or(files.checkHidden(a, &next, &old), files.Describe(&always.Spec)); err != nil {
		return c, err
	}
	c.Set, c.Clear = patch.Diff(&old, &next, &always.Spec)
	if (f.given.Changed("time") || f.given.Changed("run-timeout")) && next.RunTimeout+old.RunTimeout == 0 {
		c.Clear = append(c.Clear, "run_timeout")
	}
	if f.removesSetup() && old.Setup == nil { // a member or an earlier retry may have one
		c.Clear = append(c.Clear, "setup")
	}
	service, err := a.Connect()
	if err != nil {
		return c, err
	}
	return c, files.Upload(ctx, a, service, a.NewPatience(cli.SendPatience))
}

// checkSameDirectory refuses --here and --project unless they name the directory that the job came from.
func (f *Flags) checkSameDirectory(j *entropy.Job) error {
	switch h := j.Spec.Here; {
	case h == nil && f.Here:
		return cli.Usagef("job %s was not submitted with --here; to send new files, use --project or --input", cli.JobRef(j))
	case h == nil || !f.Here && f.ProjectDir == "":
		return nil
	}
	if SubmittedFrom(&j.Spec) == "" {
		return checkOwnDirectory(j, ".")
	}
	if f.ProjectDir == "" || f.ProjectDir == "." {
		return nil
	}
	return checkOwnDirectory(j, f.ProjectDir)
}

// changedInSamePlace is like changed, but a job of --here keeps running in its directory or in a copy, because its
// dependents and its array's other members expect its files there.
func (f Flags) changedInSamePlace(ctx context.Context, a *cli.App, j *entropy.Job, old *spec, argv []string) (spec, Files, error) {
	base, again := &entropy.Job{Spec: *old}, old.Here != nil && (f.Here || f.ProjectDir != "")
	inPlace := old.Here != nil && dirid.ModeOf(old) == dirid.InPlace
	switch {
	case inPlace && (f.setup != "" || len(f.input) > 0):
		return *old, nil, cli.Usagef("job %s runs in its directory itself, but --setup and --input need a copy; clone it instead", cli.JobRef(j))
	case inPlace:
		f.Here, f.ProjectDir, base.Spec.Here = false, "", nil
	case again:
		f.ProjectDir = SubmittedFrom(old)
	}
	sub, files, err := changed(ctx, a, &f, base, argv)
	next := sub.Spec
	if err != nil || old.Here == nil {
		return next, files, err
	}
	next.Here = new(*cmp.Or(next.Here, old.Here))
	next.Here.Copy, next.Here.Exclude = old.Here.Copy || f.setup != "" || len(f.input) > 0, old.Here.Exclude
	if inPlace && again {
		a.Notef("job %s runs in the directory itself, so new attempts see your files as they are", cli.JobRef(j))
		next.Env = f.withoutOldShell(&next)
		err = (&hereJob{flags: &f, spec: &next, App: a, Inform: a.Notef}).export(ctx)
		f.noteVariables(a, sub.Spec.Env, &next)
	}
	return next, files, err
}
