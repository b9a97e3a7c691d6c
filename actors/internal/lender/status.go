package lender

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Backlog describes the actors of one kind that wait for a runner. Its jobs must not be modified.
type Backlog struct {
	Kind     Kind
	Actors   int
	First    *entropy.Job  // the actor that has waited longest, or nil
	Waited   time.Duration // how long that has waited
	Busy     *entropy.Job  // the oldest serving runner, or nil
	Slowest  *entropy.Job  // the actor that has been lent for longest, or nil
	Running  time.Duration // for how long
	Starting *entropy.Job  // the oldest runner that has not begun to serve, or nil
	Refusal  error         // why no runner can be submitted, or nil
}

func (l *Lender) backlog(k *kind) Backlog {
	b := Backlog{Kind: k.Kind, Actors: k.waiting(), Refusal: k.refusal}
	if a := k.first(); a != nil {
		b.First, b.Waited = a.job, l.now-a.since
	}
	for _, r := range slices.Backward(k.runners) {
		if r.starts() {
			b.Starting = r.job
		} else if r.job.Serving() {
			b.Busy = r.job
		}
		for a := range r.loans {
			if b.Slowest == nil || cmp.Or(cmp.Compare(l.now-a.loan.at, b.Running), cmp.Compare(b.Slowest.Number, a.job.Number)) > 0 {
				b.Slowest, b.Running = a.job, l.now-a.loan.at
			}
		}
	}
	return b
}

// Find returns the runner that has a named actor, or else nil and the backlog of its kind.
func (l *Lender) Find(j *entropy.Job) (*entropy.Job, Backlog) {
	defer l.lock()()
	if a := l.actors[j.ID]; a != nil && a.runner != nil && a.runner.job.ID != "" {
		return a.runner.job, Backlog{}
	}
	if k := l.kinds[KindOf(j)]; k != nil {
		return nil, l.backlog(k)
	}
	return nil, Backlog{}
}

// Backlogs returns those in which an actor has waited for the given time, the oldest first.
func (l *Lender) Backlogs(waited time.Duration) (all []Backlog) {
	defer l.lock()()
	for _, k := range l.kinds {
		if b := l.backlog(k); b.First != nil && b.Waited >= waited {
			all = append(all, b)
		}
	}
	slices.SortFunc(all, func(a, b Backlog) int {
		return cmp.Or(cmp.Compare(b.Waited, a.Waited), cmp.Compare(a.First.Number, b.First.Number))
	})
	return all
}
