package submit

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// RetryOptions are the options that a retry can change.
var RetryOptions = slices.Concat([]string{"project", "links", "setup", "setup-file", "env", "run-timeout", "time"}, needOptions, retryEditOptions)

// retryEditOptions need entropy.RetryChanges.Edit.
var retryEditOptions = strings.Fields(`here input artifact artifacts-on payload image cwd secret priority worker require preemptible
	queue-timeout grace max-attempts max-losses`)

// RetryChanges converts the flags in [RetryOptions] to the changes for a retry, and uploads the files, if any. A non-empty
// argv replaces the command.
func (f *Flags) RetryChanges(ctx context.Context, a *cli.App, ids []entropy.JobID, argv []string) (*entropy.RetryChanges, error) {
	if len(argv) > 0 || slices.ContainsFunc(retryEditOptions, f.given.Changed) || f.given.Changed("time") && f.Spec.RunTimeout == 0 || f.removesSetup() {
		return f.retryEdit(ctx, a, ids, argv)
	}
	err := f.setNeeds(&f.Spec)
	if err != nil {
		return nil, err
	}
	c := &entropy.RetryChanges{Resources: f.Spec.Resources, GPU: f.Spec.GPU, GPUMemory: f.Spec.GPUMemory, RunTimeout: f.Spec.RunTimeout}
	if c.Env, err = cli.KeyValues("env", f.env); err != nil {
		return nil, err
	}
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	if err := f.keepSetup(ctx, service, ids); err != nil {
		return nil, err
	}
	if c.Setup, err = f.checkProject(); err != nil {
		return nil, err
	}
	if f.ProjectDir == "" {
		return c, nil
	}
	files, err := f.retriedProject(ctx, a, service, ids)
	if err != nil {
		return nil, err
	}
	var spec entropy.JobSpec
	if err := files.Describe(&spec); err != nil {
		return nil, err
	}
	c.Project = spec.Project
	return c, files.Upload(ctx, a, service, a.NewPatience(cli.SendPatience))
}

// removesSetup reports whether the flags include an empty --setup.
func (f *Flags) removesSetup() bool {
	return f.given.Changed("setup") && f.setup == "" && len(f.setupFiles) == 0
}

// retryEdit returns the changes of a retry in the form of an edit.
func (f *Flags) retryEdit(ctx context.Context, a *cli.App, ids []entropy.JobID, argv []string) (*entropy.RetryChanges, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	var c entropy.RetryChanges
	for _, id := range ids {
		old, err := service.Job(ctx, id)
		if err != nil {
			return nil, err
		}
		change, err := f.specChange(ctx, a, old, argv)
		if err != nil {
			return nil, err
		}
		if c.Edit != nil && !reflect.DeepEqual(c.Edit, &change) {
			return nil, cli.Usagef("these flags change job %s differently than the others; retry it separately", cli.JobRef(old))
		}
		c.Edit = &change
	}
	return &c, nil
}

// retriedProject returns the new project of the jobs to retry.
func (f *Flags) retriedProject(ctx context.Context, a *cli.App, service cli.Client, ids []entropy.JobID) (Files, error) {
	specs, here := make([]*entropy.JobSpec, len(ids)), len(ids) > 0
	for i, id := range ids {
		old, err := service.Job(ctx, id)
		if err == nil && old.Spec.Here != nil {
			err = checkRetriedHere(old, f.ProjectDir)
		}
		if err != nil {
			return nil, err
		}
		specs[i], here = &old.Spec, here && old.Spec.Here != nil
	}
	files, err := gatherProject(ctx, a, f.ProjectDir, f.links, here)
	for i := 0; i < len(specs) && err == nil; i++ {
		files.keepExecutable(specs[i])
		err = files.checkHidden(a, specs[i], specs[i])
	}
	return files, err
}

// keepSetup handles a retry of one job with --setup-file but no --setup. It reuses the job's setup command and adds the
// new files to the old ones. For an array that was retried before, it takes the setup of the newest retry.
func (f *Flags) keepSetup(ctx context.Context, service cli.Client, ids []entropy.JobID) error {
	if f.setup != "" || len(f.setupFiles) == 0 || len(ids) != 1 {
		return nil
	}
	old, err := service.Job(ctx, ids[0])
	if err == nil && old.Array != nil && old.Array.Retries != nil {
		retries := old.Array.Retries.Jobs
		old, err = service.Job(ctx, retries[len(retries)-1])
	}
	if err == nil && old.Spec.Setup != nil {
		f.setup, f.setupFiles = old.Spec.Setup.Command, slices.Concat(old.Spec.Setup.Files, f.setupFiles)
	}
	return err
}
