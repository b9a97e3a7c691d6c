package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// disk holds the control plane state that survives a crash, and the injected disk faults.
type disk struct {
	seq    uint64           // sequence number of the newest event
	heads  map[string]*head // by entity id
	order  []string         // entity ids, oldest first
	claims map[entropy.WorkerID]claimSet
	lastTS time.Time

	operations map[string]bool // completed operations

	listening time.Duration // the value of control.listening() at the last save
	heard     map[entropy.WorkerID]time.Duration

	failNext    bool // the next commit fails
	failWritten bool // the failing commit is written anyway
	fullUntil   time.Duration
	slowUntil   time.Duration
}

// head is an entity's current state, which is written together with its events. If shape.bytes is set, recovery decodes
// the record field; otherwise it clones the job or worker field.
type head struct {
	version uint64
	job     *entropy.Job
	worker  *jobs.Worker
	record  []byte
	spec    []byte // set for jobs only
}

// claimSet identifies a worker's newest claim that received assignments, and lists them.
type claimSet struct {
	incarnation, seq uint64
	items            []entropy.Held
}

func newDisk() disk {
	return disk{heads: make(map[string]*head), claims: make(map[entropy.WorkerID]claimSet), heard: make(map[entropy.WorkerID]time.Duration),
		operations: make(map[string]bool)}
}

// journal is the control plane's single writer. Appended changes are pending until a flush makes them durable, and a
// crash loses the pending ones.
type journal struct {
	c       *control
	pending []*change
	writing []*change
	written bool // the batch being written has reached the disk
}

// change is one entity's part of an append.
type change struct {
	entity    string
	principal string // who asked for it
	jobEvents []jobs.JobEvent
	job       *entropy.Job // the state after the events; either job or worker is set
	wkEvents  []jobs.WorkerEvent
	worker    *jobs.Worker
	done      func()      // run after the commit, in the order of appends
	failed    func(error) // run when nothing was recorded
}

func (j *journal) append(ch *change) {
	j.pending = append(j.pending, ch)
	j.flush()
}

// flush writes all that is pending as one batch, unless a flush is under way.
func (j *journal) flush() {
	if len(j.writing) > 0 || len(j.pending) == 0 {
		return
	}
	w := j.c.w
	j.writing, j.pending, j.written = j.pending, nil, false
	took := w.between(100*time.Microsecond, w.shape.fsync)
	if w.chaos && w.chance(w.shape.slowSync) || w.now < w.disk.slowUntil {
		took += w.between(0, time.Second)
	}
	w.after(took, j.commit)
}

// commit ends a flush. The batch becomes durable, is rolled back, or has an unknown outcome.
func (j *journal) commit() {
	w := j.c.w
	switch {
	case j.c.dead:
		return
	case w.now < w.disk.fullUntil: // a confirmed rollback
		w.tally[DiskFull]++
		j.c.guard(j.rollback)()
		return
	case w.disk.failNext:
		j.fail()
		return
	}
	j.write(j.writing)
	j.c.guard(j.settle)()
}

// settle runs the done callbacks of a durable batch, in append order.
func (j *journal) settle() {
	batch := j.writing
	j.writing = nil
	for _, ch := range batch {
		ch.done()
		if j.c.dead {
			return
		}
	}
	j.flush()
}

// rollback fails every change in the batch with a disk-full error (H-3).
func (j *journal) rollback() {
	batch := j.writing
	j.writing = nil
	full := entropy.Errorf(entropy.CodeDiskFull, "the control plane's disk is full")
	for _, ch := range batch {
		ch.failed(full)
	}
	j.flush()
}

// fail simulates a commit with an unknown outcome (H-3): no callback runs, and the process exits.
func (j *journal) fail() {
	w := j.c.w
	w.disk.failNext = false
	w.tally[CommitUnknown]++
	w.happens('u', "commit fails")
	if w.disk.failWritten {
		j.write(j.writing)
		w.tally[CommitUnknownWritten]++
	}
	if w.mutant(RetryUnknown) {
		j.write(j.writing)
		j.c.guard(j.settle)()
		return
	}
	if !j.written {
		j.writing = nil
	}
	j.c.guard(func() { w.crashControl(w.between(100*time.Millisecond, 2*time.Second)) })()
}

