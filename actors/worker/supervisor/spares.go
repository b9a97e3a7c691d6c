package supervisor

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// spare is a workspace, a TMPDIR and a temporary account that successive runs reuse as long as none modifies the
// directories. The directories are renamed for each run, because agents find logs by assignment ID and remove
// directories with unknown names.
type spare struct {
	id      entropy.AssignmentID // the assignment that the directories are named after
	temp    string               // the real path of TMPDIR
	owner   owner
	array   entropy.JobID // the last run's array, or ""
	user    int           // the temporary account that owns the directories; 0 for none
	hasHome bool          // TMPDIR contains a temporary home
	marks   [5]pristine.Mark
	found   foundProgram
}

// owner identifies the jobs that may reuse each other's directories. Reuse is restricted because a renamed directory
// keeps its inode, and with it any open descriptors and watches.
type owner struct {
	tenant, submitter string
	uid, gid          int  // 0 for the worker's account and for temporary ones
	temporary         bool // see runas.Account.Own
}

// foundProgram caches the path that a job's command resolved to. The next jobs of the same array reuse it for up to
// lookupAge.
type foundProgram struct {
	query [3]string // the command's name, PATH and working directory
	path  string
	at    time.Time
}

// spares is a pool of reusable job directories. It is safe for concurrent use.
type spares struct {
	root  *workspace.Root
	users *runas.Pool
	log   *slog.Logger

	probe   sync.Once
	precise bool // see pristine.Precise

	mu   sync.Mutex
	idle []*spare // the newest last
}

// dirs returns the paths of p's directories, in the same order as their recorded states.
func (s *spares) dirs(p *spare) []string {
	d := s.root.Dir(p.id)
	if p.hasHome {
		return []string{d.Path(), d.Scratch(), d.Artifacts(), p.temp, p.temp + "/" + workspace.TempHome}
	}
	return []string{d.Path(), d.Scratch(), d.Artifacts(), p.temp}
}

// mark records the current state of p's directories, so that later modifications can be detected.
func (s *spares) mark(p *spare) {
	p.temp = s.root.OuterTemp(p.id)
	dirs := s.dirs(p)
	s.probe.Do(func() { s.precise = pristine.Precise(dirs[0]) })
	entries := [...]int{2, 0, 0, len(dirs) - 4, 0} // TMPDIR has only the home, if any
	for i, dir := range dirs {
		p.marks[i] = pristine.New(dir, entries[i], s.precise)
	}
}

// check reports whether test holds for each directory of p and its recorded state.
func (s *spares) check(p *spare, test func(*pristine.Mark, string) bool) bool {
	for i, dir := range s.dirs(p) {
		if !test(&p.marks[i], dir) {
			return false
		}
	}
	return true
}

// take finds idle directories with the given owner, preferably from the same array, and renames them for an
// assignment. It returns nil if there are none.
func (s *spares) take(id entropy.AssignmentID, of owner, array entropy.JobID) *spare {
	s.mu.Lock()
	defer s.mu.Unlock() // hold the lock until the directories are renamed; see remove
	i := slices.IndexFunc(s.idle, func(p *spare) bool { return p.owner == of && p.array == array })
	if i < 0 {
		i = slices.IndexFunc(s.idle, func(p *spare) bool { return p.owner == of })
	}
	if i < 0 {
		return nil
	}
	p := s.idle[i]
	s.idle = slices.Delete(s.idle, i, i+1)
	if old := p.id; unix.Rename(s.root.Dir(old).Path(), s.root.Dir(id).Path()) == nil {
		oldTemp := p.temp
		p.id, p.temp = id, s.root.OuterTemp(id)
		if unix.Rename(oldTemp, p.temp) == nil && s.check(p, (*pristine.Mark).Moved) {
			return p
		}
		_ = s.root.RemoveTemp(old) // the next agent removes any leftovers
	}
	s.discard(p)
	return nil
}

// keep adds unmodified directories to the pool. Their run's processes must be gone.
func (s *spares) keep(p *spare) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle = append(s.idle, p); len(s.idle) > maxFreeSlots {
		s.discard(s.idle[0])
		s.idle = slices.Delete(s.idle, 0, 1)
	}
}

// remove removes the directories of an assignment whose result has been delivered, unless they are in the pool for
// reuse.
func (s *spares) remove(id entropy.AssignmentID) error {
	s.mu.Lock()
	idle := slices.ContainsFunc(s.idle, func(p *spare) bool { return p.id == id })
	s.mu.Unlock()
	if idle {
		return nil
	}
	return s.root.Remove(id)
}

// clear removes all unused directories from the pool.
func (s *spares) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.idle {
		s.discard(p)
	}
	s.idle = nil
}

// discard removes p's directories, and then releases its temporary account.
func (s *spares) discard(p *spare) {
	if err := s.root.Remove(p.id); err != nil {
		s.log.Warn("cannot remove a workspace", slog.Any("error", err))
		return
	}
	s.users.Return(p.user)
}
