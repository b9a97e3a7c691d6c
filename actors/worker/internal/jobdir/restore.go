package jobdir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Config describes a copy of the submitter's directory. The copy is the scratch directory of the workspace.
type Config struct {
	Attempt
	Source
	Workspace workspace.Dir
	Plan      *workspace.Plan // the layers that are already in the copy
	Aliases   []string        // other paths at which the job sees the copy
	Placed    time.Time       // files changed after this time are the job's; see workspace.Wanted
}

// Source describes where the files of a copy come from. Only Aside is required.
type Source struct {
	Dir      entropy.Directory // the submitter's directory
	Host     string            // the submitter's host name
	OldPaths []string          // other paths that the directory has had
	Script   string            // the input that holds the job's script; it is removed from the copy unless the project has it too
	Aside    string            // the subdirectory for files that cannot be kept at their own paths
}

// Copy is a batch job's private copy of the submitter's directory. The methods of a nil Copy do nothing.
type Copy struct {
	Config
	start  shipped.Start
	scan   changes.Start   // how the copy differs from its layers, and what to pass on
	ready  time.Time       // when the copy was complete, by the file system's clock
	notes  []string        // messages for the job's output
	beside []os.DirEntry   // the workspace's entries before the job started
	absent map[string]bool // see watchOldPaths
}

// PermanentError means that no attempt of the job can get its files.
type PermanentError struct{ error }

// Restore completes a batch job's copy, which has the files of its earlier attempts or dependencies, with those of a newer
// checkpoint. It adds any warnings to c. Any error other than a [PermanentError] is the worker's fault.
func Restore(conf Config, c *jobs.Completion) (*Copy, error) {
	start, err := readStart(conf.Workspace)
	if err != nil {
		return nil, err
	}
	d, a, origin := &Copy{Config: conf, start: *start}, conf.Assignment, checkpoint.At(conf.Workspace.Path()).Origin()
	d.removeScript()
	what := describeStart(start)
	if err = d.As.Do(func() error { return d.restoreCheckpoint(origin, &what) }); err != nil {
		return nil, fmt.Errorf("restore the job's directory: %w", err)
	}
	real, err := filepath.EvalSymlinks(d.Workspace.Scratch())
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(append([]string{d.Workspace.Scratch(), real}, d.Aliases...), func(name string) bool { return name == "" })
	d.notes, d.scan.Copies = warnings(start, what), slices.Concat(d.OldPaths, names)
	if !a.Guest() {
		if c.Notes = append(c.Notes, d.notes...); a.Spec.Checkpoint != nil {
			err = jobcopy.Checkpointed.Write(d.Workspace.Path(), &jobcopy.Running{Names: names, Placed: d.Placed})
		}
	}
	if d.watchOldPaths(); err == nil {
		d.ready, err = d.Workspace.Stamp()
	}
	if err == nil {
		d.beside, err = os.ReadDir(d.Workspace.Path())
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// CheckStart is like [Restore] for a --here job. It returns the warnings.
func CheckStart(d workspace.Dir) ([]string, error) {
	start, err := readStart(d)
	if err != nil {
		return nil, err
	}
	return warnings(start, describeStart(start)), nil
}

func readStart(d workspace.Dir) (*shipped.Start, error) {
	start, err := jobcopy.Start.Read(d.Path())
	if start = cmp.Or(start, new(shipped.Start)); err == nil && start.Problem != "" {
		err = PermanentError{errors.New(start.Problem)}
	}
	return start, err
}

// warnings returns the messages about a job's start. The argument what says with which files the job continues.
func warnings(start *shipped.Start, what string) []string {
	list := slices.Concat(start.Notes, start.Conflicts)
	if start.Lost != "" {
		list = append(list, start.Lost+"; the job "+what)
	}
	return list
}

func describeStart(start *shipped.Start) string {
	if start.SavedAt.IsZero() {
		return "starts again from the files that it was submitted with"
	}
	return "continues with the files saved at " + start.SavedAt.Format(time.RFC3339)
}

// removeScript removes the copy of the job's script, unless the project has it. The script runs from the input directory,
// and would not be in a shared directory either.
func (d *Copy) removeScript() {
	script := filepath.Clean(d.Script)
	if _, err := os.Lstat(d.Plan.Project.Files() + "/" + script); err != nil && d.Script != "" && filepath.Base(script) == script {
		_ = os.Remove(filepath.Join(d.Workspace.Scratch(), script)) // not every command is an input
		d.scan.Removed = script
	}
}

// restoreCheckpoint applies the directory in the restored checkpoint, if that is newer than the job's start, and says so in what.
func (d *Copy) restoreCheckpoint(origin string, what *string) error {
	a, snapshot := d.Assignment, filepath.Join(checkpoint.At(d.Workspace.Path()).Job(), "restored", shipped.InCheckpoint)
	for _, saved := range a.Checkpoints {
		if !reasons.Checkpoint(saved.Seq, saved.Attempt).In(origin) || !saved.At.After(d.start.SavedAt) {
			continue
		}
		s, err := jobcopy.ReadSnapshot(snapshot)
		if os.IsNotExist(err) {
			break
		} else if err != nil {
			return err
		}
		d.scan.Restored = shipped.Index{}
		for _, e := range s.Entries {
			if e.Writer == "" {
				e.Writer, e.At = shipped.Name(&entropy.Job{ID: a.JobID, Number: a.Number, Spec: a.Spec}), saved.At
			}
			d.scan.Restored[e.Path] = &e
		}
		if *what = "continues with the files of its checkpoint of " + saved.At.Format(time.RFC3339); a.Members > 1 {
			*what += ", which lacks what the nodes after the first wrote in that attempt"
		}
		return jobcopy.RestoreSnapshot(&s, snapshot, d.Workspace.Scratch())
	}
	return os.RemoveAll(snapshot)
}

// Start returns what [changes.Scan] must know about the copy besides its layers.
func (d *Copy) Start() changes.Start {
	if d == nil {
		return changes.Start{}
	}
	return d.scan
}

// Warnings returns the messages about restored files that belong in the job's output.
func (d *Copy) Warnings() []string {
	if d == nil {
		return nil
	}
	return d.notes
}
