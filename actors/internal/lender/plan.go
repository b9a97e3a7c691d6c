package lender

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// Lifetime is how long a runner serves before another replaces it, which bounds its output. If half of its time limit is
// less, that applies instead.
const Lifetime = time.Hour

const (
	patience      = 250 * time.Millisecond // how long an actor waits for busy runners before another starts
	lightPatience = 25 * time.Millisecond  // the same, if they are light

	idleTime     = 15 * time.Second // after which an idle runner ends
	rivalledIdle = time.Second      // the same, if a job waits for its place; only a kind's first stays longer if it is busy
	timeSlice    = 5 * time.Second  // how long a busy runner stays while another kind waits for its place

	// A runner that serves one actor ends after singleIdle. If other actors find no place for placementTime, it ends as soon
	// as it is idle, or after singleSlice.
	singleIdle    = 5 * time.Second
	singleSlice   = 2 * time.Second
	placementTime = 25 * time.Millisecond

	maxStarts = 8 // of a kind at once, if its runners are light or serve one actor each

	hungAfter     = 10 * time.Second // see kind.tried
	frozenAfter   = time.Second      // see jobs.LoanRequest.Queues
	timeoutMargin = 5 * time.Second  // how long a runner may take to report that a turn has timed out
	startFactor   = 10               // a program may take this many times the timeout of a turn to start
	orderRetry    = 2 * time.Second  // after which an order that had no effect is repeated

	// The time between two plans while actors wait for another runner, and while runners exist.
	shortInterval = 25 * time.Millisecond
	longInterval  = 250 * time.Millisecond

	never = time.Duration(math.MaxInt64)
)

// Plan lists what the control plane must do.
type Plan struct {
	Start []Start // submit a runner for each, and then call Submitted
	Stop  []Stop
	Fail  []Failure

	Serving bool          // a runner is serving, so SetRivals should be called about once a second
	Next    time.Duration // call Plan again after this time; 0 means only on request
}

// Start is the order to submit a runner.
type Start struct {
	Kind
	Light bool // the kind's other runners are
}

// Stop is the order to cancel a runner.
type Stop struct {
	Runner entropy.JobID
	Why    string
}

// Failure is the order to count a failure of an actor's turn, unless the actor has moved on.
type Failure struct {
	Job   *entropy.Job
	After uint64 // its position
	Why   string
	Done  func() // must be called afterward, also after an error
}

// Plan returns the orders that are due.
func (l *Lender) Plan() (p Plan) {
	defer l.lock()()
	l.due = l.now // the changes below need no further plan
	for key, k := range l.kinds {
		k.tick(l.now)
		for _, r := range k.runners {
			if why := l.review(r); why != "" && !r.job.CancelRequested && (r.stopped == 0 || l.now-r.stopped >= orderRetry) {
				l.retire(r)
				r.stopped, p.Stop = l.now, append(p.Stop, Stop{r.job.ID, why})
			}
			p.Serving = p.Serving || r.takesAny() || r.own != ""
		}
		for range l.missing(k) {
			k.submitting++
			p.Start = append(p.Start, Start{key, k.light() > 0})
		}
		switch {
		case len(k.runners)+k.waiting()+k.submitting+k.blamed == 0:
			delete(l.kinds, key)
		case k.waiting() > 0 && slices.ContainsFunc(k.runners, func(r *runner) bool { return r.own != "" || r.takesAny() && k.starting() == 0 }):
			p.Next = shortInterval
		default:
			p.Next = cmp.Or(p.Next, longInterval)
		}
	}
	p.Fail, l.blamed = l.blamed, nil
	if l.due = l.now + p.Next; p.Next == 0 {
		l.due = never
	}
	return p
}

// Submitted reports the outcome of an order to start a runner.
func (l *Lender) Submitted(key Kind, err error) {
	defer l.lock()()
	k := l.kind(key)
	k.submitting--
	k.refusal, k.refused = err, l.now
	l.planIn(0)
}

// missing returns how many runners a kind should start now.
func (l *Lender) missing(k *kind) int {
	want := 0
	switch first := k.first(); {
	case first != nil && k.single:
		want = min(k.waiting(), maxStarts)
		for _, r := range k.runners {
			if r.takesAny() {
				want--
			}
		}
	case first != nil && k.light() > 0 && k.busy-max(first.sinceBusy, k.joined) >= lightPatience:
		want = min(k.light(), k.waiting(), maxStarts) // they double
	case first != nil && !slices.ContainsFunc(k.runners, (*runner).takesAny),
		first != nil && k.busy-max(first.sinceBusy, k.joined) >= patience,
		slices.ContainsFunc(k.runners, func(r *runner) bool { return r.takesAny() && l.expired(r) }):
		want = 1
	}
	if want > 0 {
		k.needed = l.now
	}
	if k.refusal != nil && l.now-k.refused < orderRetry || slices.ContainsFunc(k.runners, (*runner).failsToStart) {
		return 0
	}
	return max(want-k.starting(), 0)
}

