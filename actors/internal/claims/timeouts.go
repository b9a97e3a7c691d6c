package claims

import (
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Suppose that an actor job's receive times out, and the job then creates a child or timer. In a later attempt, the
// same receive must time out again. If it returned a message instead, the attempt could reuse that child for a
// different purpose. The timeout is therefore journaled with the child's claim, and replayed to any attempt that has
// not reused that claim yet.
//
// Invariant: a replay delays only messages that no attempt has received, and only for a receive whose timeout
// is no longer than the recorded one. Receive calls have no identity, so any wider match would be a guess.

// maxTimeouts limits both the number of timeouts per claim and the repeat count of each.
const maxTimeouts = 100

// Received tells a job's actor how a receive has ended.
type Received struct {
	Assignment entropy.AssignmentID
	Timeout    *jobs.ReceiveTimeout // nil if there are messages
	Messages   []jobs.Mail
}

// AllTimeouts is a special name in Claim.Refused that discards all recorded receive timeouts.
const AllTimeouts = "timeouts"

// Timeouts collects the receives that have timed out since the running attempt last got a message. They are journaled
// with the attempt's next claim.
type Timeouts struct {
	list    []jobs.ReceiveTimeout
	claimed bool // a claim was made after these timeouts
	open    bool // the job has not saved its state since that claim
}

// Add records the outcome of a receive.
func (s *Timeouts) Add(m Received) {
	if s.claimed || m.Timeout == nil {
		*s = Timeouts{}
	}
	if m.Timeout == nil {
		return
	}
	x := *m.Timeout
	if len(s.list) > 0 {
		last := &s.list[len(s.list)-1]
		if x.Count = last.Count; reflect.DeepEqual(x, *last) {
			last.Count = min(last.Count+1, maxTimeouts)
			return
		}
	}
	x.Count = 1
	s.list = append(s.list[max(0, len(s.list)+1-maxTimeouts):], x)
}

// Apply updates s with an event of the job.
func (s *Timeouts) Apply(e *jobs.JobEvent) {
	switch e.Type {
	case jobs.JobStarted:
		*s = Timeouts{}
	case jobs.JobChildrenClaimed:
		s.claimed, s.open = true, true
	case jobs.JobStateSaved, jobs.JobCheckpointed: // keep only the last timeout: the next attempt may repeat that receive
		if s.list, s.open = s.list[max(0, len(s.list)-1):], false; len(s.list) > 0 {
			s.list[0].Saved = true
		}
	}
}

// take returns the timeouts to record with a claim, or nil if an open claim already has them.
func (s *Timeouts) take() []jobs.ReceiveTimeout {
	if s.open {
		return nil
	}
	s.open = true
	return slices.Clone(s.list)
}

// Replay asks a job's actor which of Messages a receive may return. Messages that arrived after an earlier attempt's
// receive timed out are held back until that timeout is replayed. The reply is a [Replayed].
type Replay struct {
	Assignment entropy.AssignmentID
	Query      jobs.MailQuery
	Messages   []jobs.Mail
}

// Replayed holds the messages that precede the next timeout recorded by an earlier attempt.
type Replayed struct {
	Messages []jobs.Mail
	Timeout  *jobs.ReceiveTimeout // set if the receive must time out now, as it did in an earlier attempt
}

// timeout is a receive timeout recorded by an earlier attempt. Count is the number of replays left.
type timeout struct {
	jobs.ReceiveTimeout
	of *claim
}

// follows returns a function that reports whether a message, or the notice that a child has ended, arrived after the
// timeout x.
func follows(x *jobs.ReceiveTimeout) func(jobs.Mail) bool {
	return func(m jobs.Mail) bool {
		return m.Number > x.After || m.Ended != "" && x.Ends != nil && m.Seq > *x.Ends
	}
}

// Outdates reports whether any of the messages came after a recorded timeout.
func (t *Table) Outdates(messages []jobs.Mail) bool {
	for _, c := range t.timed {
		for i := range c.Timeouts {
			if slices.ContainsFunc(messages, follows(&c.Timeouts[i])) {
				return true
			}
		}
	}
	return false
}

func (t *Table) forgetTimeouts() {
	for _, c := range t.timed {
		c.Timeouts = nil
	}
	t.timed, t.timeouts = nil, nil
}

// covers reports whether the recorded timeout x applies to the receive q. It does if q, made at the same moment as the
// original receive, would also have returned nothing.
func (x *timeout) covers(q *jobs.MailQuery) bool {
	if q.Ends != nil && x.Ends == nil {
		return false
	}
	if x.Childless {
		return q.WhileChildren
	}
	return q.Timeout != nil && *q.Timeout <= x.Waited
}

// Replay returns the messages of m that precede the next recorded timeout, or that timeout if there are none.
func (t *Table) Replay(m *Replay) Replayed {
	t.begin(m.Assignment)
	i := slices.IndexFunc(t.timeouts, func(x timeout) bool { return !x.of.held && x.Count > 0 && x.covers(&m.Query) })
	if i < 0 {
		return Replayed{Messages: m.Messages}
	}
	x := &t.timeouts[i]
	earlier := slices.DeleteFunc(m.Messages, follows(&x.ReceiveTimeout))
	if len(earlier) > 0 {
		return Replayed{Messages: earlier}
	}
	x.Count--
	return Replayed{Timeout: new(x.ReceiveTimeout)}
}

// noteNew is called when the attempt makes a claim that matches no earlier one. It drops the receive timeouts that were
// recorded before the last save. The new claim suggests that the attempt resumed after those receives and took a
// different path, so they must not be replayed.
func (t *Table) noteNew(c jobs.ChildClaim) {
	if c.Request == "" || strings.HasPrefix(c.Work, exact) { // neither a closed claim nor an explicit key shows a different path
		return
	}
	t.timeouts = slices.DeleteFunc(t.timeouts, func(x timeout) bool {
		if x.Saved && !x.of.held {
			x.of.Timeouts = nil
		}
		return x.Saved
	})
}
