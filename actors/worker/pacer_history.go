package worker

import (
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/pace"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

const (
	// paceFile holds the pacerState, in the worker's data directory.
	paceFile = "pace.json"
	// sameFailure is the period within which lost assignments count as one failure of the host.
	sameFailure = time.Minute
)

// pacerState is the part of the pacer that persists across agent restarts.
type pacerState struct {
	History  pace.History                    `json:"history"`
	BootID   string                          `json:"boot_id"`
	At       time.Duration                   `json:"at"`                  // History covers the time up to this reading of the boot clock
	FailedAt time.Duration                   `json:"failed_at,omitempty"` // time of the latest failure in this boot
	Running  bool                            `json:"running"`             // false once the agent has stopped in an orderly way
	Jobs     map[entropy.AssignmentID]*paced `json:"jobs,omitempty"`
}

func (s *pacerState) advance(now time.Duration) {
	s.History.Ran(now - s.At)
	s.At = now
}

// resume continues from the previous agent's state. A reboot counts as a host failure. So does the death of both the
// agent and its supervisor, because that is what a power cut looks like if the worker runs in a container or a VM
// process.
func (p *pacer) resume(old pacerState, bootID string, now time.Duration, newSupervisor bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.state
	s.History, s.BootID, s.At = old.History, bootID, now
	switch {
	case old.BootID == "": // the first start
	case old.BootID != bootID, old.Running && newSupervisor:
		s.History.Failed()
		s.FailedAt = now
	default:
		s.At, s.FailedAt = old.At, old.FailedAt
		s.advance(now)
		maps.Copy(s.Jobs, old.Jobs)
		maps.DeleteFunc(s.Jobs, func(_ entropy.AssignmentID, j *paced) bool { return j == nil || j.Signal == "" }) // Go handlers ended with the agent
	}
}

// lost records a host failure because a job that was running here was reassigned to another worker.
func (p *pacer) lost(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := &p.state; s.FailedAt == 0 || now-s.FailedAt >= sameFailure {
		s.advance(now)
		s.History.Failed()
		s.FailedAt = now
	}
}

func (p *pacer) encode(now time.Duration, running bool) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.advance(now)
	p.state.Running = running
	return json.Marshal(&p.state)
}

// noteLosses counts a host failure if the control plane has superseded an assignment that still runs.
func (n *Node) noteLosses(stops []jobs.StopDirective) {
	for _, s := range stops {
		if s.Reason == entropy.ReasonSuperseded && n.slots.has(s.AssignmentID) {
			n.pacer.lost(boottime.Now())
		}
	}
}

// openPace loads the host's failure history. The worker starts even if that fails, because only the accuracy of
// checkpoint intervals suffers.
func (n *Node) openPace() {
	var old pacerState
	if _, err := atomicfile.ReadJSON(filepath.Join(n.conf.DataDir, paceFile), &old); err != nil {
		old = pacerState{}
		n.log.Warn("cannot read this host's failure history; starting a new one", slog.Any("error", err))
	}
	n.pacer.resume(old, n.conf.bootID, boottime.Now(), n.exec != nil && n.exec.fresh)
	n.recordPace(true)
}

func (n *Node) recordPace(running bool) {
	b, err := n.pacer.encode(boottime.Now(), running)
	if err == nil {
		err = atomicfile.Write(filepath.Join(n.conf.DataDir, paceFile), b, 0o600)
	}
	if err != nil {
		n.log.Warn("cannot store this host's failure history and its jobs' checkpoint intervals", slog.Any("error", err))
	}
}
