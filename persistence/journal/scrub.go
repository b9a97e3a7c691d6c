package journal

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// Damage says what of the file could not be read or was not as it was written; nil while
// nothing is known.
func (r *Reader) Damage() error {
	if d := r.damage.Load(); d != nil {
		return *d
	}
	return nil
}

// noticed keeps the first damage that was met, and says what to do.
func (r *Reader) noticed(err error) error {
	if e, ok := errors.AsType[sqlite3.Error](err); ok {
		err = e // once, whatever failed after it
	}
	err = damaged(r.path, err)
	r.damage.CompareAndSwap(nil, &err)
	return err
}

// scrubPiece is about how many events are checked at a time.
const scrubPiece = 5_000

// Scrub reads all events and checks them against their checksums and seals, slowly: it
// takes a fifth of one processor. What it finds is told by Damage too. A start checks all
// of a small file by itself, and of a large one only the end.
func (r *Reader) Scrub(ctx context.Context) error {
	var k *checker
	for more := true; more; {
		began := time.Now()
		err := r.snapshot(ctx, func(c *conn) (err error) {
			if k == nil || r.cut.Load() >= k.next { // what was to be checked has gone meanwhile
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
