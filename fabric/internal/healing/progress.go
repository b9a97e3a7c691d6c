package healing

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

// Observe records a running attempt's progress, as seen in its workers' heartbeats, for stuck-job detection.
func (h *Healer) Observe(job entropy.JobID, id entropy.AssignmentID, o peers.Observation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.monitor.Observe(job, id, o)
}
