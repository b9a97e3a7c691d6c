// Package mountguard keeps a file system that has stopped responding from blocking its callers.
//
// A system call on a hard NFS mount cannot be interrupted, and returns only when the server is back. So it runs in a
// goroutine of its own, which the caller abandons after a timeout.
package mountguard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxStuck limits the abandoned calls, each of which holds a thread.
	maxStuck = 256
	// suspectAfter is how long a mount must be silent before calls below it are refused at once.
	suspectAfter = time.Second
	// reportAfter is how long it must be silent before [Guard.Stuck] reports it.
	reportAfter = 10 * time.Second
	readTimeout = 5 * time.Second
)

// ErrStuck means that a call was abandoned or not made.
var ErrStuck = errors.New("does not respond")

// Within returns the result of call, or the cause of ctx if that ends first. The call then continues on its own.
func Within[T any](ctx context.Context, call func() (T, error)) (none T, _ error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// Briefly runs call, and waits for it no longer than the timeout.
func Briefly(timeout time.Duration, call func()) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, _ = Within(ctx, func() (any, error) { call(); return nil, nil }) // the only error is the timeout
}

// Read returns read(path), or [ErrStuck] after a few seconds. It is for the files that settings name.
func Read[T any](path string, read func(string) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), readTimeout, stuckAt([]string{path}))
	defer cancel()
	return Within(ctx, func() (T, error) { return read(path) })
}

// Guard remembers the calls and the mounts that are stuck. The zero value is ready to use, and safe for concurrent use.
type Guard struct {
	mu     sync.Mutex
	calls  map[*[]string]time.Time // the abandoned calls, by their paths
	probes map[mount]time.Time     // the mounts that have not answered a probe yet
}

type mount struct{ point, id string }

// Do runs a call that touches the given paths, and gives up after the timeout with [ErrStuck]. It gives up at once while
// an earlier call with those paths is stuck, or the mount of one of them. While any other call is stuck, it waits a fifth
// of the time, because the cause is probably the same.
func (g *Guard) Do(timeout time.Duration, call func() error, paths ...string) error {
	others, err := g.refusal(paths)
	if err != nil {
		return err
	} else if others {
		timeout /= 5
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, ErrStuck)
	defer cancel()
	returned := false // guarded by g.mu
	_, err = Within(ctx, func() (any, error) {
		err := call()
		g.mu.Lock()
		defer g.mu.Unlock()
		returned = true
		delete(g.calls, &paths)
		return nil, err
	})
	if ctx.Err() == nil || !errors.Is(err, ErrStuck) {
		return err
	}
	g.mu.Lock()
	if g.calls == nil {
		g.calls = map[*[]string]time.Time{}
	}
	if !returned {
		g.calls[&paths] = time.Now()
	}
	g.mu.Unlock()
	g.Probe()
	return stuckAt(paths)
}

func stuckAt(paths []string) error {
	return fmt.Errorf("the file system of %s %w", strings.Join(paths, " or "), ErrStuck)
}

// refusal returns why a call with these paths would hang, or else whether others are stuck.
func (g *Guard) refusal(paths []string) (others bool, _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for m, since := range g.probes {
		if time.Since(since) >= suspectAfter && anyBelow(paths, m.point) {
			return true, fmt.Errorf("the mount %s %w", m.point, ErrStuck)
		}
	}
	for stuck := range g.calls {
		if len(g.calls) >= maxStuck || slices.Equal(*stuck, paths) {
			return true, stuckAt(paths)
		}
	}
	return len(g.calls) > 0, nil
}

// Probe sends a request to each network mount that has answered its last one. It does not wait. If paths are given, it
// watches only their mounts from now on.
func (g *Guard) Probe(paths ...string) {
	mounts := networkMounts()
	maps.DeleteFunc(mounts, func(point, _ string) bool { return len(paths) > 0 && !anyBelow(paths, point) })
	g.probe(mounts, Ask)
}

func anyBelow(paths []string, dir string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}

func (g *Guard) probe(mounts map[string]string, ask func(point string)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.probes == nil {
		g.probes = map[mount]time.Time{}
	}
	for m := range g.probes {
		if mounts[m.point] != m.id { // it was unmounted or replaced, although its calls may never return
			delete(g.probes, m)
			clear(g.calls)
		}
	}
	for point, id := range mounts {
		m := mount{point, id}
		if _, asked := g.probes[m]; asked {
			continue
		}
		g.probes[m] = time.Now()
		go func() {
			ask(point)
			g.mu.Lock()
			defer g.mu.Unlock()
			delete(g.probes, m)
		}()
	}
}

// Stuck returns the mounts that have been silent for a while, sorted. If a call is stuck although no mount is, as during
// an automount, it returns the top directory of that call's first path. The rest of the path is its user's business.
func (g *Guard) Stuck() (mounts []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for m, since := range g.probes {
		if time.Since(since) >= reportAfter {
			mounts = append(mounts, m.point)
		}
	}
	found := len(mounts) > 0
	for paths, since := range g.calls {
		if !found && len(*paths) > 0 && time.Since(since) >= 2*reportAfter {
			top, _, _ := strings.Cut(strings.TrimPrefix((*paths)[0], "/"), "/")
			mounts = append(mounts, "/"+top)
		}
	}
	slices.Sort(mounts)
	return slices.Compact(mounts)
}
