package invariant

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Job is the checker's model of a job. Callers may read it, but not modify it.
type Job struct {
	ID          entropy.JobID
	Index       int // position in [Checker.Jobs], for callers that keep data per job
	Version     uint64
	Submitted   bool
	Spec        entropy.JobSpec
	Fold        *entropy.Job  // the journal's events, replayed by the real Apply
	Assignments []*Assignment // oldest first, including those given back unstarted
	Live        *Assignment   // the one that holds the lease, or nil
	CancelAsked bool
	Held        bool
	Ended       string // the type of the terminal event, or ""

	lastAcked *Assignment
	acks      int
	returns   int // number of assignments given back unstarted, which are not attempts
}

// Assignment is the checker's model of an assignment. An attempt of a multi-node job
// is the assignment of its first member, which lists the others.
type Assignment struct {
	ID      entropy.AssignmentID
	Worker  entropy.WorkerID
	Acked   bool // in a multi-node attempt, set only on the first member
	Decided bool // the journal has a verdict on its completion
	Ended   bool // the journal has the end of this member
	Vacated bool // its worker has reused its capacity for a prefetched job
	Granted bool // it may start without an ACK

	reattached bool
	withdrawn  bool   // a cancel or hold of the job was confirmed while this assignment held the lease
	counted    string // the retry budget that it was counted against
	starts     int
	resources  entropy.Resources
	gpus       []jobs.GPUShare

	others   []*Assignment // the other members; set only on the first
	first    *Assignment   // the first member; set only on the others
	accepted bool          // the member's ACK has arrived
	lost     bool          // the member ended without a report from its worker
}

// Worker is the checker's model of a worker.
type Worker struct {
	Incarnation uint64
	Fold        *jobs.Worker // the journal's events, replayed by the real Apply

	version   uint64
	idleSince time.Time // since when it has had a free slot beside a pending job; see Checker.Busy
	granted   bool      // it has received a job that may start without an ACK
}

// Job returns the model of a job, and adds an empty one if the ID is new.
func (k *Checker) Job(id entropy.JobID) *Job {
	j := k.jobs[id]
	if j == nil {
		j = &Job{ID: id, Index: len(k.order), Fold: &entropy.Job{ID: id}}
		k.jobs[id] = j
		k.order = append(k.order, j)
		k.open++
	}
	return j
}

// Jobs returns the models of all jobs, oldest first.
func (k *Checker) Jobs() []*Job { return k.order }

// Open returns how many of [Checker.Jobs] have not ended.
func (k *Checker) Open() int { return k.open }

// Worker returns the model of a worker, and adds an empty one if the ID is new.
func (k *Checker) Worker(id entropy.WorkerID) *Worker {
	m := k.workers[id]
	if m == nil {
		m = &Worker{Fold: &jobs.Worker{ID: id}}
		k.workers[id] = m
	}
	return m
}

// Document returns the replayed state of a document, or nil.
func (k *Checker) Document(entity string) core.Document { return k.docs[entity] }

// Assignment returns the model of an assignment, or nil if the journal has none.
func (k *Checker) Assignment(job entropy.JobID, id entropy.AssignmentID) *Assignment {
	return k.Job(job).assignment(id)
}

func (j *Job) assignment(id entropy.AssignmentID) *Assignment {
	for _, m := range slices.Backward(j.Assignments) {
		if m.ID == id {
			return m
		}
		for _, o := range m.others {
			if o.ID == id {
				return o
			}
		}
	}
	return nil
}

// Lead returns the first member of the assignment's attempt.
func (m *Assignment) Lead() *Assignment {
	if m.first != nil {
		return m.first
	}
	return m
}

// Crew returns all members of the attempt that m leads: only m for a single-node job.
func (m *Assignment) Crew() []*Assignment { return append([]*Assignment{m}, m.others...) }
