package actors_test

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// memory wraps the in-memory journal. Set its fields to inject faults.
type memory struct {
	*memjournal.Journal
	mu sync.Mutex // serializes appends, and guards the fields below

	fail     func(core.Change) error // if set, an error from it fails the append
	lie      func(core.Change) error // like fail, but the change is stored despite the error
	readOnly bool
	hold     chan struct{} // if set, appends wait until it is closed
	saves    chan struct{} // if set, each liveness save waits to receive from it

	unreadable error // the error returned when the queue is read

	prunedMembers atomic.Int64 // members to omit from each array, as if an earlier release had pruned them
}

func newMemory() *memory { return openMemory(memjournal.New()) }

func openMemory(s *memjournal.Store) *memory { return &memory{Journal: memjournal.Open(s)} }

// restart returns a journal with the same content and no taps.
func (m *memory) restart() *memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return openMemory(m.Store.Clone())
}

func (m *memory) Append(ctx context.Context, changes ...core.Change) (entropy.Position, error) {
	m.mu.Lock()
	hold := m.hold
	m.mu.Unlock()
	if hold != nil {
		<-hold
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := 0; i < len(changes) && m.fail != nil; i++ {
		if err := m.fail(changes[i]); err != nil {
			return entropy.Position{}, err
		}
	}
	position, err := m.Journal.Append(ctx, changes...)
	if err == nil && m.lie != nil {
		err = m.lie(changes[0])
	}
	return position, err
}

func (m *memory) AppendThen(change core.Change, then func(error)) {
	_, err := m.Append(context.Background(), change)
	then(err)
}

// set installs a function that can fail appends. Passing nil removes it.
func (m *memory) set(fail func(core.Change) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fail = fail
}

// watch calls f at every append.
func (m *memory) watch(f func()) { m.Tap(func([]core.Change) { f() }) }

func (m *memory) EachQueued(ctx context.Context, f func(*entropy.Job) error) error {
	if m.unreadable != nil {
		return m.unreadable
	}
	return m.Reader.EachQueued(ctx, f)
}

func (m *memory) SaveLiveness(_ context.Context, l actors.Liveness) error {
	m.mu.Lock()
	saves := m.saves
	m.mu.Unlock()
	if saves != nil {
		<-saves
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readOnly {
		return entropy.Errorf(entropy.CodeDiskFull, "full")
	}
	m.Store.SetLiveness(l)
	return nil
}

func (m *memory) ReadOnly() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.readOnly
}
