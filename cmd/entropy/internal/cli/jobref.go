package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/jobref"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// JobRef returns the shortest way to name a job on the command line: its number, or
// its ID if it has none.
func JobRef(j *entropy.Job) string { return jobref.Of(j) }

// ExactJobRef is like [JobRef], but never returns a reference that could select a different job. Use it when suggesting
// a command that changes the job. If j's number is also another job's ID, it returns the number in the quoted form
// '#17'.
func ExactJobRef(ctx context.Context, s Client, j *entropy.Job) string {
	ref := JobRef(j)
	if ref == string(j.ID) {
		return ref
	}
	if other, err := s.Job(ctx, entropy.JobID(ref)); err == nil && string(other.ID) == ref {
		return "'#" + ref + "'"
	}
	return ref
}

// WithOriginal adds --original to a command, and passes it on in the command's context.
func WithOriginal(c *cobra.Command) *cobra.Command {
	original := c.Flags().Bool("original", false, "use an array's original members instead of their latest runs")
	c.PreRun = func(c *cobra.Command, _ []string) { c.SetContext(jobs.WithOriginal(c.Context(), *original)) }
	return c
}

// ResolveJob returns the ID of the job or array that ref names; see [jobs.Ref]. A generated ID without an index is returned
// without asking the control plane.
//
// If nothing matches and ref could be an ID, it is returned unchanged, so that the caller's own request reports the
// missing job. An ambiguous ref yields a CodeConflict error.
func (a *App) ResolveJob(ctx context.Context, s Client, ref string) (entropy.JobID, error) {
	if ref == "" || jobref.IsGenerated(ref) && jobref.ArrayName(ref) == "" {
		return entropy.JobID(ref), core.ValidateID("job ID", ref)
	}
	found, err := s.ResolveJob(ctx, jobs.Ref{Text: ref, Unique: a.uniqueNames, Optional: true})
	if found.Note != "" {
		a.Notef("%s", found.Note)
	}
	return found.ID, err
}

// ResolveEntity replaces the number or name in "job:REF" or "array:REF" with the ID.
// It returns any other entity unchanged.
func (a *App) ResolveEntity(ctx context.Context, s Client, entity string) (string, error) {
	kind, ref := entropy.SplitEntity(entity)
	if kind != entropy.KindJob && kind != jobs.KindArray || ref == "" {
		return entity, nil
	}
	id, err := a.ResolveJob(ctx, s, ref)
	return core.Entity(kind, string(id)), err
}

// ListByEntity calls the list function, which must filter by *entity and return the number of items found. If it finds
// none and *entity refers to a job by number or name, ListByEntity rewrites *entity with the job's ID and calls the
// function again. The entity is tried as typed first, because job:17 may refer to a job in another system.
func (a *App) ListByEntity(ctx context.Context, entity *string, list func() (int, error)) error {
	if n, err := list(); n > 0 || err != nil || *entity == "" {
		return err
	}
	s, err := a.Connect()
	if err != nil {
		return err
	}
	resolved, err := a.ResolveEntity(ctx, s, *entity)
	if err == nil && resolved != *entity {
		*entity = resolved
		_, err = list()
	} else if entropy.ErrorCode(err) != entropy.CodeConflict { // only an ambiguous name is worth reporting
		err = nil
	}
	return err
}

// ResolveJobs is like [App.ResolveJob] for many jobs, and retries during an outage. The result has one ID for each ref.
// To save requests, refs that look like custom IDs (set with --id) or IDs of members are looked up in batches.
func (a *App) ResolveJobs(ctx context.Context, s Client, refs []string) ([]entropy.JobID, error) {
	known := existingIDs(ctx, s, refs)
	p := a.NewPatience(SendPatience)
	ids := make([]entropy.JobID, len(refs))
	for i, ref := range refs {
		if known[ref] == "" {
			err := p.Do(ctx, func() (err error) {
				known[ref], err = a.ResolveJob(ctx, s, ref)
				return err
			})
			if err != nil {
				return nil, err
			}
		}
		ids[i] = known[ref]
	}
	return ids, nil
}

// ResolveJobsToDelete is like [App.ResolveJobs], but refuses every name that several jobs share.
func (a *App) ResolveJobsToDelete(ctx context.Context, s Client, refs []string) ([]entropy.JobID, error) {
	strict := *a
	strict.uniqueNames = true
	return strict.ResolveJobs(ctx, s, refs)
}

// existingIDs looks up the refs that look like custom IDs or IDs of members, using one request per batch, and returns those
// that mean themselves. It leaves out a whole batch if any ref in it is not an existing job's ID, or if the batch is too small
// to be worth a request.
func existingIDs(ctx context.Context, s Client, refs []string) map[string]entropy.JobID {
	const smallestBatch = 8
	var plain []entropy.JobID
	for _, ref := range refs {
		_, _, short := core.Shortened(ref)
		if core.ValidateID("job ID", ref) == nil && !jobref.IsNumber(ref) &&
			(jobref.IsGenerated(ref) && jobref.ArrayName(ref) != "" || !jobref.IsGenerated(ref) && !short) {
			plain = append(plain, entropy.JobID(ref))
		}
	}
	known, isLatest := make(map[string]entropy.JobID, len(refs)), latestFailures(ctx, s)
	for batch := range slices.Chunk(plain, entropy.MaxBatch) {
		if len(batch) < smallestBatch {
			continue
		}
		ended, err := s.Wait(ctx, batch, 0)
		if err != nil { // Wait fails if any of the jobs does not exist
			continue
		}
		for _, id := range batch {
			known[string(id)] = id
		}
		for _, j := range ended {
			if m := j.Spec.Array; m != nil && j.State != entropy.Succeeded && !isLatest(m.Of, j.ID) {
				delete(known, string(j.ID))
			}
		}
	}
	return known
}

// latestFailures returns a function that reports whether an unsuccessful member is certainly its own latest run. It lists
// each array once.
func latestFailures(ctx context.Context, s Client) func(array, member entropy.JobID) bool {
	listed := make(map[entropy.JobID]bool) // the arrays, and their latest runs that did not succeed
	return func(array, member entropy.JobID) bool {
		if !listed[array] {
			listed[array] = true
			f := entropy.JobFilter{Array: array, States: []entropy.State{entropy.Failed, entropy.Canceled}, OmitEnv: true}
			for j, err := range pages.Jobs(ctx, s.Jobs, f) {
				if err == nil {
					listed[j.ID] = true
				}
			}
		}
		return listed[member]
	}
}
