package supervisor

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/shutdown"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// evacuationDelay is how long a job that fails during a host shutdown keeps its slot. The delay lets the agent
	// notice the shutdown and begin to evacuate, instead of starting another job in that slot.
	evacuationDelay = 2 * time.Second
	// initInterval is the shortest time between two queries of systemd, which cost a process each.
	initInterval = 250 * time.Millisecond
)

// shutdownReason returns the reason to report for a run that ended because the host is shutting down, or "" if it did
// not. It applies to runs that the supervisor did not stop.
//
// Init may send SIGTERM to the job before the supervisor, so the function waits briefly to see whether the supervisor
// gets one too; see package shutdown. Even before that, init stops services that a job may need, so any failure during
// a shutdown is not counted as the job's fault.
func (e *Engine) shutdownReason(c *jobs.Completion, ran time.Duration, mayRerun bool) entropy.Reason {
	grace := shutdown.Grace(ran, c.Signal == "SIGTERM" || c.ExitCode != nil && *c.ExitCode == 128+int(unix.SIGTERM))
	interrupted := c.Outcome == jobs.OutcomeFailed && e.hostIsStopping()
	if interrupted {
		grace = evacuationDelay
	}
	if retry.Sleep(e.stopping, grace) != nil {
		return entropy.ReasonContract
	}
	if interrupted && mayRerun {
		return entropy.ReasonEvacuate
	}
	return ""
}

// initState caches systemd's last report of whether the host is shutting down.
type initState struct {
	mu       sync.Mutex
	at       time.Time
	stopping bool
}

// hostIsStopping reports whether the host is shutting down. It checks two sources: systemd, which reports a shutdown
// before it stops the first service, and the evacuation request that is filed at shutdown. That request comes later,
// but works with any init system.
func (e *Engine) hostIsStopping() bool {
	if _, asked, _ := e.requests.Pending(evacuation.Shutdown, time.Now()); asked { // the agent reports an unreadable request
		return true
	}
	s := &e.init
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.at) < initInterval || !systemd.Booted() {
		return s.stopping
	}
	ctx, cancel := context.WithTimeout(e.stopping, 5*time.Second)
	defer cancel()
	if systemctl, err := exec.LookPath("systemctl"); err == nil {
		if out, _ := e.children.output(ctx, []string{systemctl, "is-system-running"}); out.Stdout != "" { // without output, keep the previous state
			s.stopping = strings.TrimSpace(out.Stdout) == "stopping"
		}
	}
	s.at = time.Now()
	return s.stopping
}
