package fabric

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// journalPort gives the actors the journal in their own words.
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

// EachQueued implements actors.Journal. Only the few jobs that some worker may
// not run, and retries, are read whole.
func (p journalPort) EachQueued(ctx context.Context, f func(*entropy.Job) error) error {
	traits, err := p.QueuedTraits(ctx)
	if err != nil {
		return err
	}
	var one entropy.Job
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
		if !t.AllowsRetry { // also if its traits were not read: it is then spared a worker's trial
			j.Spec.Retry.MaxAttempts = 1
		}
		if q.Priority != j.Spec.Priority {
			j.PriorityNow = &q.Priority
		}
		if q.HasExclusions || q.Retried {
			whole, err := p.Job(ctx, q.ID)
			if err != nil {
				return err
			}
			j = whole
		}
		if q.Held {
			return nil
		}
		return f(j)
	})
}

// SaveLiveness implements actors.Journal.
func (p journalPort) SaveLiveness(ctx context.Context, l actors.Liveness) error {
	return p.Journal.SaveLiveness(ctx, journal.Liveness{Listening: l.Listening, Heard: l.Heard, Away: l.Away, Extended: l.Extended})
}

// LoadLiveness implements actors.Journal.
func (p journalPort) LoadLiveness(ctx context.Context) (actors.Liveness, error) {
	l, err := p.Journal.LoadLiveness(ctx)
	return actors.Liveness{Listening: l.Listening, Heard: l.Heard, Away: l.Away, SavedAt: l.SavedAt, Extended: l.Extended}, err
}
