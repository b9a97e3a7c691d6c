package invariant

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Run is one execution of an assignment on a worker.
type Run struct {
	Assignment *jobs.Assignment
	Worker     entropy.WorkerID
	Over       func() bool // reports whether it has ended
	Suspended  func() bool // reports whether its host is suspended
}

// completionKey identifies a result in a worker's spool.
type completionKey struct {
	spool string
	seq   uint64
}

// Started checks the start of a run on a worker with the given number of slots.
func (k *Checker) Started(r *Run, slots int) {
	id := r.Assignment.AssignmentID
	m := k.Assignment(r.Assignment.JobID, id)
	if m == nil || !m.Lead().Acked && !m.Granted {
		k.fail(startAfterDurable, "%s starts %s before its ACK is durable", r.Worker, id)
		return
	}
	if m.Granted {
		k.grantStarts(r, m)
	}
	if m.Ended {
		k.fail(lateMember, "%s starts %s, whose end is on record", r.Worker, id)
	}
	if m.starts++; m.starts > 1 {
		k.fail(startAfterDurable, "%s starts %s again", r.Worker, id)
	}
	k.runs = slices.DeleteFunc(k.runs, func(o *Run) bool { return o.Over() })
	taken := 0
	for _, o := range k.runs {
		if o.Worker == r.Worker && !k.Job(o.Assignment.JobID).InTree() {
			taken++
		}
	}
	k.alone(r)
	k.Worker(r.Worker).idleSince = time.Time{}
	k.runs = append(k.runs, r)
	if w := k.Worker(m.Worker); w.granted {
		k.runsFit(w.Fold)
	} else if taken >= slots {
		k.fail(capacity, "%s starts %s with all its %d slots taken", r.Worker, id, slots)
	}
}

// Vacated records that a worker lists an assignment as ended, in an ACK or as an upload. Its lease then uses no capacity.
func (k *Checker) Vacated(h entropy.Held) {
	if k.Executing(h.AssignmentID) {
		k.fail(capacity, "%s is said to have ended, and runs", h.AssignmentID)
	}
	if m := k.Assignment(h.JobID, h.AssignmentID); m != nil {
		m.Vacated = true
	}
}

// Resumed checks the runs that continue on a host after it was suspended. Call it
// once the host has had the chance to stop those whose lease is in doubt.
func (k *Checker) Resumed(w entropy.WorkerID) {
	for _, r := range k.runs {
		if r.Worker == w && !r.Over() {
			k.alone(r)
		}
	}
}

// alone checks that r does not run concurrently with another attempt of a job whose disconnect policy is
// `stop`, or with a job that has the same concurrency key.
func (k *Checker) alone(r *Run) {
	a := r.Assignment
	stops, key := a.Spec.Disconnect.Worker == jobs.DisconnectStop, a.Spec.ConcurrencyKey
	if !stops && key == "" {
		return
	}
	for _, o := range k.runs {
		b, invariant := o.Assignment, contractKept
		switch same := a.JobID == b.JobID; {
		case o == r, same && a.Spec.Nodes != nil && a.Attempt == b.Attempt: // members of one attempt run together
			continue
		case !same && (key == "" || key != b.Spec.ConcurrencyKey), o.Over(), o.Suspended():
			continue
		case !same || !stops:
			invariant = keyExclusive
		case a.Spec.Nodes != nil:
			invariant = membersAlone
		}
		k.fail(invariant, "%s runs %s of %s while %s of %s still runs on %s", r.Worker, a.AssignmentID, a.JobID, b.AssignmentID, b.JobID, o.Worker)
	}
}

// Executing reports whether an assignment has a run that is not over.
func (k *Checker) Executing(id entropy.AssignmentID) bool {
	return slices.ContainsFunc(k.runs, func(r *Run) bool { return r.Assignment.AssignmentID == id && !r.Over() })
}

// Spooled notes the result that a run put into its worker's spool.
func (k *Checker) Spooled(c *jobs.Completion) {
	k.executed[completionKey{c.SpoolID, c.CompletionSeq}] = c.AssignmentID
}

// Reported checks that a worker reports a result only after it is on disk.
func (k *Checker) Reported(c *jobs.Completion, durable bool) {
	if !durable {
		k.fail(spoolFirst, "the result of %s was reported before it was on disk", c.AssignmentID)
	}
}

// Forgotten checks that a worker deletes a result only after the journal has a verdict on it.
func (k *Checker) Forgotten(c *jobs.Completion) {
	if m := k.Assignment(c.JobID, c.AssignmentID); m == nil || !m.Decided {
		k.fail(spoolKept, "the spool entry of %s was deleted and nothing in the journal decides it", c.AssignmentID)
	}
}
