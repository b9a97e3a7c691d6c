package supervisor

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/changes"
)

const (
	copyTTL        = 30 * time.Second // how long a copy waits for another member
	maxCopyEntries = 500_000          // bounds the memory for the copies that no run uses
)

// projectCopy is a working directory that successive members of an array use, on a worker that cannot mount their project.
type projectCopy struct {
	*pristine.Copy
	array   entropy.JobID
	project workspace.Layer
	idle    bool // its run's files were delivered, and it has moved to the pool's directory
}

// touched is like [workspace.Touched].
func (c *projectCopy) touched(dir string) map[string]bool {
	touched := c.Touched(dir)
	for name := range touched {
		for i := strings.LastIndexByte(name, '/'); i > 0 && changes.InGit(name[:i]); i = strings.LastIndexByte(name, '/') {
			delete(touched, name) // a scan must meet a repository at its top
			name = name[:i]
			touched[name] = true
		}
	}
	return touched
}

// copies is a pool of project copies. It is safe for concurrent use.
type copies struct {
	dir string // holds the idle ones
	log *slog.Logger

	mu      sync.Mutex
	last    map[entropy.AssignmentID]*projectCopy // by the run that used them last
	entries int
}

func (s *copies) path(id entropy.AssignmentID) string { return filepath.Join(s.dir, string(id)) }

// fill gives an empty working directory the files of a project. If it can, it resets the copy of an earlier member.
func (s *copies) fill(d workspace.Dir, plan *workspace.Plan, array entropy.JobID) (*projectCopy, error) {
	if id, c := s.take(func(_ entropy.AssignmentID, c *projectCopy) bool {
		return c.array == array && c.project == plan.Project
	}); c != nil {
		if c.idle = false; c.Reset(s.path(id)) == nil && unix.Rename(s.path(id), d.Scratch()) == nil {
			return c, nil
		}
		s.remove(s.path(id))
	}
	m, err := plan.Project.Manifest()
	if err == nil {
		err = d.Fill(context.Background(), plan, true, false)
	}
	if err != nil {
		return nil, err
	}
	return &projectCopy{Copy: pristine.NewCopy(d.Scratch(), plan.Project.Files(), m.Entries), array: array, project: plan.Project}, nil
}

// take removes an idle copy from the pool, and returns nil if none matches.
func (s *copies) take(matches func(entropy.AssignmentID, *projectCopy) bool) (entropy.AssignmentID, *projectCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, c := range s.last {
		if c.idle && matches(id, c) {
			s.forget(id)
			return id, c
		}
	}
	return "", nil
}

func (s *copies) forget(id entropy.AssignmentID) {
	s.entries -= s.last[id].Len()
	delete(s.last, id)
}

// offer registers the copy of a run whose processes are gone.
func (s *copies) offer(id entropy.AssignmentID, c *projectCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries+c.Len() <= maxCopyEntries {
		s.last[id], s.entries = c, s.entries+c.Len()
	}
}

// keep moves an offered copy out of a workspace whose result has been delivered.
func (s *copies) keep(id entropy.AssignmentID, d workspace.Dir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.last[id]
	if c == nil || c.idle {
		return
	}
	if c.idle = os.MkdirAll(s.dir, 0o700) == nil && unix.Rename(d.Scratch(), s.path(id)) == nil; !c.idle {
		s.forget(id)
		return
	}
	time.AfterFunc(copyTTL, func() {
		if _, c := s.take(func(other entropy.AssignmentID, _ *projectCopy) bool { return other == id }); c != nil {
			s.remove(s.path(id))
		}
	})
}

// clear removes all idle copies, also those of an earlier supervisor.
func (s *copies) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last, s.entries = map[entropy.AssignmentID]*projectCopy{}, 0
	s.remove(s.dir)
}

func (s *copies) remove(path string) {
	if err := workspace.RemoveAll(path); err != nil {
		s.log.Warn("cannot remove a copy of a project", slog.Any("error", err))
	}
}
