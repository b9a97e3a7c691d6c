package journal

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// cutOfAll returns a cut of every finished job and every array. It first adds batches, because
// a cut spares the newest ones.
func cutOfAll(t *testing.T, j *Journal) Cut {
	t.Helper()
	for range tailBatches + 2 {
		must(t, j, newTracker(entropy.NewID()).submit(t, spec()))
	}
	c := Cut{Upto: j.Seq(), Gone: make(map[int64]bool)}
	if err := j.EachEnded(bg, epoch0.Add(time.Hour), func(e Ended) error { c.Gone[e.No] = true; return nil }); err != nil {
		t.Fatal(err)
	}
	if err := j.EachArray(bg, func(a StoredArray) { c.Gone[a.No] = true }); err != nil {
		t.Fatal(err)
	}
	return c
}

// watchedLock is a lock for one goroutine that reports when it is released.
type watchedLock struct {
	held     bool
	released func()
}

func (l *watchedLock) Lock()   { l.held = true }
func (l *watchedLock) Unlock() { l.held = false; l.released() }

// proves P-4 (retention): a cut holds its lock from the check until the job is gone.
func TestCutHoldsItsLock(t *testing.T) {
	t.Parallel()
	j := open(t, Config{unsafe: true})
	runJob(t, j, "old", "w1", 1)
	c := cutOfAll(t, j)
	lock := &watchedLock{released: func() {
		_, err := j.Job(bg, "old")
		wantCode(t, err, entropy.CodeNotFound)
	}}
	c.Lock = lock
	c.Check = func() error {
		if !lock.held {
			t.Error("the lock is not held")
		}
		return nil
	}
	c.Files = func([]*entropy.Job) error { return c.Check() }
	if r, err := j.Cut(bg, c); err != nil || r.Jobs != 1 || lock.held {
		t.Errorf("%+v, %v; lock held: %t", r, err, lock.held)
	}
}
