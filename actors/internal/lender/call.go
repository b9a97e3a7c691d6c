package lender

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	maxLoans = 256     // in one reply
	maxBytes = 2 << 20 // a reply ends with the loan that reaches this size

	// While an older runner has called within recently, a newer one gets only the actors that have waited for headStart.
	// So it becomes idle, and ends, if the older one is enough.
	recently  = 50 * time.Millisecond
	headStart = 10 * time.Millisecond
)

// Call is one request of a runner. It is not safe for concurrent use.
type Call struct {
	l       *Lender
	r       *runner
	request *jobs.LoanRequest
	granted int  // how many loans it got
	asked   bool // Take was called
	waits   bool // the last Take returned nothing
}

// Begin starts the call of a serving runner. It returns nil if the runner has ended.
func (l *Lender) Begin(id entropy.JobID, request *jobs.LoanRequest) *Call {
	defer l.lock()()
	r := l.runners[id]
	if r == nil {
		return nil
	}
	if request.Leaves {
		l.retire(r)
	}
	c, k := &Call{l: l, r: r, request: request}, r.kind
	k.large = k.large || request.Large && !r.outdated
	k.tried = k.tried || slices.ContainsFunc(request.Commits, func(c jobs.LoanCommit) bool { return len(c.Commit.Turns) > 0 })
	if r.seen, r.owesCall, r.light = l.now, false, request.Light; request.Want > 0 {
		k.tick(l.now)
		if r.calls[request.Number] != nil { // its client has given up
			k.ring()
		}
		r.calls[request.Number], k.single = c, request.Single
	}
	return c
}

// End ends the call.
func (c *Call) End() {
	defer c.l.lock()()
	r := c.r
	r.owesCall = r.owesCall || c.request.Queues && c.granted > 1
	if r.seen = c.l.now; r.calls[c.request.Number] == c {
		r.kind.tick(c.l.now)
		if delete(r.calls, c.request.Number); r.kind.waiting() > 0 {
			r.kind.ring()
		}
	}
}

// Outdated reports whether the runner lacks a change of its kind or its secrets.
func (c *Call) Outdated() bool {
	defer c.l.lock()()
	return c.r.outdated
}

// Committing returns the job of an actor that has messages, or nil. If the runner has the actor, the turn's time starts
// again, because a commit that must be repeated is no hung turn.
func (c *Call) Committing(id entropy.JobID) *entropy.Job {
	defer c.l.lock()()
	a := c.l.actors[id]
	if a == nil {
		return nil
	}
	if a.runner == c.r {
		a.loan.at = c.l.now
	}
	return a.job
}

// Return ends the runner's loan of an actor at a position, unless a change of the actor has ended it.
func (c *Call) Return(id entropy.JobID, after uint64) {
	defer c.l.lock()()
	if a := c.l.actors[id]; a != nil && a.runner == c.r && a.loan.after == after {
		c.l.recall(a, 0)
	}
}

// Grant is an actor that a runner gets.
type Grant struct {
	Job     *entropy.Job
	Suspect bool // it gets only one message
}

// Offer is the result of [Call.Take].
type Offer struct {
	Grants []Grant
	End    bool // the runner must exit
	// Without either, take again once Changed is closed or, unless it is 0, Again has elapsed. If Changed is nil, a
	// repetition has replaced the call.
	Changed <-chan struct{}
	Again   time.Duration
}

// Take lends the runner the actors that have waited longest.
func (c *Call) Take() (o Offer) {
	defer c.l.lock()()
	l, r, k := c.l, c.r, c.r.kind
	if r.calls[c.request.Number] != c {
		return o
	}
	if !c.asked {
		c.asked = true
		c.recallRepeated()
	}
	if l.dispensable(r) {
		l.retire(r)
	}
	if c.waits = false; r.retired {
		return Offer{End: true}
	}
	if o.Grants, o.Again = c.choose(); len(o.Grants) > 0 {
		r.inherits, c.granted = false, len(o.Grants)
		return o
	}
	if c.waits = true; k.changed == nil {
		k.changed = make(chan struct{})
	}
	o.Changed = k.changed
	return o
}

// recallRepeated ends the loans of an earlier call with the same number, whose reply was lost.
func (c *Call) recallRepeated() {
	for a := range c.r.loans {
		if a.loan.call == c.request.Number {
			c.l.recall(a, 0)
		}
	}
}

func (c *Call) choose() (grants []Grant, again time.Duration) {
	r, want := c.r, min(c.request.Want, maxLoans)
	if c.request.Single {
		want = 1
	}
	wait, yields := c.precedence()
	terms := loan{call: c.request.Number, at: c.l.now, limit: c.l.cfg.TurnTimeout(r.job)}
	for size := int64(0); len(grants) < want && size < maxBytes && !yields; {
		a := c.next()
		if a == nil || a.suspect() && len(grants) > 0 {
			break
		}
		if left := a.since + wait - c.l.now; left > 0 {
			return grants, left
		}
		c.l.withdraw(a)
		terms.after = a.job.Mail().Done
		r.lend(a, terms)
		if c.request.Single && r.own == "" {
			r.own, r.boundAt, r.kind.bound[a.job.ID] = a.job.ID, c.l.now, r
		}
		if grants, size = append(grants, Grant{a.job, a.suspect()}), size+turnbox.LoanSize(a.job); a.suspect() {
			break
		}
	}
	return grants, 0
}

// precedence returns how long an actor must have waited before the runner gets it, and whether an older runner waits for one.
func (c *Call) precedence() (wait time.Duration, yields bool) {
	for _, older := range c.r.kind.runners {
		if older == c.r || c.request.Single {
			break
		}
		if !older.takesAny() || older.suspects > 0 {
			continue
		}
		for _, other := range older.calls {
			yields = yields || other.waits
		}
		if len(older.calls) > 0 || c.l.now-older.seen < recently {
			wait = headStart
		}
	}
	return wait, yields
}

// next returns the actor that the runner would get next, or nil.
func (c *Call) next() *actor {
	switch r := c.r; {
	case r.own != "":
		return r.next
	case r.suspects > 0:
		return front(&r.kind.queue)
	}
	return c.r.kind.first()
}
