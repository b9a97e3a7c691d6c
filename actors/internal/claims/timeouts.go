package claims

import (
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// A receive that ends without a message is part of an actor's history if a child or timer follows:
// an attempt that got a later message there would use that child for other work. So the timeout
// is journaled with the next claim, and is replayed to an attempt that has yet to take that claim.
//
// Invariant: a wait ends early only where an earlier attempt really waited at least as long.

// maxTimeouts bounds the timeouts of a claim, and the count of each.
const maxTimeouts = 100

// Received tells a job's actor how a receive has ended.
type Received struct {
	Assignment entropy.AssignmentID
	Timeout    *entropy.ReceiveTimeout // nil after a message or an end
}

// Timeouts collects the timeouts of the running attempt for its next claim.
type Timeouts struct {
	list    []entropy.ReceiveTimeout
	claimed bool // a claim has followed them
	open    bool // no save has closed that claim
}

// Add follows a receive.
func (s *Timeouts) Add(m Received) {
	if s.claimed {
		*s = Timeouts{}
	}
	last := new(entropy.ReceiveTimeout)
	if len(s.list) > 0 {
		last = &s.list[len(s.list)-1]
	}
	if m.Timeout == nil {
		last.Count = 1 // a loop that polls for a message may pause, which would slow the replay down
		return
	}
	x := *m.Timeout
	if x.Count = last.Count; len(s.list) > 0 && reflect.DeepEqual(x, *last) {
		last.Count = min(last.Count+1, maxTimeouts)
		return
	}
	x.Count = 1
	s.list = append(s.list[max(0, len(s.list)+1-maxTimeouts):], x)
}

// Apply follows an event of the job.
func (s *Timeouts) Apply(e *entropy.JobEvent) {
	switch e.Type {
	case entropy.JobStarted:
		*s = Timeouts{}
	case entropy.JobChildrenClaimed:
		s.claimed, s.open = true, true
	case entropy.JobStateSaved, entropy.JobCheckpointed: // the next attempt may start with the last receive again
		s.list, s.open = s.list[max(0, len(s.list)-1):], false
	}
}

// take returns the timeouts for a claim, unless an open one has them.
func (s *Timeouts) take() []entropy.ReceiveTimeout {
	if s.open {
		return nil
	}
	s.open = true
	return slices.Clone(s.list)
}

// Replay asks a job's actor what a receive may get of a page. The answer is a [Replayed].
type Replay struct {
	Assignment entropy.AssignmentID
	Query      entropy.MailQuery
	Messages   []entropy.Mail
}

// Replayed is a page up to the next timeout of an earlier attempt.
type Replayed struct {
	Messages []entropy.Mail
	Timeout  *entropy.ReceiveTimeout // nil unless the receive ends here
}

// timeout is one of an earlier attempt. Its count is what remains to be replayed.
type timeout struct {
	entropy.ReceiveTimeout
	of *claim
}

// passed reports whether an attempt has no more use for the timeout when it makes a query.
func (x *timeout) passed(j *entropy.Job, q *entropy.MailQuery) bool {
	after, ends := max(j.ActorRecord().Through, j.Mail().Done), j.ActorRecord().Ends
	if q.After != nil {
		after = *q.After
	}
	if q.Ends != nil {
		ends = max(ends, *q.Ends)
	}
	return x.of.held || x.of.Timeouts == nil || x.Count == 0 || after > x.After || x.Ends != nil && ends > *x.Ends
}

// covers reports whether a query would have ended in the timeout's place.
func (x *timeout) covers(q *entropy.MailQuery) bool {
	if q.Ends != nil && x.Ends == nil {
		return false
	}
	if x.Childless {
		return q.WhileChildren
	}
	return q.Timeout != nil && *q.Timeout <= x.Waited
}

// Replay answers m.
func (t *Table) Replay(j *entropy.Job, m *Replay) Replayed {
	t.begin(m.Assignment)
	for len(t.timeouts) > 0 && t.timeouts[0].passed(j, &m.Query) {
		t.timeouts = t.timeouts[1:]
	}
	i := slices.IndexFunc(t.timeouts, func(x timeout) bool { return x.covers(&m.Query) && !x.passed(j, &m.Query) })
	if i < 0 {
		return Replayed{Messages: m.Messages}
	}
	x := &t.timeouts[i]
	earlier := slices.DeleteFunc(m.Messages, func(mail entropy.Mail) bool { return mail.Number > x.After || mail.Ended != "" && mail.Seq > *x.Ends })
	if len(earlier) > 0 {
		return Replayed{Messages: earlier}
	}
	x.Count--
	return Replayed{Timeout: new(x.ReceiveTimeout)}
}

// noteNew stops the replay if a new claim shows that the attempt has taken another course.
func (t *Table) noteNew(c entropy.ChildClaim) {
	if c.Request == "" || strings.HasPrefix(c.Work, exact) { // a key may name a child from before the last save
		return
	}
	for _, x := range t.timeouts {
		if !x.of.held {
			x.of.Timeouts = nil
		}
	}
	t.timeouts = nil
}
