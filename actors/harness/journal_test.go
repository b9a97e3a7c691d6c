package harness

import (
	"context"
	"maps"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// disk is what a control plane finds again after a crash, and how well it works.
type disk struct {
	*memjournal.Store
	full    bool    // no room now
	ioError ioError // of the next commit
}

// journal is one life of the journal: its one writer gathers what is pending into
// a batch, and a crash loses what is not durable. It is what a System is given.
type journal struct {
	memjournal.Reader
	w     *world
	plane *plane
	disk  *disk
	taps  []func([]entropy.Change)

	pending  []*appending
	writing  []*appending
	flushing bool
	readOnly bool
	failed   error // why nothing is taken any more
	fatal    chan struct{}
}

var _ actors.Journal = (*journal)(nil)

// appending is one append on its way.
type appending struct {
	changes  []entropy.Change
	liveness *actors.Liveness // instead of changes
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
func (j *journal) Append(_ context.Context, changes ...entropy.Change) (entropy.Position, error) {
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

func (j *journal) AppendThen(change entropy.Change, then func(error)) {
	a := &appending{changes: []entropy.Change{change}, then: then}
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
	// What is new may come from outside of any actor.
	if kind, _ := entropy.SplitEntity(a.changes[0].Entity); kind == entropy.KindJob && a.changes[0].Expected > 0 && w.chaos && w.chance(w.shape.panics) {
		w.tally[ActorCrashed]++
		panic("a fault of the harness: the actor crashes before its append")
	}
	j.pending = append(j.pending, a)
	j.flush()
	return nil
}

// gone is what the goroutines of a dead control plane are told; nobody hears them.
func gone() error { return entropy.Errorf(entropy.CodeUnknown, "the control plane has crashed") }

// flush writes what is pending by the time the writer comes to it, as one batch.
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

// finish ends the batch being written, one way or another.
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

// breakDown ends the journal: whether the batch is durable nobody can know.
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

// commit makes a batch durable. A member that contradicts what is recorded is
// refused alone.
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

// inform calls the taps with what was committed, in order.
func (j *journal) inform(batch []*appending) {
	var changes []entropy.Change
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

// release lets the callers of a batch go. Those without an error of their own get err.
func release(batch []*appending, err error) {
	for _, a := range batch {
		if a.err == nil {
			a.err = err
		}
		a.then(a.err)
	}
}

// crash loses what is pending. The batch being written is durable or not, as
// chance will have it; nobody is told either way. The plane is dead by now.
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

// reading lets others run before a read, sometimes. It fails if there is nobody
// left to read for.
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

// Tap and the methods below are what actors.Journal says of them.
func (j *journal) Tap(f func([]entropy.Change)) { j.taps = append(j.taps, f) }

// UnmadeArrays finds none: the arrays of a history are small.
func (j *journal) UnmadeArrays(context.Context) ([]*entropy.Array, error) { return nil, nil }

func (j *journal) LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error) {
	if j.w.mutant == ClaimForgotten {
		return 0, 0, nil, j.reading()
	}
	return j.Reader.LastClaim(ctx, w)
}

// SaveLiveness goes with the next batch.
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
