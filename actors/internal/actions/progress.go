package actions

import (
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// actionProgress holds the latest progress of running actions, in memory only. It is safe for concurrent use.
type actionProgress struct {
	mu       sync.Mutex
	last     map[entropy.ActionID]*actions.ActionProgress
	finished []entropy.ActionID // finished actions with output, the oldest first
}

// outputsKept is how many finished actions keep their output.
const outputsKept = 1000

// add applies a progress report of an attempt.
func (t *actionProgress) add(id entropy.ActionID, attempt actions.AttemptID, r *actions.ActionReport, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == nil {
		t.last = make(map[entropy.ActionID]*actions.ActionProgress)
	}
	t.last[id] = t.last[id].After(attempt, r, now)
}

// ended forgets the progress of a finished action, unless it has output.
func (t *actionProgress) ended(id entropy.ActionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.last[id]
	if p == nil {
		return
	}
	if p.Written == 0 {
		delete(t.last, id)
		return
	}
	if slices.Contains(t.finished, id) {
		return // the action had already ended; this commit only records a late report
	}
	t.finished = append(t.finished, id)
	if len(t.finished) > outputsKept {
		delete(t.last, t.finished[0])
		t.finished = t.finished[1:]
	}
}

// of returns the latest progress of an attempt, or nil.
func (t *actionProgress) of(id entropy.ActionID, attempt actions.AttemptID) *actions.ActionProgress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.last[id]; p != nil && p.AttemptID == attempt {
		return p
	}
	return nil
}
