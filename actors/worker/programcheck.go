package worker

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/files/runnable"
)

// checkProgram returns an error if a command's program or working directory is missing or unusable.
func (n *Node) checkProgram(a *jobs.Assignment) error {
	if a.Spec.Handler != "" {
		return nil
	}
	return n.programs.do(a, func() error {
		own, as := *a, n.accounts.equivalentTo(a)
		check := func() error { return supervisor.CheckAssignment(&own) }
		return n.guard(acceptBudget(a)/2, func() error { return as.Do(check) }, supervisor.PathsOf(&a.Spec)...)
	})
}

// checkInterpreter returns a transient error if a job's command is one of its own scripts, and the file system of its #!
// interpreter does not respond. The job then waits without a slot. Its files must have been fetched.
func (n *Node) checkInterpreter(a *jobs.Assignment) error {
	s := &a.Spec
	if s.Handler != "" || s.Image != "" || len(s.Command) == 0 || s.Batch == nil && (s.Cwd != "" || !strings.Contains(s.Command[0], "/")) {
		return nil
	}
	interpreter, as := interpreterIn(n.dirOf(a), s.Command[0]), n.accounts.equivalentTo(a)
	if interpreter == "" {
		return nil
	}
	ask := func() error { mountguard.Ask(interpreter); return nil }
	if err := n.guard(acceptBudget(a)/4, func() error { return as.Do(ask) }, interpreter); isTemporary(err) {
		return entropy.Errorf(entropy.CodeUnavailable, "%s needs %s, but %v", s.Command[0], interpreter, err)
	}
	return nil
}

// interpreterIn returns the interpreter of a script among a workspace's inputs or in its project, or "".
func interpreterIn(d workspace.Dir, name string) string {
	if !filepath.IsLocal(name) {
		return ""
	}
	plan, _ := d.Plan() // the start reports any problem
	dirs := []string{d.Inputs()}
	for _, l := range plan.Layers() {
		dirs = append(dirs, l.Files())
	}
	for _, dir := range dirs {
		if f, err := os.OpenInRoot(dir, name); err == nil { // no link leads out of the job's files
			f.Close()
			return runnable.Interpreter(filepath.Join(dir, name))
		}
	}
	return ""
}

// programCheckAge is how long a successful check of a program also covers equal grants: about the time to take one claim.
const programCheckAge = 100 * time.Millisecond

// programCheck remembers the last grant whose program was found. The check switches accounts, which costs a dozen system
// calls, and a claim brings many members of one array. It is safe for concurrent use.
type programCheck struct {
	mu    sync.Mutex
	query [4]string // the array, the command's name, PATH and the working directory
	at    time.Time
}

// do calls check, unless an equal grant has just passed it.
func (c *programCheck) do(a *jobs.Assignment, check func() error) error {
	s := &a.Spec
	if a.Grant.Slots == 0 || s.Array == nil || len(s.Command) == 0 {
		return check()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	query := [...]string{string(s.Array.Of), s.Command[0], s.Env["PATH"], s.Cwd}
	if query == c.query && time.Since(c.at) < programCheckAge {
		return nil
	}
	err := check()
	if err == nil {
		c.query, c.at = query, time.Now()
	}
	return err
}