// write makes a batch durable.
func (j *journal) write(batch []*change) {
	w := j.c.w
	j.written = true
	for _, ch := range batch {
		h := w.disk.heads[ch.entity]
		if h == nil {
			h = &head{}
			w.disk.heads[ch.entity] = h
			w.disk.order = append(w.disk.order, ch.entity)
		}
		last := len(ch.jobEvents) + len(ch.wkEvents) - 1
		for i := range ch.jobEvents {
			e := ch.jobEvents[i]
			at := j.place(ch, h, e.TS)
			e = throughBytes(w, at, e, (*jobs.JobEvent).Envelope, jobs.DecodeJobEvent)
			j.rememberClaim(ch, &e)
			w.disk.remember(e.Attrs.Operation)
			w.check.JobEvent(at, &e)
		}
		for i := range ch.wkEvents {
			e := ch.wkEvents[i]
			at := j.place(ch, h, e.TS)
			e = throughBytes(w, at, e, (*jobs.WorkerEvent).Envelope, jobs.DecodeWorkerEvent)
			w.disk.remember(e.Attrs.Operation)
			w.check.WorkerEvent(at, &e)
		}
		if last >= 0 {
			j.project(h, ch)
			w.check.projected(ch.entity, h)
		}
	}
}

// remember records an event's operation ID, in the same commit as the event.
func (d *disk) remember(operation string) {
	if operation != "" {
		d.operations[operation] = true
	}
}

// place numbers the next event of a change.
func (j *journal) place(ch *change, h *head, ts time.Time) invariant.Place {
	d := &j.c.w.disk
	d.seq++
	h.version++
	if ts.After(d.lastTS) {
		d.lastTS = ts
	}
	j.c.w.happens('j', ch.entity)
	return invariant.Place{Seq: d.seq, Version: h.version, Entity: ch.entity, Principal: ch.principal}
}

// throughBytes round-trips an event through the journal's encoding if shape.bytes is set.
func throughBytes[E any](w *world, at invariant.Place, e E, envelope func(*E) (entropy.Event, error), decode func(entropy.Event) (E, error)) E {
	if !w.shape.bytes {
		return e
	}
	written := e // only this copy escapes to the heap
	env := must(envelope(&written))
	env.Seq, env.EntityID, env.Version, env.ID = at.Seq, at.Entity, at.Version, fmt.Sprint("e", at.Seq) // replace the random ID
	b := must(json.Marshal(env))
	w.trace.mixString(string(b))
	var back entropy.Event
	err := json.Unmarshal(b, &back)
	if err == nil {
		e, err = decode(back)
	}
	if err != nil || back.Seq != at.Seq || back.Version != at.Version || back.EntityID != at.Entity {
		w.fail(Contiguity, "event %d does not read back: %s: %v", at.Seq, b, err)
	}
	return e
}

func (j *journal) project(h *head, ch *change) {
	before := *h
	h.job, h.worker = ch.job, ch.worker
	if j.c.w.mutant(ProjectionLags) && before.job != nil && ch.job.State == entropy.Retrying {
		h.job = before.job
	}
	if !j.c.w.shape.bytes {
		return
	}
	if h.worker != nil {
		h.record = must(h.worker.EncodeRecord())
		return
	}
	h.record = must(h.job.EncodeRecord())
	if h.spec == nil {
		h.spec = must(h.job.EncodeSpec())
	}
}

func (j *journal) rememberClaim(ch *change, e *jobs.JobEvent) {
	if e.Type != entropy.JobAssigned {
		return
	}
	a := &e.Attrs
	members := a.Members
	if len(members) == 0 {
		members = []jobs.JobMember{{AssignmentID: a.AssignmentID, WorkerID: a.WorkerID, Incarnation: a.Incarnation, ClaimSeq: a.ClaimSeq}}
	}
	for i := range members {
		m := &members[i]
		set := j.c.w.disk.claims[m.WorkerID]
		if set.incarnation != m.Incarnation || set.seq != m.ClaimSeq {
			set = claimSet{incarnation: m.Incarnation, seq: m.ClaimSeq}
		}
		set.items = append(slices.Clone(set.items), entropy.Held{JobID: ch.job.ID, AssignmentID: m.AssignmentID})
		j.c.w.disk.claims[m.WorkerID] = set
	}
}

// crash discards the pending changes. A batch that was being written may or may not reach the disk; no callback runs.
func (j *journal) crash() {
	w := j.c.w
	switch {
	case len(j.writing) > 0 && j.written:
		w.tally[CrashBeforeReply]++
	case len(j.writing) > 0 && w.now >= w.disk.fullUntil && w.chance(.5):
		j.write(j.writing)
		w.tally[CrashBeforeReply]++
	case len(j.writing)+len(j.pending) > 0:
		w.tally[CrashBeforeCommit]++
	}
}

// tear drops the newest event of the journal and the newest entity.
func (d *disk) tear() {
	if len(d.order) == 0 {
		return
	}
	d.seq--
	last := d.order[len(d.order)-1]
	delete(d.heads, last)
	d.order = d.order[:len(d.order)-1]
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
