package journal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// Journal is an open journal. Its methods are safe for concurrent use, except for Tap, which must be called before
// the first Append. Only one process at a time may open a file as a Journal; see [persistence.OpenDir].
type Journal struct {
	*Reader

	cfg   Config
	queue *queue
	w     *writer // used only by the committer

	checkpoints *checkpointer
	taps        []func([]core.Change)
	changes     []core.Change // a buffer that notifyTaps reuses

	seq      atomic.Uint64 // the seq of the last durable event
	readOnly atomic.Bool
	stats    counters
	buffers  sync.Pool // scratch buffers for request.prepare

	chores     chan *chore
	barrierErr error // the error from Config.Barrier; used only by the committer

	fatal chan struct{} // closed when the journal can no longer be trusted
	mu    sync.Mutex
	err   error // the error that closed the channel fatal

	closing sync.Once
	quit    chan struct{} // Close was called
	stopped chan struct{} // the committer has ended
	closed  error         // the result of Close; valid once stopped is closed
}

// Seq returns the position of the last durable event, 0 in an empty journal.
func (j *Journal) Seq() uint64 { return j.seq.Load() }

// ReadOnly reports whether the disk is full. In that state reads work and appends get CodeDiskFull. The journal
// recovers automatically once there is space.
func (j *Journal) ReadOnly() bool { return j.readOnly.Load() }

// Fatal returns a channel that is closed when a commit fails with an unknown outcome. Nothing is acknowledged after
// that; the process should exit and reopen the journal.
func (j *Journal) Fatal() <-chan struct{} { return j.fatal }

// Err returns the error that closed the Fatal channel, or nil if it is still open.
func (j *Journal) Err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.err
}

// Tap registers f, which the committer calls with every committed batch, in commit order, after COMMIT and before
// the batch's appends return. Each change's Events have Seq, Version and EntityID filled in. f must not modify or
// retain the slices, and must not block, because all appends wait for it. Call Tap before the first Append.
func (j *Journal) Tap(f func(batch []core.Change)) { j.taps = append(j.taps, f) }

// Append commits the changes atomically and returns the position of the last event. On success, the events are
// durable and the taps have seen them. The journal reads the changes' states until then, and the caller must never
// modify them. Append fills in EntityID, Version and Seq in the caller's Events.
//
// It returns an [entropy.Error]:
//
//   - CodeConflict: a version, lease or operation conflicts with the stored state.
//   - CodeOverloaded: QueueLimit appends are already queued.
//   - CodeDiskFull: the disk is full; see ReadOnly.
//   - CodeUnavailable: the journal is closed or has failed, or ctx ended while the append was still queued.
//   - CodeUnknown: the commit failed, or ctx ended during it. The changes may or may not have been stored.
//   - CodeInternal: the changes are inconsistent.
//
// Any code other than CodeUnknown means that nothing was stored.
func (j *Journal) Append(ctx context.Context, changes ...core.Change) (entropy.Position, error) {
	if len(changes) == 0 {
		return entropy.Position{Epoch: j.epoch, Seq: j.Seq()}, nil
	}
	r := &request{entries: make([]entry, len(changes))}
	for i, c := range changes {
		c.Events = slices.Clone(c.Events)
		r.entries[i].change = c
	}
	if err := r.prepare(&j.buffers); err != nil {
		return entropy.Position{}, err
	}
	if err := j.submit(ctx, r); err != nil {
		return entropy.Position{}, err
	}
	seq := r.first
	for i := range changes {
		for k := range changes[i].Events {
			e := &changes[i].Events[k]
			e.EntityID, e.Version, e.Seq = changes[i].Entity, changes[i].Expected+uint64(k)+1, seq
			seq++
		}
	}
	return entropy.Position{Epoch: j.epoch, Seq: seq - 1}, nil
}

// AppendThen is an asynchronous Append of one change. The journal takes ownership of the change and its events. It
// invokes the callback exactly once with the error that Append would return, possibly before AppendThen returns. The
// callback must not block, because all appends wait for it.
func (j *Journal) AppendThen(change core.Change, then func(error)) {
	r := &request{entries: []entry{{change: change}}, then: then}
	err := r.prepare(&j.buffers)
	if err == nil {
		err = j.queue.push(r)
	}
	if err != nil {
		then(err)
	}
}

