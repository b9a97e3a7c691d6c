package harness

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
)

// checker adds to the shared invariant checker what only the harness can observe:
// the messages between the real actors, and when they arrive.
type checker struct {
	*invariant.Checker
	w        *world
	notes    map[entropy.JobID]*jobNotes
	renewals map[*invariant.Assignment][]*renewal

	policy   entropy.Policy
	governed time.Duration // when it last changed

	listened []span        // when the control plane could hear
	trouble  time.Duration // when it last had reason to be late
}

// span is a stretch of time; until is 0 while it lasts.
type span struct{ from, until time.Duration }

// jobNotes is what the harness knows about a job besides its model.
type jobNotes struct {
	givenAway []string // operations that ended a wait for its silent worker
	submitted time.Duration
	moved     time.Duration // when it last changed
	ticked    time.Duration // when its actor last looked at its lease
}

// renewal is a message of a worker that renewed a lease.
type renewal struct {
	at       time.Duration // when its worker's actor took it in
	promised bool          // the worker was told: from then on it relies on it
	less     time.Duration // of it, as it was told
}

func newChecker(w *world) *checker {
	k := &checker{w: w, notes: make(map[entropy.JobID]*jobNotes), renewals: make(map[*invariant.Assignment][]*renewal)}
	k.Checker = invariant.New(invariant.Config{
		Fail:            w.fail,
		Failed:          func() bool { return w.broken != nil },
		Reached:         func(state string) { w.tally[hard(state)]++ },
		BeforeJobEvent:  k.beforeJobEvent,
		AfterOtherEvent: k.afterOtherEvent,
		Labels:          w.labels,
		RetryLimit:      k.retryLimit,
	})
	return k
}

func (w *world) labels(id entropy.WorkerID) (map[string]string, bool) {
	if h := w.host(id); h != nil {
		return h.labels, true
	}
	return nil, false
}

func (k *checker) notesOf(id entropy.JobID) *jobNotes {
	n := k.notes[id]
	if n == nil {
		n = new(jobNotes)
		k.notes[id] = n
	}
	return n
}

// afterOtherEvent traces an event of a worker or a document, and follows the policy.
func (k *checker) afterOtherEvent(at invariant.Place, eventType string) {
	if p, ok := k.Document(at.Entity).(*entropy.Policy); ok {
		k.policy, k.governed = *p, k.w.now()
	}
	k.w.note("  %d %s v%d %s", at.Seq, at.Entity, at.Version, eventType)
}

// listens notes that the control plane can hear from now on, or cannot.
func (k *checker) listens(hears bool) {
	now := k.w.now()
	k.trouble = now
	if n := len(k.listened); n > 0 && k.listened[n-1].until == 0 {
		if hears {
			return
		}
		k.listened[n-1].until = max(now, 1)
	}
	if hears {
		k.listened = append(k.listened, span{from: now})
	}
}

// listening returns how much of the time between a and b the control plane could
// hear in.
func (k *checker) listening(a, b time.Duration) (sum time.Duration) {
	for _, s := range k.listened {
		until := s.until
		if until == 0 {
			until = k.w.now()
		}
		sum += max(0, min(b, until)-max(a, s.from))
	}
	return sum
}

// gaps returns how often the control plane began to hear again between a and b, or
// so shortly before that its clock had not ticked yet.
func (k *checker) gaps(a, b time.Duration) (n int) {
	for _, s := range k.listened[1:] {
		if a-200*time.Millisecond < s.from && s.from <= b {
			n++
		}
	}
	return n
}
