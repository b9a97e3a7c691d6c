package jobcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// noteOldFiles says what remains of the old code after an edit has replaced a job's project.
func noteOldFiles(ctx context.Context, a *cli.App, service cli.Client, old *entropy.Job, project *entropy.Tree) {
	if project == nil || old.Spec.Project == nil || project.SHA256 == old.Spec.Project.SHA256 {
		return
	}
	if old.Array != nil {
		if n := old.Array.States[entropy.Succeeded]; n > 0 {
			a.Notef("%s already succeeded with the old files, and will not run again", human.Count(int(n), "member"))
		}
	}
	if old.Spec.Here == nil {
		return
	}
	noteInherited(ctx, a, service, old)
	ids, err := staleDependents(ctx, service, old, project)
	if err != nil {
		a.Notef("warning: dependent jobs keep their own copy of the files, but cannot be listed: %v", err)
	}
	const most = 5
	for _, id := range ids[:min(len(ids), most)] {
		a.Notef("dependent job %[1]s keeps its own copy of the old files; to update it, run: entropy edit %[1]s --here", cli.RefOf(ctx, service, id))
	}
	if len(ids) > most {
		a.Notef("the same applies to %s", human.Count(len(ids)-most, "more dependent job"))
	}
}

// staleDependents returns the waiting --here jobs and arrays of j's directory that depend on j, directly or through
// each other, and have another project.
func staleDependents(ctx context.Context, service cli.Client, j *entropy.Job, project *entropy.Tree) (stale []entropy.JobID, _ error) {
	const maxSearches = 20
	found := []entropy.JobID{j.ID}
	for i := 0; i < min(len(found), maxSearches); i++ {
		f := entropy.JobFilter{States: []entropy.State{entropy.Scheduled}, Search: string(found[i]), OmitEnv: true, Fold: true, Limit: entropy.MaxBatch}
		waits := func(d entropy.Dependency) bool { return strings.HasPrefix(string(d.Job)+".", f.Search+".") } // or for a member
		for next, err := range pages.Jobs(ctx, service.Jobs, f) {
			if err != nil {
				return stale, err
			}
			id, s := next.ID, &next.Spec
			if s.Array != nil {
				id = s.Array.Of
			}
			if !shipped.IsHere(s) || !shipped.SameDirectory(s, &j.Spec) || !slices.ContainsFunc(s.After, waits) || slices.Contains(found, id) {
				continue
			}
			if found = append(found, id); s.Project.SHA256 != project.SHA256 {
				stale = append(stale, id)
			}
		}
	}
	return stale, nil
}

// noteInherited says that the next run of a --here copy starts with the files of an earlier run, if there was one.
func noteInherited(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) {
	ran := func(j *entropy.Job) bool { return j.Attempt > 0 || shipped.Resumes(j) }
	const text = "a rerun starts with the files that the earlier run wrote, so a half-written file looks finished, " +
		"and one that it appends to keeps the old lines; to start clean, delete what you have fetched, and "
	if j.Array == nil {
		if ran(j) {
			a.Notef(text+"use a clone instead: entropy clone %s --here", cli.JobRef(j))
		}
		return
	}
	f := entropy.JobFilter{Array: j.ID, States: []entropy.State{entropy.Pending, entropy.Retrying}, OmitEnv: true, Limit: entropy.MaxBatch}
	for m, err := range pages.Jobs(ctx, service.Jobs, f) {
		if err != nil || ran(m) {
			a.Notef(text+"submit the array again, or clone job %s with --here and its --array or --param flags", cli.JobRef(j))
			return
		}
	}
}
