package jobdir

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Config describes a copy of the submitter's directory. The copy is the scratch directory of the workspace.
type Config struct {
	Attempt
	Source
	Workspace workspace.Dir
	Plan      *workspace.Plan // the layers that are already in the copy
	Alias     string          // another path of the copy, or ""
	OwnPaths  []string        // further paths at which only the job sees the copy
	Placed    time.Time       // files changed after this time are the job's; see workspace.Wanted
}

// Source describes where the files of a copy come from. Only Aside is required.
type Source struct {
	Dir      entropy.Directory // the submitter's directory
	Host     string            // the submitter's host name
	OldPaths []string          // other paths that the directory has had
	Script   string            // the input that holds the job's script; it is removed from the copy unless the project has it too
	Aside    string            // the subdirectory for files that cannot be kept at their own paths
	Staged   Staged
}

// Staged locates the files of earlier jobs or attempts, which arrive among the job's inputs. Paths are relative to the copy.
type Staged struct {
	Root     string                 // the directory with the files to restore, or ""
	Dirs     []string               // the directories to remove afterwards
	Contains func(name string) bool // reports whether an input is only staged, and so is no part of the copy; nil means none is
}

// Copy is a job's private copy of the submitter's directory. The methods of a nil Copy do nothing.
type Copy struct {
	Config
	files  shipped.Copy
	notes  []string        // messages for the job's output
	beside []os.DirEntry   // the workspace's entries before the job started
	absent map[string]bool // see watchOldPaths
}

// PermanentError means that no attempt of the job can get its files.
type PermanentError struct{ error }

// Restore adds the files of a job's earlier attempts or dependencies to its copy, and any warnings to c. Any error
// other than a [PermanentError] is the worker's fault.
func Restore(conf Config, c *jobs.Completion) (*Copy, error) {
	start, err := jobcopy.Start.Read(conf.Workspace.Path())
	switch {
	case err != nil:
		return nil, err
	case start == nil && len(conf.Staged.Dirs) > 0:
		return nil, errors.New("the files of its dependencies have no description")
	case start == nil:
		start = new(shipped.Start)
	case start.Problem != "":
		return nil, PermanentError{errors.New(start.Problem)}
	}
	d, a := &Copy{Config: conf}, conf.Assignment
	if err := d.indexLayers(); err != nil {
		return nil, err
	}
	origin := checkpoint.At(d.Workspace.Path()).Origin()
	err = d.As.Do(func() error { return d.applyStart(start, origin) })
	if errors.Is(err, os.ErrExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EISDIR) {
		return nil, PermanentError{fmt.Errorf("a path is a directory for one job and a file for another: %w; rename it, and submit the job again", err)}
	} else if err != nil {
		return nil, fmt.Errorf("restore the job's directory: %w", err)
	}
	d.watchOldPaths()
	if d.files.Ready, err = d.Workspace.Stamp(); err != nil {
		return nil, err
	}
	if a.Guest() { // the first node saves the initial files that all nodes share
		d.Placed = d.files.Ready
	} else if c.Notes = append(c.Notes, d.notes...); a.Spec.Checkpoint != nil {
		err = jobcopy.Checkpointed.Write(d.Workspace.Path(), &jobcopy.Running{Copy: d.files, Placed: d.Placed})
	}
	if err == nil { // reserve space now, because the job may fill the disk
		err = d.writeState(make([]byte, stateRoom+1024*len(d.files.Start.Entries)))
	}
	if err == nil {
		d.beside, err = os.ReadDir(d.Workspace.Path())
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// CheckStart is like [Restore] for a copy that already has the files of its predecessors. It returns the warnings.
func CheckStart(d workspace.Dir) (warnings []string, _ error) {
	start, err := jobcopy.Start.Read(d.Path())
	switch {
	case err != nil || start == nil:
		return nil, err
	case start.Problem != "":
		return nil, PermanentError{errors.New(start.Problem)}
	case start.Lost != "":
		warnings = []string{start.Lost + "; the job " + describeStart(start)}
	}
	return slices.Concat(start.Notes, start.Conflicts, warnings), nil
}

func describeStart(start *shipped.Start) string {
	if start.SavedAt.IsZero() {
		return "starts again from the files that it was submitted with"
	}
	return "continues with the files saved at " + start.SavedAt.Format(time.RFC3339)
}

// indexLayers records the files that the job was submitted with.
func (d *Copy) indexLayers() error {
	given, script, inProject := shipped.Index{}, filepath.Clean(d.Script), false
	for _, layer := range slices.Backward(d.Plan.Layers()) {
		m, err := layer.Manifest()
		if err != nil {
			return err
		}
		if given.AddTree(m); layer == d.Plan.Project {
			inProject = given[script] != nil
		}
	}
	// Remove the script's copy: it runs from the input directory, and would not be in a shared directory either.
	if d.Script != "" && !inProject && filepath.Base(script) == script && os.Remove(filepath.Join(d.Workspace.Scratch(), script)) == nil {
		delete(given, script)
	}
	if d.Staged.Contains != nil {
		maps.DeleteFunc(given, func(name string, _ *shipped.Entry) bool { return d.Staged.Contains(name) })
	}
	real, err := filepath.EvalSymlinks(d.Workspace.Scratch())
	d.files = shipped.Copy{Names: append([]string{d.Workspace.Scratch(), real, cmp.Or(d.Alias, real)}, d.OwnPaths...), Given: given}
	return err
}

// applyStart fills the job's working directory with the files that earlier jobs or attempts saved. It takes them from
// the job's inputs, or from the restored checkpoint if that is newer.
func (d *Copy) applyStart(start *shipped.Start, origin string) (err error) {
	a, from, what := d.Assignment, "", describeStart(start)
	if d.Staged.Root != "" {
		from = filepath.Join(d.Workspace.Scratch(), d.Staged.Root)
	}
	d.files.Start = start.State
	snapshot := filepath.Join(checkpoint.At(d.Workspace.Path()).Job(), "restored", shipped.InCheckpoint)
	for _, saved := range a.Checkpoints {
		if !reasons.Checkpoint(saved.Seq, saved.Attempt).In(origin) || !saved.At.After(start.SavedAt) {
			continue
		}
		if state, err := shipped.ReadSnapshot(snapshot); err == nil {
			d.files.Start, from, what = state, snapshot, "continues with the files of its checkpoint of "+saved.At.Format(time.RFC3339)
			if a.Members > 1 {
				what += ", which lacks what the nodes after the first wrote in that attempt"
			}
		} else if !os.IsNotExist(err) {
			return err
		}
	}
	if d.notes = slices.Concat(start.Notes, d.files.Start.Conflicts); start.Lost != "" {
		d.notes = append(d.notes, start.Lost+"; the job "+what)
	}
	if from != "" {
		err = d.files.Restore(from)
	}
	for _, dir := range d.Staged.Dirs {
		err = cmp.Or(err, os.RemoveAll(filepath.Join(d.Workspace.Scratch(), dir)))
	}
	return cmp.Or(err, os.RemoveAll(snapshot))
}

// Warnings returns the messages about restored files that belong in the job's output.
func (d *Copy) Warnings() []string {
	if d == nil {
		return nil
	}
	return d.notes
}
