package worker

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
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
	kind, _ := n.exec.lastRuntime.Load().(string)
	return kind
}

// startTimeout bounds how long a node's start waits for a container runtime. One
// that answers later is found by watchRuntime.
const startTimeout = 5 * time.Second

// restartTimeout replaces startTimeout if the node has adopted jobs, whose leases expire unless it registers soon.
const restartTimeout = time.Second

// runtimeFile records the container runtime that worked last.
const runtimeFile = "container-runtime.json"

// firstRuntime looks for the container runtime when the node starts.
func (n *Node) firstRuntime(ctx context.Context) {
	if !n.wantsRuntime() {
		return
	}
	timeout, last := startTimeout, n.recordedRuntime()
	if last != nil {
		n.exec.lastRuntime.Store(last.Kind)
	}
	if n.slots.used() > 0 {
		timeout = restartTimeout
		n.exec.images.Store(last) // until a probe finishes
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n.findRuntime(ctx)
	n.exec.probeDue.Store(ctx.Err() != nil)
	if kind := n.expectedRuntime(); kind != "" && n.exec.images.Load() == nil {
		n.log.Warn("the container runtime is not responding; refusing jobs with an image until it recovers", slog.String("runtime", kind))
	}
}

// recordedRuntime returns the runtime in runtimeFile, or nil if there is none, or it is no longer installed or selected.
func (n *Node) recordedRuntime() *container.Runtime {
	var r container.Runtime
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

// findRuntime probes for a working container runtime, and reports whether it has changed.
func (n *Node) findRuntime(ctx context.Context) (changed bool) {
	found, err := container.Find(ctx, n.conf.ContainerRuntime, n.conf.ContainerArgs, container.Command)
	if ctx.Err() != nil || found.Equal(n.exec.images.Load()) {
		return false
	}
	n.exec.images.Store(found)
	switch {
	case found != nil:
		n.exec.lastRuntime.Store(found.Kind)
		if err := atomicfile.WriteJSON(filepath.Join(n.conf.DataDir, runtimeFile), found, 0o600); err != nil {
			n.log.Warn("cannot record the container runtime", slog.Any("error", err))
		}
		n.log.Info("container images can be run", slog.String("runtime", found.Kind), slog.String("program", found.Program), slog.String("user", found.User))
	default:
		n.log.Warn("container images can no longer be run", slog.Any("cause", err))
	}
	return true
}

// watchRuntime probes the container runtime periodically. If it appears or disappears, the node registers again to
// update its labels.
func (s *session) watchRuntime() {
	if !s.n.wantsRuntime() {
		return
	}
	tick := time.NewTicker(s.n.conf.probe)
	defer tick.Stop()
	for due := s.n.exec.probeDue.Swap(false); !due || !s.n.findRuntime(s.ctx); due = true {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
	s.end(errChanged)
}
