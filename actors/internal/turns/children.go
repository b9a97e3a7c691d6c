package turns

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// endsAtOnce bounds the ends of children in one change, because each may hold a result.
const endsAtOnce = 32

// startChild submits a child unless it exists. It returns the child's end if it was refused or has ended already.
func (r *round) startChild(ctx context.Context, d *turnbox.Delivery) (*jobs.ChildEnd, error) {
	child, err := r.peek(ctx, d.Start)
	switch {
	case err != nil || r.from.EndsDescendants(): // a new child would be canceled at once
		return nil, err
	case r.isChild(child) && !slices.Contains(r.from.ActorRecord().TurnRecord().Children, string(d.Start)): // the actor has finished
		return nil, nil
	case child.State != "" || d.Spec == nil: // a lost commit leaves no spec
		return r.endOf(ctx, child)
	}
	if err = r.cfg.Start(ctx, r.from, entropy.Submission{ID: d.Start, Spec: *d.Spec}); !refused(err) {
		return nil, err
	}
	return &jobs.ChildEnd{ID: d.Start, State: entropy.Failed, Message: entropy.AsError(err).Message}, nil
}

// cancelChild cancels a job or an action if it is an unfinished child.
func (r *round) cancelChild(ctx context.Context, id entropy.JobID) error {
	child, err := r.peek(ctx, id)
	if err == nil && !r.isChild(child) {
		return r.cancelAction(ctx, id)
	}
	if err != nil || child.State.Terminal() {
		return err
	}
	_, err = r.cfg.Jobs.Command(ctx, id, &job.Command{Cmd: jobs.Cancel{Message: "its parent canceled it", Principal: r.principal()}})
	if entropy.ErrorCode(err) == entropy.CodeConflict { // it has just ended
		return nil
	}
	return err
}

func (r *round) isChild(j *entropy.Job) bool {
	return j.Parent() == r.from.ID && j.DescendsFrom(r.from)
}

// endOf returns the end of a child that was started, or nil if it is unfinished. j is the job with its ID, as peek returns it.
func (r *round) endOf(ctx context.Context, j *entropy.Job) (*jobs.ChildEnd, error) {
	if r.isChild(j) {
		return r.endOfJob(j)
	}
	a, err := r.action(ctx, j.ID)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		return endOfAction(a), nil
	}
	return r.endOfJob(j)
}

func (r *round) endOfJob(j *entropy.Job) (*jobs.ChildEnd, error) {
	switch {
	case j.State == "":
		return &jobs.ChildEnd{ID: j.ID, State: entropy.Failed, Message: "the job is missing from the journal"}, nil
	case !r.isChild(j):
		return &jobs.ChildEnd{ID: j.ID, State: entropy.Failed, Message: "another job has this ID"}, nil
	case !j.State.Terminal():
		return nil, nil
	}
	return r.endOfFinished(j)
}

// reportEnds puts the ends of the given children, or of all that have ended, into the mailbox. It leaves out those whose
// start was in the outbox when the round began: startChild reports them, or their end causes another round. If the
// actor was canceled, it cancels the actions among them, as the tree of jobs does with the others.
func (r *round) reportEnds(ctx context.Context, ids []entropy.JobID, all bool) error {
	record, starting := r.from.ActorRecord().TurnRecord(), map[entropy.JobID]bool{}
	for _, e := range record.Outbox {
		starting[entropy.JobID(e.Start)] = true
	}
	for i := 0; all && i < len(record.Children); i++ {
		ids = append(ids, entropy.JobID(record.Children[i]))
	}
	for some := range slices.Chunk(ids, endsAtOnce) {
		var s turnbox.Settle
		for _, id := range some {
			child, err := r.peek(ctx, id)
			if err != nil {
				return err
			}
			end, err := r.endOf(ctx, child)
			if end == nil && err == nil && r.from.EndsDescendants() {
				err = r.cancelAction(ctx, id)
			}
			if err != nil {
				return err
			}
			if end != nil && !starting[id] {
				s.Ends = append(s.Ends, *end)
			}
		}
		if len(s.Ends) > 0 && len(record.Children) > 0 {
			if _, err := ask[any](ctx, r.Service, r.from.ID, &s); err != nil {
				return err
			}
		}
	}
	return nil
}
