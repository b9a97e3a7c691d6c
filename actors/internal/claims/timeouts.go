package claims

import (
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// A receive that ends without a message is part of an actor's history if a child or timer follows
// from it: an attempt that got a later message there would use that child for other work. So the
// timeout is journaled with the claim, and is replayed to an attempt that has yet to take the claim.

// maxTimeouts bounds the replay of a polling loop, which may pause between its polls.
const maxTimeouts = 100

// Received tells a job's actor how a receive has ended.
type Received struct {
	Assignment entropy.AssignmentID
	Timeout    *entropy.ChildClaim // with Last, Ends and Childless; nil after a message or an end
}

// Timeouts counts the timeouts of the running attempt since it last received something.
type Timeouts struct {
	last    entropy.ChildClaim
	claimed bool // a claim has followed them
	open    bool // no save has closed that claim
}

// Add follows a receive.
func (s *Timeouts) Add(m Received) {
	count := s.last.Timeouts
	if s.claimed || m.Timeout == nil || m.Timeout.Childless != s.last.Childless {
		count = 0
	}
	if *s = (Timeouts{}); m.Timeout != nil {
		s.last = *m.Timeout
		s.last.Timeouts = min(count+1, maxTimeouts)
	}
}

// Apply follows an event of the job.
func (s *Timeouts) Apply(e *entropy.JobEvent) {
	switch e.Type {
	case entropy.JobStarted:
		*s = Timeouts{}
	case entropy.JobChildrenClaimed:
		s.claimed, s.open = true, true
	case entropy.JobStateSaved, entropy.JobCheckpointed:
		s.open = false
	}
}

// addTo gives a claim the timeouts, unless an open claim has them.
func (s *Timeouts) addTo(c entropy.ChildClaim) entropy.ChildClaim {
	if s.last.Timeouts > 0 && !s.open {
		c.Timeouts, c.Last, c.Ends, c.Childless = s.last.Timeouts, s.last.Last, s.last.Ends, s.last.Childless
		s.open = true
	}
	return c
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
	Timeout  *entropy.ChildClaim // nil unless the receive ends here
}

// Replay answers m.
func (t *Table) Replay(j *entropy.Job, m *Replay) Replayed {
	t.begin(m.Assignment)
	q, after, ends := &m.Query, max(j.ActorRecord().Through, j.Mail().Done), j.ActorRecord().Ends
	if q.After != nil {
		after = *q.After
	}
	if q.Ends != nil {
		ends = max(ends, *q.Ends)
	}
	for ; len(t.timeouts) > 0; t.timeouts = t.timeouts[1:] {
		c := t.timeouts[0]
		if c.held || c.replayed >= c.Timeouts || after > c.Last || c.Ends != nil && ends > *c.Ends {
			continue
		}
		if c.Childless && !q.WhileChildren || !c.Childless && q.Timeout == nil {
			break
		}
		earlier := slices.DeleteFunc(m.Messages, func(x entropy.Mail) bool {
			return x.Number > c.Last || x.Ended != "" && c.Ends != nil && x.Seq > *c.Ends
		})
		if len(earlier) > 0 {
			return Replayed{Messages: earlier}
		}
		c.replayed++
		return Replayed{Timeout: new(c.ChildClaim)}
	}
	return Replayed{Messages: m.Messages}
}

// noteNew stops the replay if a new claim shows that the attempt has taken another course.
func (t *Table) noteNew(x entropy.ChildClaim) {
	if x.Request == "" || strings.HasPrefix(x.Work, exact) { // a key may name a child from before the last save
		return
	}
	for _, c := range t.timeouts {
		if !c.held {
			c.Timeouts = 0
		}
	}
	t.timeouts = nil
}
