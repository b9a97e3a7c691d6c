package jobcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// retryFlags change the new jobs of a retry.
type retryFlags struct {
	needs      graphFlags
	project    projectFlags
	env        []string
	runTimeout time.Duration
	names      []string
	set        *pflag.FlagSet
}

// register adds the flags to s, which must have no other flags yet.
func (f *retryFlags) register(s *pflag.FlagSet) {
	f.needs.registerNeeds(s)
	f.project.register(s)
	s.StringArrayVarP(&f.env, "env", "e", nil, "set the environment variable `KEY=VALUE` (repeatable)")
	cli.DurationVar(s, &f.runTimeout, "run-timeout", 0, "stop an attempt after `DURATION`, such as 90s or 2h")
	f.set = s
	s.VisitAll(func(fl *pflag.Flag) { f.names = append(f.names, fl.Name) })
}

// given returns the name of one of the flags that was given, or "".
func (f *retryFlags) given() string {
	for _, name := range f.names {
		if f.set.Changed(name) {
			return name
		}
	}
	return ""
}

// changes returns what the flags change, and uploads the project.
func (f *retryFlags) changes(ctx context.Context, a *cli.App) (*entropy.RetryChanges, error) {
	need, err := f.needs.need()
	if err != nil {
		return nil, err
	}
	c := &entropy.RetryChanges{Resources: need.Resources, GPU: need.GPU, GPUMemory: need.GPUMemory, RunTimeout: entropy.Duration(f.runTimeout)}
	if c.Env, err = cli.KeyValues("env", f.env); err != nil {
		return nil, err
	}
	if c.Setup, err = f.project.check(); err != nil {
		return nil, err
	}
	files, err := gatherProject(ctx, a, f.project.dir, f.project.links)
	if err != nil || files == nil {
		return c, err
	}
	var spec entropy.JobSpec
	if err := files.describe(&spec); err != nil {
		return nil, err
	}
	c.Project = spec.Project
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	return c, files.upload(ctx, a, service, a.NewPatience(cli.SendPatience))
}

// registerOriginal adds the flag that turns off the following of retries.
func registerOriginal(s *pflag.FlagSet, original *bool) {
	s.BoolVar(original, "original", false, "use an array's original members, and ignore their retries")
}

// withRetries returns an array as it stands through its retries, and any other job as it is.
func withRetries(j *entropy.Job) *entropy.Job {
	if j.Array == nil || j.Array.Retries == nil {
		return j
	}
	followed, summary, r := *j, *j.Array, j.Array.Retries
	followed.State, followed.Array, summary.States, followed.Message = r.State, &summary, r.States, ""
	if n := r.States[entropy.Failed] + r.States[entropy.Canceled]; n > 0 {
		followed.Message = fmt.Sprintf("of %d members, %d did not succeed, counting their retries", summary.Count, n)
	}
	if !r.State.Terminal() {
		followed.FinishedAt = nil
	}
	return &followed
}

// retriesOf says which jobs retry an array's members.
func retriesOf(j *entropy.Job) string {
	if j.Array == nil || j.Array.Retries == nil {
		return ""
	}
	jobs := j.Array.Retries.Jobs
	var ids []string
	for _, id := range jobs[:min(len(jobs), 5)] {
		ids = append(ids, string(id))
	}
	if more := len(jobs) - len(ids); more > 0 {
		ids = append(ids, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(ids, ", ")
}

// followRetries returns an ended job as it stands through its retries. If they have not ended, it
// waits for them for a while and returns nil.
func (w *waiter) followRetries(ctx context.Context, j *entropy.Job, limit time.Duration) (*entropy.Job, error) {
	if w.original || j.Array == nil || j.State == entropy.Succeeded {
		return j, nil
	}
	j, err := w.service.Job(ctx, j.ID)
	if err != nil {
		return nil, err
	}
	if j.Array.Retries == nil || j.StateWithRetries().Terminal() {
		return j, nil
	}
	retries := j.Array.Retries.Jobs
	_, err = w.service.Wait(ctx, retries[max(0, len(retries)-entropy.MaxBatch):], limit)
	if len(retries) > entropy.MaxBatch && err == nil {
		_, err = w.service.Wait(ctx, retries[:len(retries)-entropy.MaxBatch], limit)
	}
	return nil, err
}

// followMembers replaces the members of an array that did not succeed by their retries.
func followMembers(ctx context.Context, service entropy.Service, array *entropy.Job, members []*entropy.Job) ([]*entropy.Job, error) {
	if array.Array.Retries == nil {
		return members, nil
	}
	var retries []*entropy.Job
	for f := array.RetriesFilter(); ; {
		page, err := service.Jobs(ctx, f)
		if err != nil {
			return nil, err
		}
		retries = append(retries, page.Jobs...)
		if f.Cursor = page.Next; f.Cursor == "" {
			return array.FollowRetries(members, retries), nil
		}
	}
}

// noteMissing warns if members of an array have not succeeded, so that their results are missing or partial.
func noteMissing(a *cli.App, array *entropy.Job, list []leaving, members []*entropy.Job) {
	var indexes []string
	succeeded := 0
	for i, m := range members {
		if m.State == entropy.Succeeded && !list[i].deleted {
			succeeded++
		} else if len(indexes) < 10 {
			indexes = append(indexes, list[i].folder)
		}
	}
	missing := array.Array.Count - succeeded
	if missing <= 0 {
		return
	}
	if missing > len(indexes) {
		indexes = append(indexes, "...")
	}
	a.Notef("warning: the results of %d of %d members are missing (%s); see: entropy job %s", missing, array.Array.Count, strings.Join(indexes, ", "), cli.JobRef(array))
}