// failsToStart reports whether the runner's program has failed before it asked for loans.
func (r *runner) failsToStart() bool { return r.starts() && r.job.Failures > 0 }

// review retires a runner and ends its loans, as far as that is due. It returns why the runner must be stopped, if so.
func (l *Lender) review(r *runner) string {
	if !r.job.Serving() {
		return l.reviewStart(r)
	}
	if !r.retired && l.dispensable(r) {
		l.retire(r)
	}
	why := ""
	for a := range r.loans {
		r.kind.tried = r.kind.tried || l.now-a.loan.at >= hungAfter
		switch {
		case a.loan.limit > 0 && l.now-a.loan.at >= a.loan.limit+timeoutMargin:
			why = fmt.Sprintf("a turn did not end within the run timeout of %s", entropy.Duration(a.loan.limit))
			l.blame(a, why)
		case r.owesCall && l.now-r.seen >= frozenAfter: // a turn blocks the whole process, as some do in Python
			l.recall(a, crashStrikes)
		}
	}
	silence := idleTime
	if limit := l.cfg.TurnTimeout(r.job); r.inherits {
		silence = cmp.Or(limit, never-idleTime) + idleTime
	}
	if len(r.loans)+len(r.calls) == 0 && l.now-max(r.seen, r.used) >= silence {
		why = cmp.Or(why, "it has stopped asking for messages")
	}
	return why
}

// reviewStart is review for a runner that has not asked for loans yet.
func (l *Lender) reviewStart(r *runner) string {
	switch limit := l.cfg.TurnTimeout(r.job); {
	case r.outdated:
		return "its kind has changed"
	case r.retired:
		return "its worker was lost"
	case r.job.Losses > 0 && r.job.State == entropy.Pending && l.now-r.since >= orderRetry:
		return "it avoids the worker that lost it, and no other has room" // a new runner may use that worker
	case r.job.State != entropy.Running:
		if l.now-r.kind.needed >= idleTime {
			return "no actor waits for it"
		}
	case l.cfg.Preparing(r.job):
		r.since = l.now
	case limit > 0 && (l.now-r.since)/startFactor >= limit:
		return fmt.Sprintf("its program did not ask for messages within %d times its run timeout", startFactor)
	}
	return ""
}

// expired reports whether a serving runner is due to be replaced.
func (l *Lender) expired(r *runner) bool {
	t, life := r.job.LastAttempt(), Lifetime
	if limit := r.job.Spec.RunTimeout.D(); limit > 0 {
		life = min(life, limit/2)
	}
	return t != nil && t.StartedAt != nil && l.cfg.Now().Sub(*t.StartedAt) >= life
}

// dispensable reports whether a serving runner should get no more loans.
func (l *Lender) dispensable(r *runner) bool {
	k, idle := r.kind, l.now-r.used
	if len(r.loans) > 0 || r.next != nil || r.own == "" && k.waiting() > 0 && !l.hasOlder(r) {
		idle = 0
	}
	switch {
	case r.job.Lease == nil || l.cfg.Withdrawn(r.job.Lease.WorkerID), idle >= idleTime:
		return true
	case r.rival != NoRival && idle >= rivalledIdle:
		return true
	case r.used > r.since && (r.rival == RivalKind && l.now-r.since >= timeSlice || r.rival == RivalJob && l.now-r.since >= rivalledIdle && l.hasOlder(r)):
		return true
	case k.large && actorslots.IsLight(r.job.Spec.Labels):
		return true
	case r.own != "":
		crowded := k.waiting() > 0 && l.findsNoPlace(k, placementTime)
		return idle >= singleIdle || crowded && (r.next == nil && len(r.loans) == 0 || l.now-r.boundAt >= singleSlice) || l.expired(r)
	}
	// An expired runner serves until its successor does, unless that needs its place.
	return l.expired(r) && (l.findsNoPlace(k, rivalledIdle) || k.refusal != nil ||
		slices.ContainsFunc(k.runners, func(o *runner) bool { return o.takesAny() && !l.expired(o) }))
}

// hasOlder reports whether a runner that has precedence can get any actor.
func (l *Lender) hasOlder(r *runner) bool {
	return slices.ContainsFunc(r.kind.runners[:max(slices.Index(r.kind.runners, r), 0)], (*runner).takesAny)
}

// findsNoPlace reports whether one of a kind's runners has been queued for the given time.
func (l *Lender) findsNoPlace(k *kind, d time.Duration) bool {
	return slices.ContainsFunc(k.runners, func(r *runner) bool { return r.starts() && r.job.State == entropy.Pending && l.now-r.since >= d })
}
