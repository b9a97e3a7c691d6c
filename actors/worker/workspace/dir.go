// Package workspace manages each assignment's directories on a worker: its working directory, inputs, artifacts and
// logs.
//
//	<state>/work/<assignment>/scratch          the working directory
//	<state>/work/<assignment>/artifacts        ENTROPY_ARTIFACT_DIR
//	<state>/work/<assignment>/inputs           ENTROPY_INPUT_DIR, if there are inputs
//	<state>/work/<assignment>/stdout, stderr   logs, unless a short job wrote only a few lines
//	<state>/tmp/<eight characters>             TMPDIR, while the job runs
//	<state>/work/<assignment>/T                TMPDIR instead, if the workspace is mounted
//
// A workspace is created before its assignment starts, and removed after the control plane's verdict on the result.
package workspace

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// workDir is the subdirectory of the state directory that holds the workspaces.
const workDir = "work"

// scratchDir is the working directory of an assignment, in its workspace.
const scratchDir = "scratch"

// The names of an assignment's output streams.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

// Root is a worker's directory of workspaces. Its methods may be called from any
// goroutine.
type Root struct {
	path  string
	empty string // emptyInputsBeside(path)
	temps temps

	// Set only by OpenShared.
	shared, state string
	before        string // the previous, unshared location, if workspaces remain there
}

// OpenRoot opens the directory of workspaces in a worker's state directory, creating it if needed.
func OpenRoot(state string) (*Root, error) {
	abs, err := filepath.Abs(state)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(abs, workDir)
	r := &Root{path: path, empty: emptyInputsBeside(path), temps: newTemps(abs)}
	if err := os.MkdirAll(r.path, 0o700); err != nil {
		return nil, fmt.Errorf("make work directory: %w", err)
	}
	if err := os.MkdirAll(r.empty, 0o555); err != nil {
		return nil, fmt.Errorf("make work directory: %w", err)
	}
	return r, nil
}

// emptyInputsBeside returns the input directory of every assignment without inputs, given the directory of workspaces.
func emptyInputsBeside(path string) string {
	parent, _ := filepath.Split(path)
	return parent + "no-inputs"
}

// Make makes the workspace of an assignment.
func (r *Root) Make(id entropy.AssignmentID) (Dir, error) {
	d := r.Dir(id)
	return d, d.Make()
}

// Remove removes the workspace and the temporary directory of an assignment.
func (r *Root) Remove(id entropy.AssignmentID) error {
	return errors.Join(r.RemoveTemp(id), r.Dir(id).Remove())
}

// NoArtifacts reports whether the artifact directory is empty.
func (d Dir) NoArtifacts() bool { return pristine.Empty(d.Artifacts()) }

// Dir returns the workspace of an assignment. The id must be valid, see
// [core.ValidateID]: it becomes a file name.
func (r *Root) Dir(id entropy.AssignmentID) Dir {
	if r.before != "" {
		if old := filepath.Join(r.before, string(id)); unix.Access(old, unix.F_OK) == nil {
			return Dir{path: old, empty: r.empty}
		}
	}
	return Dir{path: r.path + "/" + string(id), empty: r.empty, shared: r.shared != ""}
}

// Sweep removes the workspaces and temporary directories of assignments for which keep returns false.
func (r *Root) Sweep(keep func(entropy.AssignmentID) bool, log *slog.Logger) {
	// Jobs may start meanwhile, and each creates its workspace before its TMPDIR. List the temporary directories first,
	// so that the workspace of each listed one is also found below.
	temps, _ := os.ReadDir(r.temps.dir) // it does not exist until the first job
	list, err := os.ReadDir(r.path)
	if err != nil {
		log.Warn("cannot list leftover workspaces", slog.Any("error", err))
		return
	}
	if r.before != "" {
		old, _ := os.ReadDir(r.before) // it may be gone by now
		list = append(list, old...)
	}
	kept := map[string]bool{}
	for _, e := range list {
		id := entropy.AssignmentID(e.Name())
		if keep(id) {
			kept[shortName(e.Name())], kept[filepath.Base(r.temps.workspaceLink(id))] = true, true
			continue
		}
		if err := r.Dir(id).Remove(); err != nil {
			log.Warn("cannot remove a leftover workspace", slog.Any("error", err))
		}
	}
	if err := r.temps.sweep(temps, kept); err != nil {
		log.Warn("cannot remove a leftover temporary directory", slog.Any("error", err))
	}
}

// Dir is the workspace of one assignment.
type Dir struct {
	path, empty string
	shared      bool // it is in the directory for jobs that run under other accounts
}

// At returns the existing workspace at a path.
func At(path string) Dir { return Dir{path: path} }

// Path returns the path of the workspace.
func (d Dir) Path() string { return d.path }

// Scratch returns the assignment's own working directory.
func (d Dir) Scratch() string { return d.path + "/" + scratchDir }

// Artifacts returns the artifact directory. Every file that the job leaves there becomes an artifact.
func (d Dir) Artifacts() string { return d.path + "/artifacts" }

// Inputs returns the directory of the inputs.
func (d Dir) Inputs() string { return d.path + "/inputs" }

// Stdin returns the path of the job's standard input, if it has one.
func (d Dir) Stdin() string { return d.path + "/" + jobs.StdinPath }

// InputsOrEmpty returns the directory of the inputs, or an empty one that all
// assignments without inputs share.
func (d Dir) InputsOrEmpty(n int) string {
	if n == 0 {
		return d.empty
	}
	return d.Inputs()
}

// Log returns the path of an output stream's log file. The file may not exist.
func (d Dir) Log(stream string) string { return d.path + "/" + stream }

// Make creates the workspace, keeping any directories that already exist.
func (d Dir) Make() error {
	for _, p := range []string{d.path, d.Scratch(), d.Artifacts()} {
		err := os.Mkdir(p, 0o700)
		if errors.Is(err, fs.ErrNotExist) {
			d.remakeRoot()
			err = os.Mkdir(p, 0o700)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("make workspace: %w", err)
		}
	}
	return nil
}

// remakeRoot tries to recreate the parent directory of the workspaces after it was deleted. It never creates the state
// directory, which may be on an unmounted disk.
func (d Dir) remakeRoot() {
	if root := filepath.Dir(d.path); !d.shared {
		_ = os.Mkdir(root, 0o700)
	} else if makePassable(filepath.Dir(root)) == nil { // another account may have recreated the shared directory
		_ = makePassable(root)
	}
}

// Remove removes the workspace and all that is in it. It is not an error if it
// does not exist.
func (d Dir) Remove() error {
	if unix.Access(d.path, unix.F_OK) == unix.ENOENT {
		return nil
	}
	// Most jobs leave their directories empty, so try rmdir before walking the tree.
	_ = unix.Rmdir(d.Scratch())
	_ = unix.Rmdir(d.Artifacts())
	if err := unix.Rmdir(d.path); err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err := d.Unmount(); err != nil {
		return err
	}
	return removeAll(d.path)
}

// removeAll removes a tree, including directories whose permissions a job has removed.
func removeAll(path string) error {
	if err := os.Remove(path); err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	parent, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	if err := jobfs.RemoveAll(parent, filepath.Base(path)); err != nil {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}
