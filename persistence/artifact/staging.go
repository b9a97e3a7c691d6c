package artifact

import (
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// staging is an assignment's staging area. At most one exists per assignment at a time.
// The lock order is publishing, moving, Store.mu, mu, staged.mu.
type staging struct {
	refs      int  // reference count; guarded by Store.mu
	published bool // it may be dropped from memory when refs is 0; guarded by Store.mu

	publishing sync.RWMutex // held by one Publish or Discard, or shared by calls of StageMany
	moving     sync.Mutex   // held while StageMany renames, so that a repeated call counts no file twice

	mu    sync.Mutex
	gone  bool               // discarded; current users must stop
	files map[string]*staged // unfinished uploads, by hash
	count int                // files on disk

	quota sync.Mutex
	bytes int64 // the total size of the files on disk
}

// acquire returns an assignment's staging area, loading it from disk if necessary. The caller must call release.
func (s *Store) acquire(a entropy.AssignmentID) (*staging, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.staging[a]; st != nil {
		st.refs++
		return st, nil
	}
	left, err := os.ReadDir(s.path(stageDir, string(a)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	st := &staging{refs: 1, files: make(map[string]*staged), count: len(left)}
	for _, e := range left {
		if info, err := e.Info(); err == nil {
			st.bytes += info.Size()
		}
	}
	s.staging[a] = st
	return st, nil
}

// release drops a reference to a staging area, and evicts the area from memory once it is published and unused.
// Unfinished uploads stay in memory, with their running hashes, until they are complete or discarded.
func (s *Store) release(a entropy.AssignmentID, st *staging) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.refs--; st.refs == 0 && st.published && st.idle() && s.staging[a] == st {
		delete(s.staging, a)
	}
}

// emptied updates a staging area's size and file count after Publish has moved files out of it, and marks it as
// published.
func (s *Store) emptied(a entropy.AssignmentID, st *staging, moves []move) {
	for _, m := range moves {
		st.free(m.size)
	}
	st.mu.Lock()
	st.count = max(0, st.count-len(moves))
	st.mu.Unlock()
	s.mu.Lock()
	st.published = true
	s.mu.Unlock()
	os.Remove(s.path(stageDir, string(a))) // fails, as intended, unless the directory is empty
}

// join returns the staged file for an artifact and registers the caller as a user. The caller must call the method
// part when done.
func (st *staging) join(a entropy.AssignmentID, sum, path string) (*staged, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.gone {
		return nil, discarded(a)
	}
	f := st.files[sum]
	if f == nil {
		f = &staged{sum: sum, path: path}
		if !f.exists() {
			if st.count >= jobs.MaxJobArtifacts {
				return nil, entropy.Errorf(entropy.CodeTooLarge, "the assignment has %d files staged already", st.count).
					WithHint("produce fewer artifacts, or pack them into an archive")
			}
			st.count++
		}
		st.files[sum] = f
	}
	f.users++
	return f, nil
}

// part undoes join, and closes the file when its last user is done.
func (st *staging) part(f *staged) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if f.users--; f.users > 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.close()
	if f.whole {
		delete(st.files, f.sum)
	}
}

// closeFiles aborts all uploads in progress and rejects new ones.
func (st *staging) closeFiles() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.gone = true
	for _, f := range st.files {
		f.mu.Lock()
		f.gone = true
		f.close()
		f.mu.Unlock()
	}
}

func (st *staging) idle() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return len(st.files) == 0
}

// reserve makes room for n more bytes unless that would exceed the limit.
func (st *staging) reserve(n, limit int64) bool {
	st.quota.Lock()
	defer st.quota.Unlock()
	if st.bytes+n > limit {
		return false
	}
	st.bytes += n
	return true
}

func (st *staging) free(n int64) {
	st.quota.Lock()
	defer st.quota.Unlock()
	st.bytes = max(0, st.bytes-n)
}
