package invariant

import (
	"bytes"
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Config connects a checker to one simulation run, also called a history. All fields are required.
type Config struct {
	// Fail records a violation. Only the first one of a history counts.
	Fail func(invariant, format string, args ...any)
	// Failed reports whether the history has a violation.
	Failed func() bool
	// Reached records that the run reached one of the rare states listed in package tally.
	Reached func(state string)

	// BeforeJobEvent is called with each event of a job, before the model changes.
	// It gets a copy, because a pointer would move every event to the heap.
	BeforeJobEvent func(at Place, j *Job, e jobs.JobEvent)
	// AfterOtherEvent is called with each event of a worker or a document, after it is replayed.
	AfterOtherEvent func(at Place, eventType string)

	// Labels returns the labels that a worker really has, and false if it does not exist.
	Labels func(entropy.WorkerID) (map[string]string, bool)
	// RetryLimit returns how many jobs may be retried at once now; 0 means any number.
	RetryLimit func() int
}

// Checker checks one history. It is not safe for concurrent use.
type Checker struct {
	conf    Config
	seq     uint64
	jobs    map[entropy.JobID]*Job
	order   []*Job
	open    int
	trees   bool // some actor job has been assigned, so slots may be lent to descendants
	workers map[entropy.WorkerID]*Worker
	docs    map[string]core.Document

	done     map[string]bool // IDs of the operations that were applied
	answers  map[claimKey][]entropy.AssignmentID
	verdicts map[entropy.AssignmentID]jobs.Verdict
	runs     []*Run // runs that may still be executing
	executed map[completionKey]entropy.AssignmentID
}

// New returns the checker of a history that has no events yet.
func New(conf Config) *Checker {
	return &Checker{conf: conf, jobs: map[entropy.JobID]*Job{}, workers: map[entropy.WorkerID]*Worker{}, docs: map[string]core.Document{},
		done: map[string]bool{}, answers: map[claimKey][]entropy.AssignmentID{}, verdicts: map[entropy.AssignmentID]jobs.Verdict{},
		executed: map[completionKey]entropy.AssignmentID{}}
}

func (k *Checker) fail(invariant, format string, args ...any) {
	k.conf.Fail(invariant, format, args...)
}

// Place is an event's position in the journal and the principal that caused it.
type Place struct {
	Seq, Version uint64
	Entity       string
	Principal    string // ByControl, ByClient or a worker's ID; if "", who caused the event is not checked
}

// The principals other than workers.
const (
	ByControl = "control" // the control plane's own timers and scans
	ByClient  = "admin:sim"
)

// Event checks a durable event of any entity. The event does not identify the principal that caused it; a
// caller that knows the principal should use [Checker.JobEvent].
func (k *Checker) Event(e entropy.Event) {
	at := Place{Seq: e.Seq, Version: e.Version, Entity: e.EntityID}
	switch kind, _ := entropy.SplitEntity(e.EntityID); kind {
	case entropy.KindJob:
		if d, err := jobs.DecodeJobEvent(e); k.decoded(at, err) {
			k.JobEvent(at, &d)
		}
	case core.KindWorker:
		if d, err := jobs.DecodeWorkerEvent(e); k.decoded(at, err) {
			k.WorkerEvent(at, &d)
		}
	default:
		k.documentEvent(at, e)
	}
}

func (k *Checker) decoded(at Place, err error) bool {
	if err != nil {
		k.fail(contiguity, "%s version %d does not read back: %v", at.Entity, at.Version, err)
	}
	return err == nil
}

// next checks that an event leaves no gap in the journal or in its entity's versions.
func (k *Checker) next(at Place, version uint64) {
	k.seq++
	if at.Seq != k.seq {
		k.fail(contiguity, "event %d follows event %d", at.Seq, k.seq-1)
	}
	if at.Version != version {
		k.fail(contiguity, "%s has version %d after %d", at.Entity, at.Version, version-1)
	}
}

func (k *Checker) replayed(at Place, err error) bool {
	if err != nil {
		k.fail(determinism, "replay of %s version %d: %v", at.Entity, at.Version, err)
	}
	return err == nil
}

// JobEvent checks a durable event of a job.
func (k *Checker) JobEvent(at Place, e *jobs.JobEvent) {
	_, id := entropy.SplitEntity(at.Entity)
	j := k.Job(entropy.JobID(id))
	j.Version++
	k.next(at, j.Version)
	follows := e.Type == jobs.JobCheckpointed || e.Type == jobs.JobCheckpointRefused // a canceled job's checkpoint may follow its end
	if j.Ended != "" && e.Type != entropy.JobEvidence && !follows {
		k.fail(oneTerminal, "%s: %s after %s", j.ID, e.Type, j.Ended)
	}
	if e.Type != entropy.JobSubmitted && !j.Submitted {
		k.fail(contiguity, "%s: %s before it was submitted", j.ID, e.Type)
		return
	}
	k.conf.BeforeJobEvent(at, j, *e)
	if at.Principal != "" {
		k.authorized(j, at.Principal, e)
	}
	k.once(j, e)
	k.follow(j, e)
	before := j.Fold.State
	if k.conf.Failed() || !k.replayed(at, j.Fold.Apply(*e)) {
		return
	}
	k.budgets(j, e)
	if e.Type == jobs.JobRequeued || before == entropy.Retrying && j.Fold.State == entropy.Pending {
		k.retries(j)
	}
}

// WorkerEvent checks a durable event of a worker.
func (k *Checker) WorkerEvent(at Place, e *jobs.WorkerEvent) {
	_, id := entropy.SplitEntity(at.Entity)
	m := k.Worker(entropy.WorkerID(id))
	m.version++
	k.next(at, m.version)
	if !k.replayed(at, m.Fold.Apply(*e)) {
		return
	}
	k.conf.AfterOtherEvent(at, e.Type)
	if e.Type == jobs.WorkerRegistered {
		if e.Attrs.Incarnation <= m.Incarnation {
			k.fail(incarnationRises, "%s: incarnation %d after %d", at.Entity, e.Attrs.Incarnation, m.Incarnation)
		}
		m.Incarnation = e.Attrs.Incarnation
	}
}

func (k *Checker) documentEvent(at Place, e entropy.Event) {
	d := k.docs[at.Entity]
	if d == nil {
		if d = service.NewDocument(at.Entity); d == nil {
			k.fail(contiguity, "event %d is of the unknown entity %s", at.Seq, at.Entity)
			return
		}
		k.docs[at.Entity] = d
	}
	_, version := d.Entity()
	k.next(at, version+1)
	if k.replayed(at, d.Apply(e)) {
		k.conf.AfterOtherEvent(at, e.Type)
	}
}

// Record checks that the stored form of an entity equals the replay of its events,
// byte for byte. Only jobs have a spec.
func (k *Checker) Record(entity string, record, spec []byte) {
	if k.conf.Failed() {
		return
	}
	var want, wantSpec []byte
	switch kind, id := entropy.SplitEntity(entity); kind {
	case entropy.KindJob:
		fold := k.Job(entropy.JobID(id)).Fold
		want, wantSpec = must(fold.EncodeRecord()), must(fold.EncodeSpec())
	case core.KindWorker:
		want = must(k.Worker(entropy.WorkerID(id)).Fold.EncodeRecord())
	default:
		want = must(json.Marshal(k.docs[entity]))
	}
	if !bytes.Equal(record, want) || !bytes.Equal(spec, wantSpec) {
		k.fail(determinism, "%s: live %s %s replays as %s %s", entity, record, spec, want, wantSpec)
	}
}

// Final checks the journal at the end of a simulation run. It must hold all events and all jobs. Each job's stored
// record must equal the replay of its events, and be unchanged by decoding and encoding. The stored function returns an
// entity's record and whether the entity exists. The record is nil if the journal does not encode states.
func (k *Checker) Final(events uint64, stored func(entity string) (record, spec []byte, ok bool)) {
	if events != k.seq {
		k.fail(contiguity, "the journal has %d events, %d were written", events, k.seq)
	}
	for _, j := range k.order {
		if !j.Submitted {
			continue
		}
		switch record, spec, ok := stored(core.Entity(entropy.KindJob, string(j.ID))); {
		case !ok:
			k.fail(durability, "%s is gone", j.ID)
		case record != nil:
			if want := must(j.Fold.EncodeRecord()); !bytes.Equal(want, record) {
				k.fail(determinism, "%s: the record %s replays as %s", j.ID, record, want)
			}
			if again := must(must(jobs.DecodeJob(record, spec)).EncodeRecord()); !bytes.Equal(again, record) {
				k.fail(determinism, "%s: the record %s reads back as %s", j.ID, record, again)
			}
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// InTree reports whether a job is an actor or descends from one. Such jobs lend and borrow slots, so a worker does not
// count them against its own slot limit.
func (j *Job) InTree() bool { return j.Spec.Actor || j.Depth() > 0 }

// Depth returns the number of the job's ancestors.
func (j *Job) Depth() int { return len(j.Fold.Ancestors()) }

// fits checks that a worker is not overcommitted after an assignment. An actor job may lend its slot to a job deeper in
// a job tree, so the total may exceed the capacity. Two groups must still fit: the jobs of any one depth, and all jobs
// that are not actors.
func (k *Checker) fits(j *Job, of *Assignment) {
	k.fitsAmong(of, func(o *Job) bool { return o.Depth() == j.Depth() })
	if k.trees = k.trees || j.Spec.Actor; k.trees && !j.Spec.Actor {
		k.fitsAmong(of, func(o *Job) bool { return !o.Spec.Actor })
	}
}
