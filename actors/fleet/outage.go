package fleet

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Down returns the workers that rebooted or fell silent within [jobs.OutageWindow]. The after parameter is
// how long a worker must go without a heartbeat to count as silent.
func (r *Registry) Down(listening, after time.Duration, now time.Time) *jobs.Outage {
	r.mu.RLock()
	defer r.mu.RUnlock()
	var o jobs.Outage
	for id, s := range r.workers {
		silence := listening - max(s.heard, s.before)
		if s.worker == nil || s.worker.State == jobs.WorkerLeft || silence > after+outageWindow {
			continue
		}
		o.Fleet++
		if at, rebooted := r.reboots[id]; silence > after || rebooted && now.Sub(at) <= outageWindow {
			o.Down = append(o.Down, id)
		}
	}
	slices.Sort(o.Down)
	return &o
}

// rebooted records that a worker's host has booted again.
func (r *Registry) rebooted(w entropy.WorkerID, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reboots[w] = now
}
