package fleet

import (
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// stopAssignment asks a session to tell its worker to stop an assignment.
type stopAssignment struct{ jobs.StopDirective }

// recallGrants asks a session to make its worker give back the jobs that it has queued locally but not started; see
// [jobs.Grant].
type recallGrants struct{}

// notify asks a session to answer its worker's poll for directives.
type notify struct{}

// Notify makes a worker read its directives now.
func (r *Registry) Notify(w entropy.WorkerID) { r.session(w).Tell(notify{}) }

// directives holds the current instructions for a worker and the long polls that wait for them to change.
type directives struct {
	version uint64
	stops   map[entropy.AssignmentID]*stop
	saves   map[entropy.AssignmentID]string // requests to save a checkpoint, each with the ID of its evacuation
	drain   bool
	recall  uint64
	polls   []waiting

	evacuation jobs.EvacuationOrder // zero if there is none
	clock      func() time.Time
}

type stop struct {
	reason entropy.Reason
	missed int // consecutive heartbeats that did not list the assignment
}

// forgottenAfter is the number of heartbeats that must omit an assignment before its stop directive is dropped. One is
// not enough, because that heartbeat may have been in flight when the directive was added.
const forgottenAfter = 2

// pollOver ends a long poll that has timed out.
type pollOver struct{ reply es.Reply }

func newDirectives(clock func() time.Time) directives {
	return directives{version: 1, clock: clock, stops: make(map[entropy.AssignmentID]*stop)}
}

func (d *directives) now() jobs.Directives {
	out := jobs.Directives{Version: d.version, Drain: d.drain, Evacuate: d.order(), Save: d.saveList(), Recall: d.recall}
	for id, s := range d.stops {
		out.Stop = append(out.Stop, jobs.StopDirective{AssignmentID: id, Reason: s.reason})
	}
	slices.SortFunc(out.Stop, func(a, b jobs.StopDirective) int {
		return strings.Compare(string(a.AssignmentID), string(b.AssignmentID))
	})
	return out
}

func (d *directives) add(s jobs.StopDirective) {
	old := d.stops[s.AssignmentID]
	if old != nil && (old.reason == s.Reason || s.Reason != entropy.ReasonCancel) {
		old.missed = 0
		return
	}
	d.stops[s.AssignmentID] = &stop{reason: s.Reason}
	d.changed()
}

func (d *directives) setDrain(on bool) {
	if d.drain != on {
		d.drain = on
		d.changed()
	}
}

// prune drops the stop directives of assignments that the worker no longer has. That gives the worker nothing
// new to do, so no poll is woken.
func (d *directives) prune(held []entropy.Held) {
	d.pruneSaves(held)
	if len(d.stops) == 0 {
		return
	}
	for _, s := range d.stops {
		s.missed++
	}
	for _, h := range held {
		if s := d.stops[h.AssignmentID]; s != nil {
			s.missed = 0
		}
	}
	for id, s := range d.stops {
		if s.missed >= forgottenAfter {
			delete(d.stops, id)
		}
	}
}

// reset drops the stop directives that were meant for a previous agent process.
func (d *directives) reset() {
	clear(d.stops)
	d.recall = 0
	d.changed()
}

func (d *directives) changed() {
	d.version++
	for _, p := range d.polls {
		p.reply.Send(d.answer(), nil)
	}
	d.polls = nil
}

func (d *directives) answer() *jobs.Directives {
	now := d.now()
	return &now
}

func (d *directives) over(m pollOver) {
	m.reply.Send(d.answer(), nil)
	d.polls = slices.DeleteFunc(d.polls, func(p waiting) bool { return p.reply == m.reply || !p.reply.Waiting() })
}

// onRecall tells the worker to give back the jobs that it has queued locally but not started. That covers all its
// claims (requests for jobs) so far, including one whose answer is still in transit.
func (s *Session) onRecall() {
	if s.claim != nil && s.claim.seq > s.directives.recall {
		s.directives.recall = s.claim.seq
		s.directives.changed()
	}
}

func (s *Session) onPoll(c *es.Context, m *Poll) {
	if err := s.check(m.Incarnation); err != nil {
		c.Reply(nil, err)
		return
	}
	if m.Known != s.directives.version || m.Wait <= 0 {
		c.Reply(s.directives.answer(), nil)
		return
	}
	reply := c.Defer()
	s.directives.polls = append(s.directives.polls, waiting{m, reply})
	c.After(min(m.Wait.D(), maxWait), pollOver{reply})
}
