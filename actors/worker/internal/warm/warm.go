// Package warm decides how long the idle interpreters of Python pools are kept.
package warm

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Timeout is how long an interpreter waits for its pool's next call.
const Timeout = 15 * time.Second

// Prefix begins an interpreter's ID, which takes the place of an assignment's for its workspace and processes.
const Prefix = "interpreter-"

// IsInterpreter reports whether an ID is that of an interpreter.
func IsInterpreter(id entropy.AssignmentID) bool { return strings.HasPrefix(string(id), Prefix) }

// Call is what an agent tells its supervisor about a pool's call.
type Call struct {
	Key      string               `json:"key"`      // equal for the calls that may share an interpreter
	Template entropy.AssignmentID `json:"template"` // the workspace with the plan for a new interpreter
	Worker   Room                 `json:"worker"`   // the worker's capacity
}

// Room is an amount of capacity.
type Room struct {
	Slots  int   `json:"slots"`
	Memory int64 `json:"memory"` // bytes
}

// Idle holds idle interpreters. The zero value is ready. It is safe for concurrent use.
type Idle[T comparable] struct {
	count atomic.Int64

	mu      sync.Mutex
	entries []*entry[T] // the oldest first
	exiting map[T]int64 // the memory of evicted interpreters, until they have exited
	worker  Room
}

type entry[T any] struct {
	value  T
	key    string
	memory int64
	timer  *time.Timer
}

// Empty reports whether no interpreter is idle or exiting after eviction. It takes no lock.
func (s *Idle[T]) Empty() bool { return s.count.Load() == 0 }

// Put adds an interpreter that has finished a call. If it is still idle after [Timeout], it is removed, and expired is called.
func (s *Idle[T]) Put(c *Call, value T, memory int64, expired func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := &entry[T]{value: value, key: c.Key, memory: memory}
	e.timer = time.AfterFunc(Timeout, func() {
		if _, ok := s.take(func(o *entry[T]) bool { return o == e }); ok {
			expired()
		}
	})
	s.entries, s.worker = append(s.entries, e), c.Worker
	s.count.Add(1)
}

// Take removes an interpreter for a call. It prefers the newest, so that surplus ones expire.
func (s *Idle[T]) Take(c *Call) (T, bool) {
	return s.take(func(e *entry[T]) bool { return e.key == c.Key })
}

func (s *Idle[T]) take(matches func(*entry[T]) bool) (value T, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, e := range slices.Backward(s.entries) {
		if matches(e) {
			return s.remove(i), true
		}
	}
	return value, false
}

func (s *Idle[T]) remove(i int) T {
	e := s.entries[i]
	e.timer.Stop()
	s.entries = slices.Delete(s.entries, i, i+1)
	s.count.Add(-1)
	return e.value
}

// Evict removes the oldest interpreters until the rest fit beside the running jobs. perSlot is how many processes
// each of the worker's slots may have. Call [Idle.Exited] for each evicted one.
// If the jobs need memory that evicted interpreters still hold, awaited lists those, including the ones from earlier calls.
func (s *Idle[T]) Evict(running Room, perSlot int) (evicted, awaited []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.exiting == nil {
		s.exiting = map[T]int64{}
	}
	for _, e := range s.entries {
		running.Memory += min(e.memory, s.worker.Memory)
	}
	for len(s.entries) > 0 && (running.Memory > s.worker.Memory || running.Slots+len(s.entries) > perSlot*s.worker.Slots) {
		e := s.entries[0]
		memory := min(e.memory, s.worker.Memory)
		running.Memory -= memory
		s.exiting[e.value] = memory
		s.count.Add(1)
		evicted = append(evicted, s.remove(0))
	}
	for _, memory := range s.exiting {
		running.Memory += memory
	}
	if running.Memory > s.worker.Memory {
		awaited = slices.Collect(maps.Keys(s.exiting))
	}
	return evicted, awaited
}

// Exited releases the memory of an evicted interpreter.
func (s *Idle[T]) Exited(value T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.exiting, value)
	s.count.Add(-1)
}
