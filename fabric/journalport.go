package fabric

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// journalPort adapts the journal to [actors.Journal].
type journalPort struct{ *journal.Journal }

var _ actors.Journal = journalPort{}

// Position implements actors.Journal.
func (p journalPort) Position() entropy.Position {
	return entropy.Position{Epoch: p.Epoch(), Seq: p.Seq()}
}

// LastClaim implements actors.Journal.
func (p journalPort) LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error) {
	c, err := p.Journal.LastClaim(ctx, w)
	return c.Incarnation, c.ClaimSeq, c.Items, err
}

// maxModels limits how many queued jobs EachQueued reads in full to learn their owner and command. One job is enough
// for a whole array. The scheduler needs the owner to throttle a user's jobs on a worker where they keep failing. Jobs
// beyond the limit have no known owner, so the throttles of every user in their tenant apply to them.
const maxModels = 1000

// needsRecord reports whether a job's placement depends on earlier attempts, as for retries, actors, and jobs that exclude
// some worker.
func needsRecord(q *journal.QueuedJob) bool {
	return q.HasExclusions || q.Retried || q.Demand.Actor
}

// EachQueued implements actors.Journal. It loads the full record only for jobs that need it.
func (p journalPort) EachQueued(ctx context.Context, f func(*entropy.Job) error) error {
	traits, err := p.QueuedTraits(ctx)
	if err != nil {
		return err
	}
	var one entropy.Job
	models := make(map[entropy.JobID]*entropy.Job)
	var q journal.QueuedJob
	return p.Journal.EachQueued(ctx, func(next journal.QueuedJob) error {
		j := &one
		q = next
		one = entropy.Job{ID: q.ID, State: entropy.Pending, EligibleAt: &q.EligibleAt, Spec: q.Demand.Spec()}
		j.Spec.Handler, j.Spec.Queue, j.Spec.Tenant = q.Handler, q.Queue, q.Tenant
		t := traits[q.ID]
		if j.Spec.Name = t.Name; t.Array != "" && j.Spec.Array == nil {
			j.Spec.Array = &entropy.ArrayMember{Of: t.Array}
		}
		if !t.AllowsRetry { // also if traits lacks the job, so that it is never used to test a suspect worker
			j.Spec.Retry.MaxAttempts = 1
		}
		of := cmp.Or(t.Array, q.ID)
		if models[of] == nil && len(models) < maxModels {
			if models[of], err = p.Job(ctx, q.ID); err != nil {
				return err
			}
		}
		if m := models[of]; m != nil {
			j.Principal, j.Spec.Command, j.Spec.RetryOf, j.Spec.Labels = m.Principal, m.Spec.Command, m.Spec.RetryOf, m.Spec.Labels
		}
		if q.Priority != j.Spec.Priority {
			j.PriorityNow = &q.Priority
		}
		if needsRecord(&q) {
			if j = models[of]; j == nil || j.ID != q.ID {
				if j, err = p.Job(ctx, q.ID); err != nil {
					return err
				}
			}
		}
		if q.Held && (j.Held || !j.ActorHeld()) { // a held actor keeps retrying
			return nil
		}
		return f(j)
	})
}

// SaveLiveness implements actors.Journal.
func (p journalPort) SaveLiveness(ctx context.Context, l actors.Liveness) error {
	return p.Journal.SaveLiveness(ctx, journal.Liveness{Listening: l.Listening, Heard: l.Heard, Seen: l.Seen, Away: l.Away, Extended: l.Extended})
}

// LoadLiveness implements actors.Journal.
func (p journalPort) LoadLiveness(ctx context.Context) (actors.Liveness, error) {
	l, err := p.Journal.LoadLiveness(ctx)
	return actors.Liveness{Listening: l.Listening, Heard: l.Heard, Seen: l.Seen, Away: l.Away, SavedAt: l.SavedAt, Extended: l.Extended}, err
}
