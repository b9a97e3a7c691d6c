package actors_test

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/memjournal"
	"github.com/entropy-fabric/entropy/entropytest"
)

// memory is a journal without a disk: what a real one does, at once. Its fields
// below fail may be set to make it misbehave.
type memory struct {
	entropytest.Queries
	memjournal.Reader
	mu    sync.Mutex // serializes appends, and guards the fields below
	taps  []func([]entropy.Change)
	fatal chan struct{}

	fail     func(entropy.Change) error // nil: no failure
	lie      func(entropy.Change) error // as fail, but the change is stored all the same
	readOnly bool
	hold     chan struct{} // not nil: appends wait until it is closed
	saves    chan struct{} // not nil: each save of liveness waits for a token

	unreadable error // what reading the queue gives

	prunedMembers atomic.Int64 // of each array, as if by an earlier release
}

func newMemory() *memory { return openMemory(memjournal.New()) }

func openMemory(s *memjournal.Store) *memory {
	m := &memory{Reader: memjournal.Reader{Store: s}, fatal: make(chan struct{})}
	m.Each = m.EachJob
	return m
}

// restart returns a journal with the same content and no taps.
func (m *memory) restart() *memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return openMemory(m.Store.Clone())
}

func (m *memory) Append(_ context.Context, changes ...entropy.Change) (entropy.Position, error) {
	m.mu.Lock()
	hold := m.hold
	m.mu.Unlock()
	if hold != nil {
		<-hold
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range changes {
		if err := m.check(&changes[i]); err != nil {
			return entropy.Position{}, err
		}
	}
	if _, err := m.Store.Commit(changes...); err != nil {
		return entropy.Position{}, err
	}
	for _, f := range m.taps {
		f(changes)
	}
	if m.lie != nil {
		if err := m.lie(changes[0]); err != nil {
			return entropy.Position{}, err
		}
	}
	return m.Position(), nil
}

func (m *memory) AppendThen(change entropy.Change, then func(error)) {
	_, err := m.Append(context.Background(), change)
	then(err)
}

// set makes the journal misbehave from now on; nil ends that.
func (m *memory) set(fail func(entropy.Change) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fail = fail
}

// watch calls f at every append.
func (m *memory) watch(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.taps = append(m.taps, func([]entropy.Change) { f() })
}

func (m *memory) check(ch *entropy.Change) error {
	if m.fail != nil {
		if err := m.fail(*ch); err != nil {
			return err
		}
	}
	return m.Store.Check(ch)
}

func (m *memory) Tap(f func([]entropy.Change)) { m.taps = append(m.taps, f) }

func (m *memory) Actions(_ context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	all, err := m.AllActions()
	if err != nil {
		return entropy.ActionPage{}, err
	}
	return entropytest.SelectActions(all, f)
}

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

func (m *memory) ClusterID() string      { return "test" }
func (m *memory) Fatal() <-chan struct{} { return m.fatal }

func (m *memory) ReadOnly() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.readOnly
}

// shelf is a store in memory.
type shelf struct {
	mu     sync.Mutex
	blobs  map[string][]byte
	staged map[string][]byte
	logs   map[string][]byte
}

func newShelf() *shelf {
	return &shelf{blobs: map[string][]byte{}, staged: map[string][]byte{}, logs: map[string][]byte{}}
}

func (s *shelf) Put(_ context.Context, hash string, _ int64, r io.Reader) error {
	b, err := io.ReadAll(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blobs[hash] = b
	return err
}

func (s *shelf) Missing(hashes []string) (missing []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range hashes {
		if _, ok := s.blobs[h]; !ok {
			missing = append(missing, h)
		}
	}
	return missing
}

type nopSeekCloser struct{ *bytes.Reader }

func (nopSeekCloser) Close() error { return nil }

func (s *shelf) Open(hash string) (io.ReadSeekCloser, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.blobs[hash]
	if !ok {
		return nil, 0, entropy.Errorf(entropy.CodeNotFound, "no blob %s", hash)
	}
	return nopSeekCloser{bytes.NewReader(b)}, int64(len(b)), nil
}

func (s *shelf) Stage(_ context.Context, a entropy.AssignmentID, hash string, _, _ int64, r io.Reader) (int64, error) {
	b, err := io.ReadAll(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staged[string(a)+hash] = b
	return int64(len(b)), err
}

func (s *shelf) Publish(_ context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (missing []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, art := range arts {
		if b, ok := s.staged[string(a)+art.SHA256]; ok {
			s.blobs[art.SHA256] = b
		} else if _, ok := s.blobs[art.SHA256]; !ok {
			missing = append(missing, art.SHA256)
		}
	}
	return missing, nil
}

func (s *shelf) Discard(entropy.AssignmentID) {}

func (s *shelf) AppendLog(a entropy.AssignmentID, stream string, offset int64, p []byte) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := string(a) + stream
	if have := int64(len(s.logs[k])); offset <= have && offset+int64(len(p)) > have {
		s.logs[k] = append(s.logs[k], p[have-offset:]...)
	}
	return int64(len(s.logs[k])), nil
}

func (s *shelf) SkipLog(entropy.AssignmentID, string, int64) error { return nil }

func (s *shelf) ReadLog(a entropy.AssignmentID, stream string, offset int64, limit int) ([]byte, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.logs[string(a)+stream]
	if offset >= int64(len(b)) {
		return nil, offset, nil
	}
	end := min(int64(len(b)), offset+int64(limit))
	return b[offset:end], end, nil
}

func (s *shelf) LogSize(a entropy.AssignmentID, stream string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(len(s.logs[string(a)+stream]))
}
