package lender

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// runner is an unfinished runner.
type runner struct {
	job  *entropy.Job
	kind *kind

	loans    map[*actor]bool
	suspects int              // among its loans
	calls    map[uint64]*Call // those that ask for loans, by number

	since    time.Duration // when its job got its present state, or its program started
	seen     time.Duration // when a call last began or ended
	used     time.Duration // when it last had a loan
	inherits bool          // it may have loans from before the control plane started
	owesCall bool          // see jobs.LoanRequest.Queues
	light    bool          // see jobs.LoanRequest.Light
	retired  bool          // it gets no more loans
	outdated bool          // it is retired because its kind or a secret has changed
	stopped  time.Duration // when it was last ordered to stop, or 0
	rival    Rival

	// These are only for a runner that serves one actor.
	own     entropy.JobID // "" until it has had a loan
	next    *actor        // its actor, while that waits
	boundAt time.Duration
}

// Rival is what waits for the place that a runner holds.
type Rival int

// The values of a [Rival].
const (
	NoRival   Rival = iota
	RivalJob        // any job
	RivalKind       // a runner of another kind
)

// takesAny reports whether the runner can get whichever actor waits.
func (r *runner) takesAny() bool { return r.job.Serving() && !r.retired && r.own == "" }

// starts reports whether the runner is expected to begin serving.
func (r *runner) starts() bool { return !r.job.Serving() && !r.retired }

// starting counts the runners that are expected to begin serving.
func (k *kind) starting() int {
	n := k.submitting
	for _, r := range k.runners {
		if r.starts() {
			n++
		}
	}
	return n
}

// light counts the kind's light runners, or returns 0 unless they are the majority and known to stay small.
func (k *kind) light() (n int) {
	all := 0
	for _, r := range k.runners {
		if !r.takesAny() {
			continue
		}
		if all++; r.light {
			n++
		}
	}
	if 2*n <= all || k.large || !k.tried {
		return 0
	}
	return n
}

// RunnerChanged notes a runner's committed state.
func (l *Lender) RunnerChanged(j *entropy.Job) {
	defer l.lock()()
	r, k := l.runners[j.ID], l.kind(KindOf(j))
	if r == nil {
		r = &runner{job: j, kind: k, loans: map[*actor]bool{}, calls: map[uint64]*Call{}, since: l.now, seen: l.now, used: l.now, inherits: j.Serving()}
		l.runners[j.ID], k.runners = r, append(k.runners, r)
	}
	before := r.job
	if r.job = j; j.State != before.State {
		r.since = l.now
	}
	if j.Serving() && !before.Serving() {
		r.seen, r.used, k.joined = l.now, l.now, k.busy
	}
	if j.State.Terminal() || j.State == entropy.Lost || j.CancelRequested || j.PreemptRequested && j.Serving() {
		l.retire(r)
	}
	if j.State.Terminal() {
		l.takeBack(r, before.CancelRequested || before.PreemptRequested)
		delete(l.runners, j.ID)
		k.runners = slices.DeleteFunc(k.runners, func(o *runner) bool { return o == r })
	}
	l.planIn(0)
}

// Replace retires the runners that outdated selects, because their kind or one of their secrets has changed.
func (l *Lender) Replace(outdated func(runner *entropy.Job) bool) {
	defer l.lock()()
	for _, r := range l.runners {
		if outdated(r.job) {
			r.outdated, r.kind.large, r.kind.tried = true, false, false
			l.retire(r)
		}
	}
	for _, k := range l.kinds {
		k.refusal = nil
	}
	l.planIn(0)
}

// SetRivals replaces the rivals of all runners.
func (l *Lender) SetRivals(rivals map[entropy.JobID]Rival) {
	defer l.lock()()
	for id, r := range l.runners {
		if r.rival = rivals[id]; r.rival != NoRival {
			l.planIn(0)
		}
	}
}

// retire gives a runner no more loans. It ends once it has committed those that it has.
func (l *Lender) retire(r *runner) {
	k := r.kind
	k.tick(l.now)
	if k.bound[r.own] == r {
		delete(k.bound, r.own)
	}
	if a := r.next; a != nil {
		r.next = nil
		l.offer(a)
	}
	r.retired = true
	k.ring()
	if k.waiting() > 0 {
		l.planIn(0)
	}
}

// lent returns the runner's actors, the one that has waited longest last. That is the order in which to offer them again.
func (r *runner) lent() []*actor {
	return slices.SortedFunc(maps.Keys(r.loans), func(a, b *actor) int {
		return cmp.Or(cmp.Compare(b.since, a.since), cmp.Compare(b.job.Number, a.job.Number))
	})
}

// takeBack ends the loans of a runner that has ended. Unless it was asked to stop, one of its actors may be the cause.
func (l *Lender) takeBack(r *runner, asked bool) {
	strikes, why := crashStrikes, "its runner exited during the turn"
	if t := r.job.LastAttempt(); asked || t == nil || t.End == jobs.EndPreempted {
		strikes = 0
	} else if t.End == entropy.EndLost {
		strikes, why = lossStrikes, "its runners keep getting lost during the turn"
	} else if t.Message != "" {
		why += ": " + t.Message
	}
	for _, a := range r.lent() {
		if a.suspect() && strikes > 0 {
			l.blame(a, why)
		} else {
			l.recall(a, strikes)
		}
	}
}

// recall ends a loan without a commit, and adds to the actor's strikes.
func (l *Lender) recall(a *actor, strikes int) {
	l.withdraw(a)
	if a.strikes += strikes; strikes > 0 {
		a.through = turnbox.LastOfLoan(a.job)
	}
	l.offer(a)
}

// blame orders a failure of a lent actor. Until that is recorded, the actor is lent to nobody.
func (l *Lender) blame(a *actor, why string) {
	after := a.loan.after
	l.withdraw(a)
	nobody := &runner{job: new(entropy.Job), kind: a.kind, loans: map[*actor]bool{}}
	nobody.lend(a, loan{after: after})
	a.kind.blamed++
	l.blamed = append(l.blamed, Failure{Job: a.job, After: after, Why: why, Done: func() {
		defer l.lock()()
		if a.kind.blamed--; a.runner == nobody {
			l.recall(a, 0)
		}
	}})
	l.planIn(0)
}

func (r *runner) lend(a *actor, terms loan) {
	a.runner, a.loan, r.loans[a] = r, terms, true
	if a.suspect() {
		r.suspects++
	}
}
