package jobs

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// checkpointSignals lists the signals that may ask a job to save a checkpoint. It excludes SIGTERM, which stops a job,
// and SIGINT, for which many runtimes install a handler that exits.
var checkpointSignals = []string{"SIGUSR1", "SIGUSR2", "SIGHUP"}

// SignalName returns Signal in the form SIGUSR1, or "" if there is no policy or no signal.
func (p *CheckpointPolicy) SignalName() string {
	if p == nil || p.Signal == "" {
		return ""
	}
	return "SIG" + strings.TrimPrefix(strings.ToUpper(p.Signal), "SIG")
}

// validatePace checks the checkpoint signal and interval. The spec must have a checkpoint policy.
func (s *JobSpec) validatePace(bad plain.Report) {
	p := s.Checkpoint
	if p.Signal != "" && !slices.Contains(checkpointSignals, p.SignalName()) {
		bad("checkpoint.signal is %q; it must be USR1, USR2 or HUP", plain.Cut(p.Signal))
	}
	if p.Interval != 0 && p.Interval.D() < time.Second {
		bad("checkpoint.interval is %s; it must be at least 1s", p.Interval)
	}
	if p.Interval != 0 && p.Signal == "" && s.Handler == "" {
		bad("checkpoint.interval requires checkpoint.signal (--checkpoint-signal), which tells the job to save")
	}
}

// SaveSchedule reports how often a worker asks a running job to save, and why. It travels with
// heartbeats and is not stored.
type SaveSchedule struct {
	Interval  core.Duration `json:"interval"`             // from one save to the next request
	Fixed     bool          `json:"fixed,omitempty"`      // the job set the interval; otherwise it follows from Cost and MTBF
	Cost      core.Duration `json:"cost"`                 // duration of a save; an assumed value while Saves is 0
	Saves     int           `json:"saves"`                // saves measured in this attempt
	MTBF      core.Duration `json:"mtbf"`                 // the host's estimated mean time between failures, divided by the job's members
	NoHandler bool          `json:"no_handler,omitempty"` // a save is due, but no process of the job handles the signal
}

// String describes the schedule, as in "every 5m (fixed by the job)".
func (s SaveSchedule) String() string {
	why := fmt.Sprintf("learned: a save takes %s, and a failure is expected every %s", s.Cost, s.MTBF)
	switch {
	case s.Fixed:
		why = "fixed by the job"
	case s.Saves == 0:
		why = fmt.Sprintf("learned: a save is assumed to take %s until one is measured, and a failure is expected every %s", s.Cost, s.MTBF)
	}
	text := fmt.Sprintf("every %s (%s)", s.Interval, why)
	if s.NoHandler {
		text += "; overdue, because no process of the job handles the signal yet"
	}
	return text
}
