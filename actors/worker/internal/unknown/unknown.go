// Package unknown remembers the ended attempts of which the control plane has no record, as after a restore, for as
// long as the worker keeps their files.
package unknown

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// Limits of the jobs that a heartbeat names.
const (
	maxPerTenant = 64
	maxReported  = 256
)

// Owner tells whose job an attempt belongs to.
type Owner struct {
	Tenant    string `json:"tenant,omitempty"`
	Submitter string `json:"by,omitempty"`
	JobName   string `json:"name,omitempty"`
}

// OwnerOf returns the owner of an assignment.
func OwnerOf(a *jobs.Assignment) Owner {
	return Owner{cmp.Or(a.Spec.Tenant, jobs.DefaultTenant), a.Submitter, a.Spec.Name}
}

// Store holds a record of each attempt. It is safe for concurrent use, and its readers never wait for the disk.
type Store struct {
	dir string

	mu   sync.Mutex
	jobs map[entropy.AssignmentID]jobs.UnknownJob
}

// New returns an empty store, which creates dir when it is first needed.
func New(dir string) *Store {
	return &Store{dir: dir, jobs: make(map[entropy.AssignmentID]jobs.UnknownJob)}
}

// Load reads the records of earlier agents. It skips an unreadable one, which is written again when its result is refused again.
func (s *Store) Load() {
	list, _ := os.ReadDir(s.dir)
	for _, e := range list {
		var j jobs.UnknownJob
		if _, err := atomicfile.ReadJSON(filepath.Join(s.dir, e.Name()), &j); err == nil && e.Name() == string(j.AssignmentID)+".json" {
			s.set(&j)
		}
	}
}

func (s *Store) set(j *jobs.UnknownJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jobs[j.AssignmentID] = *j
}

// Get returns the record of an attempt.
func (s *Store) Get(id entropy.AssignmentID) (jobs.UnknownJob, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j, ok := s.jobs[id]
	return j, ok
}

// Add records an attempt, sets j.Until, and writes the files that are not empty into j.Directory. It replaces a
// directory without content by one of its own, because an untouched workspace goes to the next job. A repeated call
// does not extend the time. After an error the attempt is still reported, but is never due.
func (s *Store) Add(j *jobs.UnknownJob, files map[string][]byte, now time.Time) error {
	earlier, _ := s.Get(j.AssignmentID)
	j.Until = cmp.Or(earlier.Until, now.Add(shipped.KeptDays*24*time.Hour).UTC())
	if !hasContent(j.Directory) {
		j.Directory = s.path(j.AssignmentID)
	}
	defer s.set(j)
	err := errors.Join(os.MkdirAll(s.dir, 0o700), os.MkdirAll(j.Directory, 0o700))
	for name, content := range files {
		if len(content) > 0 && err == nil {
			err = atomicfile.Write(filepath.Join(j.Directory, name), content, 0o600)
		}
	}
	if err != nil {
		return err
	}
	return atomicfile.WriteJSON(s.path(j.AssignmentID)+".json", j, 0o600)
}

func (s *Store) path(id entropy.AssignmentID) string { return filepath.Join(s.dir, string(id)) }

// hasContent reports whether dir holds more than empty directories.
func hasContent(dir string) bool {
	list, _ := os.ReadDir(dir)
	return slices.ContainsFunc(list, func(e fs.DirEntry) bool {
		if !e.IsDir() {
			return true
		}
		below, err := os.ReadDir(filepath.Join(dir, e.Name()))
		return len(below) > 0 || errors.Is(err, fs.ErrPermission)
	})
}

// Remove deletes the record of an attempt, if there is one, and the directory that Add may have made for it.
func (s *Store) Remove(id entropy.AssignmentID) error {
	s.mu.Lock()
	_, ok := s.jobs[id]
	delete(s.jobs, id)
	s.mu.Unlock()
	if !ok {
		return nil
	}
	return errors.Join(os.RemoveAll(s.path(id)), os.RemoveAll(s.path(id)+".json"))
}

func (s *Store) list() []jobs.UnknownJob {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.jobs), func(a, b jobs.UnknownJob) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) })
}

// Due returns the attempts whose time is up, or whose directory was deleted or moved away.
func (s *Store) Due(now time.Time) []jobs.UnknownJob {
	return slices.DeleteFunc(s.list(), func(j jobs.UnknownJob) bool {
		_, unsaved := os.Lstat(s.path(j.AssignmentID) + ".json")
		_, err := os.Lstat(j.Directory)
		return unsaved != nil || now.Before(j.Until) && !errors.Is(err, fs.ErrNotExist)
	})
}

// Report returns the list for a heartbeat. It names at least one job of each tenant, and counts those that it omits.
func (s *Store) Report() (report []jobs.UnknownJob) {
	count, last := map[string]int{}, map[string]int{}
	for _, j := range s.list() {
		if n := count[j.Tenant]; n >= maxPerTenant || n > 0 && len(report) >= maxReported {
			report[last[j.Tenant]].More++
			continue
		}
		count[j.Tenant]++
		last[j.Tenant], report = len(report), append(report, j)
	}
	return report
}
