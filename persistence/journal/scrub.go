package journal

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// Damage returns the first corruption or read error found in the file, or nil.
func (r *Reader) Damage() error {
	if d := r.damage.Load(); d != nil {
		return *d
	}
	return nil
}

// recordDamage wraps err with recovery advice, and records it if it is the first damage found.
func (r *Reader) recordDamage(err error) error {
	if e, ok := errors.AsType[sqlite3.Error](err); ok {
		err = e // drop any follow-on errors
	}
	err = damaged(r.path, err)
	r.damage.CompareAndSwap(nil, &err)
	return err
}

// scrubPiece is about how many events are checked at a time.
const scrubPiece = 5_000

// Scrub verifies all events against their checksums and seals, throttled to a fifth of one CPU. [Reader.Damage]
// also reports what it finds. It complements [Open], which checks only the latest events and, in a small file,
// SQLite's structures.
func (r *Reader) Scrub(ctx context.Context) error {
	var k *checker
	for more := true; more; {
		began := time.Now()
		err := r.snapshot(ctx, func(c *conn) (err error) {
			if k == nil || r.cut.Load() >= k.next { // the first pass, or Journal.Cut has removed the next events to check
				begin, err := beginning(ctx, c, r.clusterID)
				if err != nil {
					return err
				}
				k = &checker{next: begin.last + 1}
				k.start(begin.sum)
			}
			more, err = scrubSome(ctx, c, k)
			return err
		})
		if err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 4*time.Since(began)); err != nil {
			return err
		}
	}
	return nil
}

// scrubSome checks the next batches, and reports whether there are more.
func scrubSome(ctx context.Context, c *conn, k *checker) (more bool, err error) {
	seals, err := sealsBetween(ctx, c, k.next-1, math.MaxInt64)
	from := k.next
	for i := 0; err == nil && i < len(seals) && k.next-from < scrubPiece; i++ {
		err = k.batch(ctx, c, seals[i])
	}
	return len(seals) > 0, err
}
