package artifact

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// minEvidence is the minimum size, in bytes, that a file counts toward Config.MaxEvidence, the limit on unpublished
// uploads kept for inspection. With this minimum, the size limit also limits the number of files.
const minEvidence = 4 << 10

// Discard aborts an assignment's uploads and moves its unpublished files, if any, to the evidence directory, where an
// operator can inspect them. The oldest files there are removed to stay within Config.MaxEvidence. A failure is logged,
// and the files then stay staged until [Store.Sweep].
func (s *Store) Discard(a entropy.AssignmentID) {
	if core.ValidateID("assignment id", string(a)) != nil || s.enter() != nil {
		return // an invalid ID has no files, and a closed store is swept after the next start
	}
	defer s.leave()
	defer s.room.Release(string(a))
	st, err := s.acquire(a)
	if err == nil {
		st.publishing.Lock()
		st.closeFiles()
		err = s.setAside(a)
		s.mu.Lock()
		if s.staging[a] == st {
			delete(s.staging, a)
		}
		s.mu.Unlock()
		st.publishing.Unlock()
		s.release(a, st)
	}
	if err != nil {
		s.conf.Logger.Warn("cannot remove staged files", "assignment_id", string(a), "error", err)
	}
}

// setAside moves an assignment's staged files to the evidence directory, which keeps them for inspection.
func (s *Store) setAside(a entropy.AssignmentID) error {
	from, to := s.path(stageDir, string(a)), s.path(evidenceDir, string(a))
	if err := os.Remove(from); err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil // the assignment has no staged files
	}
	if err := s.disk.rename(from, to); err != nil {
		if err := s.mergeInto(from, to); err != nil {
			return err
		}
	}
	now := time.Now()
	if err := os.Chtimes(to, now, now); err != nil {
		return err
	}
	item, err := measureDir(to, string(a))
	if err != nil {
		return err
	}
	return s.removeEvidence(s.evidence.add(item, s.conf.MaxEvidence))
}

// mergeInto moves staged files into an assignment's existing evidence directory.
func (s *Store) mergeInto(from, to string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := s.disk.rename(from+"/"+f.Name(), to+"/"+f.Name()); err != nil {
			return err
		}
	}
	return os.Remove(from)
}

// Sweep removes uploads that were never published: those that [Store.Discard] kept for inspection before olderThan, and
// those that are still staged but have not changed since then. It returns the number of assignments cleared. If it
// removes a live assignment's files, Publish reports them missing and the worker sends them again.
func (s *Store) Sweep(olderThan time.Time) (removed int, err error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	old := s.evidence.takeOlder(olderThan)
	if err := s.removeEvidence(old); err != nil {
		return 0, s.fault("sweep evidence", err)
	}
	if err := s.dropOwners(olderThan); err != nil {
		return len(old), err
	}
	removed, err = s.sweepAllStaged(olderThan)
	return len(old) + removed, err
}

// sweepAllStaged removes old staged files, except those of results that wait for disk space.
func (s *Store) sweepAllStaged(olderThan time.Time) (removed int, err error) {
	staged, err := os.ReadDir(s.path(stageDir))
	if err != nil {
		return 0, s.fault("sweep staged files", err)
	}
	for _, e := range staged {
		if s.room.Waits(e.Name()) {
			continue
		}
		ok, err := s.sweepStaged(entropy.AssignmentID(e.Name()), olderThan)
		if err != nil {
			return removed, s.fault("sweep staged files", err)
		}
		if ok {
			s.room.Release(e.Name())
			removed++
		}
	}
	return removed, nil
}

// sweepStaged removes an assignment's staged files if all are old and none is in use. It first renames the
// directory, so that a concurrent upload starts from scratch.
func (s *Store) sweepStaged(a entropy.AssignmentID, olderThan time.Time) (bool, error) {
	from := s.path(stageDir, string(a))
	item, err := measureDir(from, string(a))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !item.at.Before(olderThan) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	to, err := os.MkdirTemp(s.path(tempDir), "sweep-*")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(to)
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.staging[a]; st != nil {
		if st.refs > 0 {
			return false, nil
		}
		st.closeFiles()
		delete(s.staging, a)
	}
	return true, s.disk.rename(from, to+"/"+string(a))
}

func (s *Store) removeEvidence(items []evidenceItem) error {
	var errs []error
	for _, it := range items {
		errs = append(errs, os.RemoveAll(s.path(evidenceDir, it.name)))
	}
	return errors.Join(errs...)
}

// evidence tracks the size and age of the unpublished uploads that are kept for inspection after their assignments have
// ended.
type evidence struct {
	mu    sync.Mutex
	bytes int64
	items []evidenceItem // oldest first, one per assignment
}

type evidenceItem struct {
	name  string
	bytes int64
	at    time.Time
}

// measureDir returns the total size and latest modification time of a directory's files.
func measureDir(dir, name string) (evidenceItem, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return evidenceItem{}, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return evidenceItem{}, err
	}
	it := evidenceItem{name: name, at: info.ModTime()}
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			continue // removed meanwhile
		}
		it.bytes += max(info.Size(), minEvidence)
		if info.ModTime().After(it.at) {
			it.at = info.ModTime()
		}
	}
	return it, nil
}

func (e *evidence) load(dir string) error {
	dirs, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, d := range dirs {
		it, err := measureDir(dir+"/"+d.Name(), d.Name())
		if err != nil {
			return err
		}
		e.items = append(e.items, it)
		e.bytes += it.bytes
	}
	slices.SortFunc(e.items, func(a, b evidenceItem) int { return a.at.Compare(b.at) })
	return nil
}

// add records a new item and returns the oldest items, which must be removed to stay within the limit.
func (e *evidence) add(it evidenceItem, limit int64) (evicted []evidenceItem) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.items = slices.DeleteFunc(e.items, func(o evidenceItem) bool {
		if o.name == it.name {
			e.bytes -= o.bytes
		}
		return o.name == it.name
	})
	e.items, e.bytes = append(e.items, it), e.bytes+it.bytes
	n := 0
	for ; n < len(e.items) && e.bytes > limit; n++ {
		e.bytes -= e.items[n].bytes
	}
	evicted, e.items = slices.Clone(e.items[:n]), e.items[n:]
	return evicted
}

func (e *evidence) takeOlder(t time.Time) (old []evidenceItem) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.items = slices.DeleteFunc(e.items, func(it evidenceItem) bool {
		if it.at.Before(t) {
			old, e.bytes = append(old, it), e.bytes-it.bytes
			return true
		}
		return false
	})
	return old
}
