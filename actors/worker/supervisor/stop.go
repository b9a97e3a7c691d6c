package supervisor

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// stopState records how far a run has been stopped. The parts of a run share it, to learn when to give up.
type stopState struct {
	halted chan struct{} // closed when reason is set

	mu      sync.Mutex // also guards the processes of the run
	reason  entropy.Reason
	killed  bool
	ended   bool // the leader has exited and no process lingers, so the run's outcome is final
	builder *run // runs its setup or its call, and is stopped with it

	unwanted  entropy.Reason     // why its artifacts are no longer needed, or ""
	interrupt context.CancelFunc // aborts artifact collection; nil until that begins
}

// stopReason returns why the run is being stopped, or "".
func (s *stopState) stopReason() entropy.Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// interruptible registers a function that aborts artifact collection if the job is canceled.
func (s *stopState) interruptible(interrupt context.CancelFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.interrupt = interrupt; s.unwanted != "" {
		interrupt()
	}
}