// submit queues a request and waits for its outcome.
func (j *Journal) submit(ctx context.Context, r *request) error {
	if err := ctx.Err(); err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "the call was canceled before it was recorded: %v", err)
	}
	done := make(chan struct{})
	r.then = func(error) { close(done) }
	if err := j.queue.push(r); err != nil {
		return err
	}
	select {
	case <-done:
		return r.err
	case <-ctx.Done():
	}
	if r.state.withdraw() {
		return entropy.Errorf(entropy.CodeUnavailable, "the call was canceled before it was recorded: %v", ctx.Err())
	}
	select {
	case <-done: // prefer the real outcome if it has just arrived
		return r.err
	default:
		return entropy.Errorf(entropy.CodeUnknown, "the call was canceled while it was being recorded: %v", ctx.Err()).
			WithHint("repeat it with the same identifiers to find out whether it was recorded")
	}
}

// Close commits the queued appends, stops the committer and closes the file. Later appends get CodeUnavailable. It
// is idempotent: every call waits for the shutdown and returns the same error.
func (j *Journal) Close() error {
	j.closing.Do(func() {
		// Close the queue first, so that it accepts no append after the committer has exited.
		j.queue.close(entropy.Errorf(entropy.CodeUnavailable, "the journal is closed"))
		close(j.quit)
		j.queue.ring()
	})
	<-j.stopped
	return j.closed
}

// commitLoop is the committer: the only goroutine that writes.
func (j *Journal) commitLoop() {
	defer close(j.stopped)
	var batch []*request
	for {
		j.doChore()
		batch = j.queue.take(batch[:0], j.cfg.MaxBatch, maxBatchBytes)
		if len(batch) > 0 {
			j.commitBatch(batch)
			clear(batch)
			continue
		}
		if j.finished() {
			break
		}
		j.pause()
	}
	j.checkpoints.end()
	if j.Err() != nil {
		// Leave the writer open: closing it would checkpoint WAL contents of unknown integrity into the main file.
		// The next Open recovers.
		j.closed = errors.Join(j.Reader.Close(), j.checkpoints.Close())
		return
	}
	// Close the writer last, because the last connection to close checkpoints the WAL.
	j.closed = errors.Join(j.Reader.Close(), j.checkpoints.Close(), j.w.close())
}

// finished reports whether Close was called and the queue is empty.
func (j *Journal) finished() bool {
	select {
	case <-j.quit:
		return j.queue.len() == 0
	default:
		return false
	}
}

// pause waits for work. While the disk is full, it also probes for free space.
func (j *Journal) pause() {
	if !j.readOnly.Load() {
		<-j.queue.wake
		return
	}
	timer := time.NewTimer(j.cfg.probeEvery)
	defer timer.Stop()
	select {
	case <-j.queue.wake:
	case <-timer.C:
		j.probe()
	}
}

// commitBatch writes a batch, calls the functions registered with Tap, and unblocks the waiting callers.
func (j *Journal) commitBatch(batch []*request) {
	if err := j.Err(); err != nil { // the journal failed while these appends were queued
		release(batch, unavailable(err))
		return
	}
	if j.barrierErr != nil {
		release(batch, j.barrierErr)
		return
	}
	start := time.Now()
	wrote, err := j.w.write(batch)
	if err != nil {
		j.handleWriteError(batch, err)
		return
	}
	j.stats.decided(batch)
	if wrote {
		j.checkpoints.wrote(j.stats.committed(batch, time.Since(start)))
		j.setReadOnly(false)
		j.seq.Store(j.w.seq)
		if j.cfg.Barrier != nil {
			if j.barrierErr = j.cfg.Barrier(); j.barrierErr != nil {
				release(batch, entropy.Errorf(entropy.CodeUnknown, "the change was not confirmed: %v", j.barrierErr).
					WithHint("repeat it with the same identifiers to find out whether it was recorded"))
				return
			}
		}
		j.notifyTaps(batch)
	}
	release(batch, nil)
}

// notifyTaps sets the positions of a batch's events and calls the functions registered with Tap.
func (j *Journal) notifyTaps(batch []*request) {
	changes := j.changes[:0]
	for _, r := range batch {
		if r.err != nil {
			continue
		}
		seq := r.first
		for i := range r.entries {
			c := r.entries[i].change
			for k := range c.Events {
				c.Events[k].Seq = seq
				seq++
			}
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return
	}
	j.recent.add(changes)
	for _, f := range j.taps {
		f(changes)
	}
	clear(changes)
	j.changes = changes
}

// release completes the requests of a batch. Those without an error of their own get err.
func release(batch []*request, err error) {
	for _, r := range batch {
		if c, ok := errors.AsType[*conflictError](r.err); ok {
			r.err = c.answer
		} else if r.err == nil {
			r.err = err
		}
		r.entries = nil // free the encoded changes
		r.then(r.err)
	}
}
