package journal

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// start is a row of the start table, which records each start of a control plane.
type start struct {
	epoch uint64
	seq   uint64 // the latest seq at that time
}

// epochStep is the maximum amount by which a start raises the epoch. The amount is random, so that two diverging
// copies of a journal do not give different events the same position.
const epochStep = 100_000

// newEpoch assigns an epoch to this run of the control plane. A newly created journal already has one.
func (w *writer) newEpoch(ctx context.Context, made bool) error {
	if made {
		return nil
	}
	newest, err := w.number(ctx, "SELECT max(epoch) FROM start")
	if err != nil {
		return err
	}
	return w.exec("INSERT INTO start(epoch, seq, at_ms) VALUES (?,?,?)", newest+1+rand.Int64N(epochStep), int64(w.seq), w.now())
}

// Promote makes the journal at path, which must not be open, the authoritative copy. It raises the epoch above any
// that another copy could have reached, so that clients that followed another history accept this one. Job numbers
// likewise jump ahead. It returns the position from which the journal continues.
func Promote(ctx context.Context, path string) (pos entropy.Position, err error) {
	return PromoteAbove(ctx, path, 0)
}

// PromoteAbove is like [Promote], but also supersedes a copy that has reached the given epoch: the journal's new
// [core.Generation] is higher than that epoch's. It does not migrate the journal, so the release that wrote the file
// can still open it.
func PromoteAbove(ctx context.Context, path string, epoch uint64) (pos entropy.Position, err error) {
	return promoteFile(ctx, path, epoch, true)
}

// FailOver is like [Promote], for a copy that has all acknowledged events. No message to an actor can have been lost,
// so it leaves [Reader.NumberJump] unchanged, and the numbering of those messages continues without a gap.
func FailOver(ctx context.Context, path string) (entropy.Position, error) {
	return promoteFile(ctx, path, 0, false)
}

func promoteFile(ctx context.Context, path string, epoch uint64, lossy bool) (pos entropy.Position, err error) {
	r, err := OpenReader(ctx, path)
	if err != nil {
		return pos, err
	}
	pos.Epoch = core.NextGeneration(max(epoch, r.Epoch()))
	if err := r.Close(); err != nil {
		return pos, err
	}
	c, err := connect(path, modeWrite, synchronous)
	if err != nil {
		return pos, openError(path, err)
	}
	defer func() { err = errors.Join(err, c.Close()) }() // rolls back after an error
	w := &writer{conn: c, now: func() int64 { return time.Now().UnixMilli() }}
	if pos.Seq, err = w.promote(ctx, pos.Epoch, lossy); err != nil {
		return pos, openError(path, err)
	}
	return pos, nil
}

// promote starts a new epoch in a journal of any format, and returns the newest event's seq.
func (w *writer) promote(ctx context.Context, epoch uint64, lossy bool) (uint64, error) {
	if err := w.run("BEGIN IMMEDIATE"); err != nil {
		return 0, err
	}
	seq, err1 := w.number(ctx, "SELECT max(seq) FROM event")
	hasStarts, err2 := w.hasTable(ctx, "start")
	err := errors.Join(err1, err2, w.jumpNumbers(ctx))
	if err == nil && lossy {
		err = w.exec("INSERT OR REPLACE INTO meta(k, v) SELECT 'number_jump', v FROM meta WHERE k = 'number_floor'")
	}
	if err == nil && lossy {
		err = w.forgetStorage(ctx)
	}
	switch {
	case err != nil:
	case hasStarts:
		err = w.exec("INSERT INTO start(epoch, seq, at_ms) VALUES (?,?,?)", int64(epoch), seq, w.now())
	default: // before format 3 a journal had a single epoch
		err = w.exec("UPDATE meta SET v = ? WHERE k = 'epoch'", strconv.FormatUint(epoch, 10))
	}
	if err != nil {
		return 0, err
	}
	return uint64(seq), w.run("COMMIT")
}

// Contains reports whether pos is part of this journal's history. Each epoch is written by a single control plane,
// so a diverged copy shares only the positions from before it was made.
func (r *Reader) Contains(pos entropy.Position) bool {
	i, known := slices.BinarySearchFunc(r.starts, pos.Epoch, func(s start, epoch uint64) int {
		switch {
		case s.epoch < epoch:
			return -1
		case s.epoch > epoch:
			return 1
		}
		return 0
	})
	switch {
	case !known:
		return false
	case i+1 < len(r.starts):
		return pos.Seq <= r.starts[i+1].seq
	}
	newest, err := r.newestSeq(context.Background())
	return err == nil && pos.Seq <= newest
}
