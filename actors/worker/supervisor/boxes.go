package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobenv"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// boxes makes sure that the engine's containers are cleaned up. It records each container runtime on disk before its
// first use, so that a cleanup after a crash knows where to look. It also runs the keeper, a process that removes the
// containers if the supervisor dies.
type boxes struct {
	log      *slog.Logger
	children *children
	state    string // the state directory
	spool    string // label value for all containers of this worker
	self     string // label value for the containers of this supervisor process
	images   jobenv.Images

	mu       sync.Mutex
	runtimes []container.Runtime // the content of runtimesFile
	keeper   keeper
}

func openContainers(state, spool string, c *children, log *slog.Logger) (*boxes, error) {
	b := &boxes{log: log, children: c, state: state, spool: spool, self: entropy.NewID()}
	var err error
	b.runtimes, err = readRuntimes(state)
	return b, err
}

// runtimesFile returns the path of the file that lists the runtimes used, for cleanup after a crash.
func runtimesFile(state string) string { return filepath.Join(state, "containers.json") }

func readRuntimes(state string) ([]container.Runtime, error) {
	var list []container.Runtime
	if _, err := atomicfile.ReadJSON(runtimesFile(state), &list); err != nil {
		return nil, fmt.Errorf("read which container runtimes were used: %w", err)
	}
	return list, nil
}

// use records a runtime and starts the keeper, so that its containers are removed even if this process dies.
func (b *boxes) use(r *container.Runtime) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.ContainsFunc(b.runtimes, func(o container.Runtime) bool { return r.Equal(&o) }) {
		list := append(slices.Clone(b.runtimes), *r)
		if err := atomicfile.WriteJSON(runtimesFile(b.state), list, 0o600); err != nil {
			return fmt.Errorf("note the container runtime: %w", err)
		}
		b.runtimes = list
	}
	return b.keeper.ensure(b)
}

func (b *boxes) client(r *container.Runtime) *container.Client {
	return &container.Client{Runtime: r, Exec: b.children.output}
}

// removeAll removes the containers with the given label value from each runtime. It skips runtimes that have been
// uninstalled, which can no longer be asked to remove anything.
func removeAll(ctx context.Context, runtimes []container.Runtime, run container.Exec, label, value string) error {
	var errs []error
	for i := range runtimes {
		c := container.Client{Runtime: &runtimes[i], Exec: run}
		if err := c.Remove(ctx, label, value); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// sweep removes the containers left by earlier supervisors of this worker.
func (b *boxes) sweep(ctx context.Context) error {
	return removeAll(ctx, b.runtimes, b.children.output, container.LabelSpool, b.spool)
}

// sweepAssignments removes the containers of assignments, retrying until every runtime confirms it.
// It reports false if the engine closes first.
func (b *boxes) sweepAssignments(left []spool.Start, closing <-chan struct{}) bool {
	b.mu.Lock()
	runtimes := slices.Clone(b.runtimes)
	b.mu.Unlock()
	for _, s := range left {
		for removeAll(context.Background(), runtimes, b.children.output, container.LabelAssignment, string(s.AssignmentID)) != nil {
			select {
			case <-time.After(time.Second):
			case <-closing:
				return false
			}
		}
	}
	return true
}

// discard removes an assignment's container, retrying until the runtime confirms it.
// It reports false if the engine closes first.
func (b *boxes) discard(r *container.Runtime, id entropy.AssignmentID, closing <-chan struct{}) bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-closing:
			cancel()
		case <-ctx.Done():
		}
	}()
	for backoff := (retry.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}); ; {
		err := b.client(r).Discard(ctx, string(id))
		if err == nil {
			return true
		}
		b.log.Error("a container may still be running, so its assignment stays open", slog.Any("error", err), slog.String("assignment_id", string(id)))
		select {
		case <-time.After(backoff.Next()):
		case <-closing:
			return false
		}
	}
}
