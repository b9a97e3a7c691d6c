package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/jobref"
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
	if !needsLookup(ref) {
		return entropy.JobID(ref), core.ValidateID("job ID", ref)
	}
	found, err := s.ResolveJob(ctx, jobs.Ref{Text: ref, Unique: a.uniqueNames, Optional: true})
	return a.noted(found).ID, err
}

func needsLookup(ref string) bool {
	return ref != "" && (!jobref.IsGenerated(ref) || jobref.ArrayName(ref) != "")
}

// noted prints how a job was chosen, if the reference could have meant another.
func (a *App) noted(found jobs.Resolved) jobs.Resolved {
	if found.Note != "" {
		a.Notef("%s", found.Note)
	}
	return found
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
func (a *App) ResolveJobs(ctx context.Context, s Client, refs []string) ([]entropy.JobID, error) {
	ids := make([]entropy.JobID, 0, len(refs))
	for batch := range slices.Chunk(refs, entropy.MaxBatch) {
		if !slices.ContainsFunc(batch, needsLookup) {
			for _, ref := range batch {
				if err := core.ValidateID("job ID", ref); err != nil {
					return nil, err
				}
				ids = append(ids, entropy.JobID(ref))
			}
			continue
		}
		reply, err := Patiently(ctx, a, func() (service.ResolveReply, error) {
			return s.ResolveJobs(ctx, service.ResolveRequest{Refs: batch, Unique: a.uniqueNames})
		})
		if err != nil {
			return nil, err
		}
		for _, found := range reply.Found {
			ids = append(ids, a.noted(found).ID)
		}
	}
	return ids, nil
}

// ResolveJobsToDelete is like [App.ResolveJobs], but refuses every name that several jobs share.
func (a *App) ResolveJobsToDelete(ctx context.Context, s Client, refs []string) ([]entropy.JobID, error) {
	strict := *a
	strict.uniqueNames = true
	return strict.ResolveJobs(ctx, s, refs)
}
