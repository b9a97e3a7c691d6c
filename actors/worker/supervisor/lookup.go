package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/actors/worker/internal/ownpath"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/files/runnable"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// DefaultPath is the PATH of jobs when neither the job nor the worker has one.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Check returns an error if a job's program or working directory is missing or unusable on this worker. It searches
// as Start does. It cannot check a program inside an image.
func Check(spec *entropy.JobSpec) error {
	if spec.Cwd != "" {
		if err := checkDir(spec.Cwd); err != nil {
			return err
		}
	}
	if spec.Image != "" {
		return nil
	}
	_, err := lookup(spec)
	return err
}

// CheckAssignment is [Check] for an assignment. It skips the command on multi-node members that do not run it.
func CheckAssignment(a *jobs.Assignment) error {
	if !a.Guest() {
		return Check(&a.Spec)
	}
	if a.Spec.Cwd != "" {
		return checkDir(a.Spec.Cwd)
	}
	return nil
}

// PathsOf returns the paths that [Check] may touch. For a search, those are the value of PATH and the name.
func PathsOf(spec *entropy.JobSpec) (paths []string) {
	if spec.Cwd != "" {
		paths = append(paths, spec.Cwd)
	}
	switch {
	case len(spec.Command) == 0 || spec.Image != "":
		return paths
	case strings.Contains(spec.Command[0], "/"):
		return append(paths, spec.Command[0])
	}
	return append(paths, searchPath(spec), spec.Command[0])
}

func checkDir(dir string) error {
	mountguard.Ask(dir) // see askProgram
	fi, err := os.Stat(dir)
	if err == nil && fi.IsDir() {
		err = unix.Faccessat(unix.AT_FDCWD, dir, unix.X_OK, unix.AT_EACCESS)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return entropy.Errorf(entropy.CodeInvalid, "the working directory %s does not exist on this worker", dir).
			WithHint("create it there, or submit without --cwd to get a fresh scratch directory")
	case err != nil:
		return entropy.Errorf(entropy.CodeInvalid, "the working directory %s cannot be used: %v", dir, err)
	case !fi.IsDir():
		return entropy.Errorf(entropy.CodeInvalid, "the working directory %s is not a directory", dir)
	}
	return nil
}

// Lookup returns the path that a job's command currently resolves to.
func Lookup(spec *entropy.JobSpec) (string, error) { return lookup(spec) }

// lookup resolves the job's argv[0] to a file as execvp(3) would, using the job's PATH and working directory.
func lookup(spec *entropy.JobSpec) (string, error) {
	if len(spec.Command) == 0 {
		return "", entropy.Errorf(entropy.CodeInvalid, "the job has no command")
	}
	name, inCopy := spec.Command[0], hereInCopy(spec)
	if inCopy && ownpath.MayShipProgram(spec) {
		return filepath.Base(name), nil // a relative name stands for an uploaded program
	}
	if strings.Contains(name, "/") {
		return lookupPath(name, spec)
	}
	if spec.Setup != nil { // the program may be installed by the job's setup, which has not run yet
		return name, nil
	}
	path := searchPath(spec)
	if inCopy && path != workerPath() {
		path += ":" + workerPath()
	}
	var denied error
	for _, dir := range filepath.SplitList(path) {
		if !filepath.IsAbs(dir) {
			continue // the empty entry and relative ones would depend on the scratch directory
		}
		p := filepath.Join(dir, name)
		err := executable(p)
		if err == nil {
			return p, nil
		}
		if _, gone := errors.AsType[*fs.PathError](err); !gone && denied == nil {
			denied = notExecutable(p, err) // the file exists but is not executable; stat errors are skipped
		}
	}
	if denied != nil {
		return "", denied
	}
	return "", entropy.Errorf(entropy.CodeInvalid, "command %q was not found on this worker in PATH=%s", name, path).
		WithHint("install it there, give its full path, or set PATH with --env")
}

func lookupPath(name string, spec *entropy.JobSpec) (string, error) {
	if !filepath.IsAbs(name) {
		if spec.Cwd == "" || spec.Batch != nil {
			return lookupInput(name, spec)
		}
		name = filepath.Join(spec.Cwd, name)
	}
	switch err := executable(name); {
	case errors.Is(err, fs.ErrNotExist):
		return "", entropy.Errorf(entropy.CodeInvalid, "command %s does not exist on this worker", name).
			WithHint("copy it there, or choose workers that have it with --require")
	case err != nil:
		return "", notExecutable(name, err)
	}
	return name, nil
}

