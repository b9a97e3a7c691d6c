// Package leases extends the leases of multi-node jobs across a graceful shutdown of the control plane.
//
// An extension is stored as a lease renewal that is dated in the future. A worker may rely on the extension as soon as
// it learns of it. The extension is therefore saved before the worker is told, and ends early only when the worker
// confirms that it has given it up. All times are readings of the fleet.Listening clock, which stops while the control
// plane is down.
package leases

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Extension returns how much longer a lease lasts after an orderly stop.
func Extension(l *jobs.Lease) time.Duration { return min(5*l.TTL.D(), 5*time.Minute) }

// Extensions records the extended leases of members. The zero value is ready, and safe for concurrent use.
type Extensions struct {
	mu      sync.Mutex
	renewed map[entropy.AssignmentID]time.Duration
	holders map[entropy.AssignmentID]entropy.WorkerID // the workers that hold the restored extensions
	offers  map[entropy.AssignmentID]offer            // extensions not yet sent to their workers; nil until shutdown begins
}

type offer struct {
	worker entropy.WorkerID
	length time.Duration
}

// Restore loads a saved extension: the member's lease counts as renewed at the given time. It ignores a time of 0.
func (e *Extensions) Restore(id entropy.AssignmentID, w entropy.WorkerID, at time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if at == 0 {
		return
	}
	if e.holders == nil {
		e.holders = make(map[entropy.AssignmentID]entropy.WorkerID)
	}
	e.holders[id] = w
	e.renew(id, at)
}

func (e *Extensions) renew(id entropy.AssignmentID, at time.Duration) {
	if at <= e.renewed[id] {
		return
	}
	if e.renewed == nil {
		e.renewed = make(map[entropy.AssignmentID]time.Duration)
	}
	e.renewed[id] = at
}

// RenewedAt returns when a member's lease counts as renewed, or 0 if it was not extended.
func (e *Extensions) RenewedAt(id entropy.AssignmentID) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.renewed[id]
}

// All returns the times of [Extensions.RenewedAt], to be saved.
func (e *Extensions) All() map[entropy.AssignmentID]time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.renewed)
}

// Offer makes an extension available to each running member of j. The lease is extended only when the member's next
// heartbeat arrives, so that a dead host gets no extension.
func (e *Extensions) Offer(j *entropy.Job) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.offers == nil {
		e.offers = make(map[entropy.AssignmentID]offer)
	}
	for _, m := range j.Members() {
		if m.End == "" {
			e.offers[m.AssignmentID] = offer{m.WorkerID, Extension(j.Lease)}
		}
	}
}

// Grant extends the offered leases that a heartbeat lists, and returns by how much.
func (e *Extensions) Grant(w entropy.WorkerID, held []entropy.Held, now time.Duration) map[entropy.AssignmentID]entropy.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.offers) == 0 {
		return nil
	}
	granted := make(map[entropy.AssignmentID]entropy.Duration)
	for _, h := range held {
		if o := e.offers[h.AssignmentID]; o.worker == w {
			e.renew(h.AssignmentID, now+o.length)
			granted[h.AssignmentID] = entropy.Duration(o.length)
		}
	}
	return granted
}

// Withdraw is called for each heartbeat. After the control plane has restarted, lease extensions are no longer needed,
// and Withdraw ends those that the worker reports as given up. It returns the worker's remaining extensions with a
// length of 0, which asks the worker to give those up too. It does nothing once another shutdown has begun, because the
// heartbeat may be older than a new extension.
func (e *Extensions) Withdraw(w entropy.WorkerID, h *jobs.Heartbeat) map[entropy.AssignmentID]entropy.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.offers != nil || len(e.holders) == 0 {
		return nil
	}
	for _, id := range h.Unextended {
		if e.holders[id] == w {
			delete(e.renewed, id)
			delete(e.holders, id)
		}
	}
	rest := make(map[entropy.AssignmentID]entropy.Duration)
	for _, held := range h.Held {
		if e.holders[held.AssignmentID] == w {
			rest[held.AssignmentID] = 0
		}
	}
	return rest
}

// Told records that a worker has been notified of its lease extensions, and removes its pending offers.
func (e *Extensions) Told(w entropy.WorkerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.offers, func(_ entropy.AssignmentID, o offer) bool { return o.worker == w })
}

// Untold returns the sorted IDs of the workers that have not been notified of their lease extensions yet.
func (e *Extensions) Untold() (workers []entropy.WorkerID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, o := range e.offers {
		workers = append(workers, o.worker)
	}
	slices.Sort(workers)
	return slices.Compact(workers)
}

// Query asks a job's actor about the members that have not ended. The answer is a [][Member].
type Query struct{}

// Member is the state of a member's lease.
type Member struct {
	Rank     int
	Worker   entropy.WorkerID
	Silence  time.Duration // time since a heartbeat last listed it
	Left     time.Duration
	Extended bool
}
