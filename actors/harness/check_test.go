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
	governed time.Duration // when the policy last changed

	listened []span        // periods in which the control plane could receive messages
	trouble  time.Duration // when the control plane last started or stopped listening
}

// span is a stretch of time; until is 0 while it lasts.
type span struct{ from, until time.Duration }

// jobNotes is what the harness knows about a job in addition to the shared checker's invariant.Job.
type jobNotes struct {
	givenAway []string // IDs of the retry operations that made the job stop waiting for its lost worker
	submitted time.Duration
	moved     time.Duration // when the job last changed
	ticked    time.Duration // when its actor last looked at its lease
}

// renewal is a message of a worker that renewed a lease.
type renewal struct {
	at       time.Duration // when the worker's actor received it
	promised bool          // the worker got the reply and now relies on the renewal
	less     time.Duration // how much shorter than the TTL the reply said the lease is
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

// afterOtherEvent traces an event of a worker or a document, and tracks changes to the policy.
func (k *checker) afterOtherEvent(at invariant.Place, eventType string) {
	if p, ok := k.Document(at.Entity).(*entropy.Policy); ok {
		k.policy, k.governed = *p, k.w.now()
	}
	k.w.note("  %d %s v%d %s", at.Seq, at.Entity, at.Version, eventType)
}

// listens records whether the control plane can receive messages from now on.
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

// listening returns how long the control plane could receive messages between a and b.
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

// gaps returns how often the control plane came back from a crash or a pause between times a and b. It includes a
// return just before a, when the control plane's lease clock may not have ticked yet.
func (k *checker) gaps(a, b time.Duration) (n int) {
	for _, s := range k.listened[1:] {
		if a-200*time.Millisecond < s.from && s.from <= b {
			n++
		}
	}
	return n
}
