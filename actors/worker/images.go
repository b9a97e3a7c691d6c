package worker

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// errChanged ends a session whose registration no longer describes the node.
var errChanged = errors.New("the worker has changed")

// runtime returns the node's current container runtime, or nil.
func (n *Node) runtime() *container.Runtime {
	if n.exec == nil {
		return nil
	}
	return n.exec.runtime()
}

func (n *Node) wantsRuntime() bool {
	return n.exec != nil && n.conf.ContainerRuntime != "" && n.conf.ContainerRuntime != container.None
}

// expectedRuntime returns the kind of container runtime that should work: the configured one, or else the one that
// worked last. It returns "" if there is none.
func (n *Node) expectedRuntime() string {
	if !n.wantsRuntime() {
		return ""
	}
	if n.conf.ContainerRuntime != container.Auto {
		return n.conf.ContainerRuntime
	}
	if last := n.exec.lastRuntime.Load(); last != nil {
		return last.Kind
	}
	return ""
}

// startTimeout bounds how long a node's start waits for a container runtime. One
// that answers later is found by watchRuntime.
const startTimeout = 5 * time.Second

// restartTimeout replaces startTimeout if the node has adopted jobs, whose leases expire unless it registers soon.
const restartTimeout = time.Second

// runtimeFile holds the runtimeRecord, in the worker's data directory.
const runtimeFile = "container-runtime.json"

// runtimeRecord describes the container runtime that worked last.
type runtimeRecord struct {
	container.Runtime
	Down bool `json:"down,omitempty"` // it has failed since
}

// firstRuntime looks for the container runtime when the node starts.
func (n *Node) firstRuntime(ctx context.Context) {
	if !n.wantsRuntime() {
		return
	}
	timeout, busy := startTimeout, n.slots.used() > 0
	if busy {
		timeout = restartTimeout
	}
	if last := n.recordedRuntime(); last != nil {
		n.exec.lastRuntime.Store(&last.Runtime)
		if busy && !last.Down {
			n.exec.images.Store(&last.Runtime) // until a probe finishes
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n.findRuntime(ctx)
	n.exec.probeDue.Store(ctx.Err() != nil)
	if kind := n.expectedRuntime(); kind != "" && n.exec.images.Load() == nil {
		n.recordRuntime()
		n.log.Warn("the container runtime is not responding; refusing jobs with an image until it recovers", slog.String("runtime", kind))
	}
}

// recordedRuntime returns the runtime in runtimeFile, or nil if there is none, or it is no longer installed or selected.
func (n *Node) recordedRuntime() *runtimeRecord {
	var r runtimeRecord
	if _, err := atomicfile.ReadJSON(filepath.Join(n.conf.DataDir, runtimeFile), &r); err != nil {
		n.log.Warn("cannot read which container runtime worked last", slog.Any("error", err))
		return nil
	}
	if _, err := os.Stat(r.Program); err != nil || n.conf.ContainerRuntime != container.Auto && n.conf.ContainerRuntime != r.Kind {
		return nil
	}
	r.Args = n.conf.ContainerArgs
	return &r
}

func (n *Node) recordRuntime() {
	last := n.exec.lastRuntime.Load()
	if last == nil {
		return
	}
	if err := atomicfile.WriteJSON(filepath.Join(n.conf.DataDir, runtimeFile), runtimeRecord{*last, n.exec.images.Load() == nil}, 0o600); err != nil {
		n.log.Warn("cannot record the container runtime", slog.Any("error", err))
	}
}

// findRuntime probes for a working container runtime, and reports whether it has changed.
func (n *Node) findRuntime(ctx context.Context) (changed bool) {
	found, err := container.Find(ctx, n.conf.ContainerRuntime, n.conf.ContainerArgs, container.Command)
	if ctx.Err() != nil {
		return false
	}
	n.noteRuntimeError(err)
	if found.Equal(n.exec.images.Load()) {
		return false
	}
	n.exec.images.Store(found)
	switch {
	case found != nil:
		n.exec.lastRuntime.Store(found)
		n.log.Info("container images can be run", slog.String("runtime", found.Kind), slog.String("program", found.Program), slog.String("user", found.User))
	default:
		n.log.Warn("container images can no longer be run", slog.Any("cause", err))
	}
	n.recordRuntime()
	return true
}

// noteRuntimeError reports a new error of [container.Find] in the log and to worker doctor. It omits runtimes that are
// not installed.
func (n *Node) noteRuntimeError(err error) {
	var causes []string
	var joined interface{ Unwrap() []error }
	if errors.As(err, &joined) {
		for _, cause := range joined.Unwrap() {
			if !errors.Is(cause, exec.ErrNotFound) {
				causes = append(causes, cause.Error())
			}
		}
	}
	text := strings.Join(causes, "; ")
	if last, _ := n.exec.runtimeError.Swap(text).(string); last != text {
		n.exec.rulesDue.Store(true)
		if last == "" && n.runtime() == nil { // findRuntime logs the loss of a working runtime
			n.log.Warn("container images cannot be run", slog.String("cause", text))
		}
	}
}

// watchRuntime probes the container runtime periodically. If it appears or disappears, the node registers again to
// update its labels.
func (s *session) watchRuntime() {
	if !s.n.wantsRuntime() {
		return
	}
	tick := time.NewTicker(s.n.conf.probe)
	defer tick.Stop()
	changed := s.n.exec.probeDue.Swap(false) && s.n.findRuntime(s.ctx)
	for !changed {
		select {
		case <-tick.C:
			changed = s.n.findRuntime(s.ctx)
		case <-s.ctx.Done():
			return
		}
	}
	s.end(errChanged)
}