// lookupInput resolves a relative command among the job's inputs, the only files in a fresh working directory.
func lookupInput(name string, spec *entropy.JobSpec) (string, error) {
	clean := filepath.Clean(name)
	for i := range spec.Inputs {
		switch in := &spec.Inputs[i]; {
		case in.Path != clean || in.Dir:
		case in.Mode&0o111 == 0:
			return "", entropy.Errorf(entropy.CodeInvalid, "the input %s has no execute permission, so it cannot be run as the job's command", clean).
				WithHint("run chmod +x on your local copy, and submit again")
		default:
			return name, nil // relative to the working directory
		}
	}
	if spec.Project != nil || spec.CountInputs() > len(spec.Inputs) { // the spec does not list the files of trees and job results
		return name, nil
	}
	return "", entropy.Errorf(entropy.CodeInvalid, "command %q is relative to the working directory, which is new and contains only the job's inputs", name).
		WithHint("upload it with --input, use its absolute path on the worker, or set its directory with --cwd")
}

// notRun explains why an existing program could not be executed. The kernel's error can mislead: it reports
// "no such file" for a script whose interpreter is missing.
func notRun(path, dir string, err error) error {
	if errors.Is(err, exact.ErrChanged) {
		return fmt.Errorf("%s or the working directory %s was replaced after the allowlist check", path, dir)
	}
	file := path
	if !filepath.IsAbs(file) {
		file = filepath.Join(dir, file)
	}
	if errors.Is(err, unix.EACCES) && system.NoExec(file) {
		return &explained{why: notExecutable(file, err), cause: err}
	}
	if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOEXEC) {
		return fmt.Errorf("execute %s: %w", path, err)
	}
	p, why := runnable.Read(file)
	if missing := p.Missing(); missing != "" {
		why = entropy.Errorf(entropy.CodeInvalid, "%s requires %s, which is not installed on this worker", path, missing).
			WithHint("install it there, or choose workers that have it with --require")
	}
	if entropy.ErrorCode(why) == entropy.CodeInvalid {
		return &explained{why: why, cause: err}
	}
	return fmt.Errorf("execute %s: %w", path, err)
}

// explained wraps a kernel error with a more helpful message.
type explained struct{ why, cause error }

func (e *explained) Error() string { return e.why.Error() }
func (e *explained) Unwrap() error { return e.cause }

func notExecutable(path string, err error) error {
	if system.NoExec(path) {
		return entropy.Errorf(entropy.CodeInvalid, "command %s cannot be executed on this worker: its file system is mounted noexec", path).
			WithHint("mount it without noexec, or start a script through its interpreter, as in: sh SCRIPT")
	}
	return entropy.Errorf(entropy.CodeInvalid, "command %s cannot be executed on this worker: %v", path, err).WithHint("run chmod +x on it on the worker")
}

func searchPath(spec *entropy.JobSpec) string {
	if p, ok := spec.Env["PATH"]; ok {
		return p
	}
	return workerPath()
}

func workerPath() string { return cmp.Or(os.Getenv("PATH"), DefaultPath) }

func executable(path string) error {
	fi, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case fi.IsDir():
		return errors.New("it is a directory")
	case fi.Mode()&0o111 == 0:
		return errors.New("it has no execute permission")
	}
	askProgram(path)
	return unix.Faccessat(unix.AT_FDCWD, path, unix.X_OK, unix.AT_EACCESS)
}

// askProgram returns once the file systems of a program and of its #! interpreter have answered. While one is down, the
// caller then hangs in place of the launcher, which all runs share.
func askProgram(path string) {
	mountguard.Ask(path) // opening it proves nothing, because NFS 4 may have delegated it to this host
	if interpreter := runnable.Interpreter(path); interpreter != "" {
		mountguard.Ask(interpreter)
	}
}

// awaitScript is askProgram for one of the job's own files, which [Check] cannot see. It also returns when the run is stopped.
func (r *run) awaitScript(path string) {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_ = r.item.As.Do(func() error { askProgram(path); return nil }) // the start reports any problem
	}()
	select {
	case <-answered:
	case <-r.halted:
	}
}
