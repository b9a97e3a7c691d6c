package harness

import (
	"context"
	"maps"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// disk holds the control plane's state that survives a crash, and the disk's current faults.
type disk struct {
	*memjournal.Store
	full    bool    // the disk is full
	ioError ioError // fault to inject into the next commit
}

// journal is the journal that a System uses during one run of the control plane. Its single writer batches pending
// appends, and a crash loses those that are not durable.
type journal struct {
	memjournal.Reader
	w     *world
	plane *plane
	disk  *disk
	taps  []func([]core.Change)

	pending  []*appending
	writing  []*appending
	flushing bool
	readOnly bool
	failed   error // if set, all further appends fail
	fatal    chan struct{}
}

var _ actors.Journal = (*journal)(nil)

// appending is an append in progress.
type appending struct {
	changes  []core.Change
	liveness *actors.Liveness // set instead of changes for a liveness save
	then     func(error)
	stored   bool
	pos      entropy.Position
	err      error
}

func newJournal(w *world, p *plane) *journal {
	j := &journal{w: w, plane: p, disk: w.disk, fatal: make(chan struct{})}
	j.Reader = memjournal.NewReader(w.disk.Store, j.reading)
	return j
}

// Append waits until the batch that its changes went into is durable.
func (j *journal) Append(_ context.Context, changes ...core.Change) (entropy.Position, error) {
	wait, done := j.w.con.enter(j.plane), make(chan struct{})
	a := &appending{changes: changes, then: func(error) { close(done) }}
	if err := j.begin(a); err != nil || j.w.mutant == ReplyBeforeCommit {
		return entropy.Position{Epoch: 1}, err
	}
	<-done
	if !wait() {
		return entropy.Position{}, gone()
	}
	return a.pos, a.err
}

func (j *journal) AppendThen(change core.Change, then func(error)) {
	a := &appending{changes: []core.Change{change}, then: then}
	if err := j.begin(a); err != nil || j.w.mutant == ReplyBeforeCommit {
		a.then = func(error) {}
		then(err)
	}
}

// begin puts an append into the next batch.
func (j *journal) begin(a *appending) error {
	w := j.w
	if !w.con.alive(j.plane) {
		return gone()
	}
	if j.failed != nil {
		return j.failed
	}
	// Panic only for existing jobs, because a new job may be appended from outside any actor.
	if kind, _ := entropy.SplitEntity(a.changes[0].Entity); kind == entropy.KindJob && a.changes[0].Expected > 0 && w.chaos && w.chance(w.shape.panics) {
		w.tally[ActorCrashed]++
		panic("a fault of the harness: the actor crashes before its append")
	}
	j.pending = append(j.pending, a)
	j.flush()
	return nil
}

// gone returns the error for calls from a killed control plane, whose results are discarded.
func gone() error { return entropy.Errorf(entropy.CodeUnknown, "the control plane has crashed") }

// flush schedules a write, which takes all appends that are pending when it starts as one batch.
func (j *journal) flush() {
	w := j.w
	if j.flushing || len(j.pending) == 0 {
		return
	}
	j.flushing = true
	w.after(j.plane, w.between(0, w.shape.fsync/4), func() {
		j.writing, j.pending = j.pending, nil
		took := w.between(50*time.Microsecond, w.shape.fsync)
		if w.chaos && w.chance(w.shape.slowSync) {
			took += w.between(0, 2*time.Second)
			w.tally[SlowCommit]++
		}
		w.after(j.plane, took, j.finish)
	})
}

// finish completes the current batch, successfully or not.
func (j *journal) finish() {
	batch := j.writing
	j.writing = nil
	switch ioError := j.w.takeIOError(); {
	case j.failed != nil:
		release(batch, j.failed)
	case ioError != noError:
		j.breakDown(batch, ioError)
	case j.disk.full:
		j.w.tally[tally.DiskFull]++
		j.w.note("journal: no room for %d appends", len(batch))
		j.readOnly = true
		release(batch, entropy.Errorf(entropy.CodeDiskFull, "the disk is full; nothing was recorded"))
	default:
		j.readOnly = false
		j.commit(batch)
		j.inform(batch)
		release(batch, nil)
	}
	j.flushing = false
	j.flush()
}

// breakDown makes the journal fail permanently. Callers cannot tell whether the batch is durable.
func (j *journal) breakDown(batch []*appending, how ioError) {
	w := j.w
	w.tally[tally.CommitUnknown]++
	w.note("journal: an I/O error, durable: %t", how == afterWrite)
	if how == afterWrite {
		j.commit(batch)
	}
	j.failed = entropy.Errorf(entropy.CodeUnavailable, "the journal has failed")
	close(j.fatal)
	release(batch, entropy.Errorf(entropy.CodeUnknown, "the commit failed; it may or may not have happened"))
	ctl := w.ctl
	w.after(nil, w.between(0, 100*time.Millisecond), func() { // the process exits
		if w.ctl == ctl {
			w.crashControl(w.between(100*time.Millisecond, 2*time.Second))
		}
	})
}

// commit makes a batch durable. An append that conflicts with the journal is rejected without affecting the others.
func (j *journal) commit(batch []*appending) {
	w := j.w
	appends := 0
	for _, a := range batch {
		if a.liveness != nil {
			if w.mutant == LivenessStale {
				maps.Copy(a.liveness.Heard, j.disk.Liveness().Heard)
			}
			j.disk.SetLiveness(*a.liveness)
			continue
		}
		if appends++; appends == 2 {
			w.tally[GroupCommit]++
		}
		for i := range a.changes {
			if a.err = j.disk.Check(&a.changes[i]); a.err != nil {
				break
			}
		}
		if a.err != nil {
			w.tally[CommitConflict]++
			w.note("journal: refused %s: %v", a.changes[0].Entity, a.err)
			continue
		}
		a.stored = true
		for i := range a.changes {
			events, err := j.disk.Commit(a.changes[i])
			if err != nil {
				w.fail("INV-2", "%v", err)
			}
			for _, e := range events {
				w.check.Event(e)
			}
			if record, spec, ok := j.disk.Record(a.changes[i].Entity); ok {
				w.check.Record(a.changes[i].Entity, record, spec)
			}
		}
		a.pos = j.Position()
	}
}

// inform passes the committed changes, in order, to the callbacks that were registered with Tap.
func (j *journal) inform(batch []*appending) {
	var changes []core.Change
	for _, a := range batch {
		if a.stored {
			changes = append(changes, a.changes...)
		}
	}
	if len(changes) == 0 {
		return
	}
	for _, f := range j.taps {
		f(changes)
	}
}

// release unblocks the callers of a batch. Those without an error of their own get err.
func release(batch []*appending, err error) {
	for _, a := range batch {
		if a.err == nil {
			a.err = err
		}
		a.then(a.err)
	}
}

// crash drops the pending appends. The batch being written becomes durable or not at random, and its callers are not
// told which. The plane has already been killed.
func (j *journal) crash() {
	w := j.w
	switch {
	case len(j.writing) > 0 && j.failed == nil && !j.disk.full && w.chance(.5):
		j.commit(j.writing)
		w.tally[tally.CrashBeforeReply]++
	case len(j.writing)+len(j.pending) > 0:
		w.tally[tally.CrashBeforeCommit]++
	}
	if w.mutant == TornRecovery {
		j.disk.Tear()
	}
	release(j.writing, gone())
	release(j.pending, gone())
	j.writing, j.pending = nil, nil
}

// reading sometimes yields to other goroutines before a read. It fails if the control plane has been killed.
func (j *journal) reading() error {
	if !j.w.con.alive(j.plane) || j.w.chance(j.w.shape.read) && !j.w.con.enter(j.plane)() {
		return gone()
	}
	return nil
}

func (j *journal) Position() entropy.Position {
	if !j.w.con.alive(j.plane) {
		return entropy.Position{Epoch: 1}
	}
	return j.Reader.Position()
}

// Tap and the methods below implement actors.Journal.
func (j *journal) Tap(f func([]core.Change)) { j.taps = append(j.taps, f) }

// UnmadeArrays returns nil, because the simulated arrays are small enough to be created in full at submission.
func (j *journal) UnmadeArrays(context.Context) ([]*jobs.Array, error) { return nil, nil }

func (j *journal) LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error) {
	if j.w.mutant == ClaimForgotten {
		return 0, 0, nil, j.reading()
	}
	return j.Reader.LastClaim(ctx, w)
}

// SaveLiveness writes l as part of the next batch.
func (j *journal) SaveLiveness(_ context.Context, l actors.Liveness) error {
	wait := j.w.con.enter(j.plane)
	if !j.w.con.alive(j.plane) {
		return gone()
	}
	if j.failed != nil {
		return j.failed
	}
	l.Heard = maps.Clone(l.Heard)
	done := make(chan struct{})
	a := &appending{liveness: &l, then: func(error) { close(done) }}
	j.pending = append(j.pending, a)
	j.flush()
	<-done
	if !wait() {
		return gone()
	}
	return a.err
}

func (j *journal) ClusterID() string      { return "harness" }
func (j *journal) ReadOnly() bool         { return j.w.con.alive(j.plane) && j.readOnly && j.disk.full }
func (j *journal) Fatal() <-chan struct{} { return j.fatal }
