package supervisor

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/allow"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// startup holds the settings that a run's first process started with.
type startup struct {
	env       []string
	dir       string
	namespace userdb.Namespace // open until the run ends
	bounds    bounds
}

// execProgram finds and checks the program of an [execution]. It copies its fields from the run, so that a hung file system
// cannot block the run's lock.
type execProgram struct {
	startup
	job  jobs.Assignment
	own  []string // the directories with the job's uploaded and built files
	path string
	argv []string
	same exact.Run
}

// newExecProgram returns an execProgram, which the caller must close.
func (r *run) newExecProgram() (*execProgram, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, errAttemptEnded
	}
	p := &execProgram{startup: r.startup, job: r.item.Assignment, own: append(r.directory.view.Paths(), r.place.dir.Path(), r.place.shared)}
	if r.place.plan.Setup != nil {
		p.own = append(p.own, r.place.plan.Setup.Environment.Dir())
	}
	if p.namespace != 0 {
		fd, err := unix.FcntlInt(uintptr(p.namespace), unix.F_DUPFD_CLOEXEC, 1)
		if err != nil {
			return nil, err
		}
		p.namespace = userdb.Namespace(fd)
	}
	return p, nil
}

func (p *execProgram) close() {
	if p.namespace != 0 {
		_ = unix.Close(int(p.namespace))
	}
}

// find resolves the command with the job's mounts, account and PATH.
func (p *execProgram) find(x *execution) error {
	if b := x.run.box; b != nil {
		p.path, p.argv, p.env = b.runtime.Program, b.execCommand(x), os.Environ()
		return nil
	}
	spec := entropy.JobSpec{Command: x.request.Exec.Command, Cwd: p.dir}
	p.env = exported.Edit(slices.Clone(p.env), func(env map[string]string) {
		if spec.Env, env[envExec] = env, x.id; x.request.Exec.Term != "" {
			env["TERM"] = x.request.Exec.Term
		}
	})
	return p.namespace.Do(func() error {
		return x.run.item.As.Do(func() (err error) {
			if len(spec.Command) == 0 {
				if spec.Command = []string{shellPath}; executable(spec.Env["SHELL"]) == nil {
					spec.Command[0] = spec.Env["SHELL"]
				}
			}
			p.argv = spec.Command
			p.path, err = lookup(&spec)
			return err
		})
	})
}

// execCommand returns the runtime command that runs x in the container, with the container's user, directory and variables.
func (b *box) execCommand(x *execution) []string {
	want := x.request.Exec
	argv := []string{b.runtime.Program, "exec", "--interactive", "--env=" + envExec + "=" + x.id}
	if want.Console.TTY {
		argv = append(argv, "--tty", "--env=TERM="+cmp.Or(want.Term, "xterm"))
	}
	if len(want.Command) == 0 {
		return append(argv, b.spec.Name, shellPath)
	}
	return append(append(argv, b.spec.Name), want.Command...)
}

// check applies the allowlist, if there is one, to the job with this command in the place of its own.
func (p *execProgram) check(allowlist string) error {
	if allowlist == "" {
		return nil
	}
	var policy *allow.Policy
	file, err := allow.Open(allowlist)
	if err == nil {
		policy, err = file.Policy()
	}
	if err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "this worker runs no commands until its allowlist is fixed: %s", entropy.AsError(err).Message)
	}
	spec, program := &p.job.Spec, p.path
	spec.Command, spec.Batch = p.argv, nil
	spec.Env = nil // checked when the job started; it now also holds variables of the worker
	if slices.ContainsFunc(p.own, func(dir string) bool { return dir != "" && strings.HasPrefix(filepath.Clean(program), dir+"/") }) {
		program = filepath.Base(program) // a relative name stands for an uploaded program
	}
	return p.namespace.Do(func() (err error) {
		p.same, err = policy.Check(&p.job, program)
		return err
	})
}
