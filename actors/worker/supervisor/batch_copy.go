package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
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
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	filetree "github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// batchCopy is the state of a batch job's private copy of the submitter's directory; see package shipped.
type batchCopy struct {
	shipped.Copy
	notes  []string        // messages for the job's output
	beside []os.DirEntry   // the workspace's entries before the job started
	absent map[string]bool // see watchOldPaths
}

// noDirectory is a permanent error: no attempt of the job can get its files.
type noDirectory struct{ error }

// failDirectory marks a run as failed because its directory cannot be restored or saved.
func failDirectory(c *entropy.Completion, why string) {
	c.Outcome, c.Reason, c.Message, c.Permanent = entropy.OutcomeFailed, entropy.ReasonArtifact, cut(why), true
}

// restoreCopy restores the files of a batch job's earlier attempts or dependencies into its copy of the submitter's directory.
func (r *run) restoreCopy(c *entropy.Completion) error {
	if !r.inCopy() {
		return nil
	}
	a := &r.item.Assignment
	start, err := jobcopy.Start.Read(r.dir.Path())
	switch {
	case err != nil:
		return workerFault(err)
	case start == nil && len(shipped.Dependencies(&a.Spec)) > 0: // an earlier release sent only files; see mergeResults
		return nil
	case start == nil:
		start = new(shipped.Start)
	case start.Problem != "":
		return noDirectory{errors.New(start.Problem)}
	}
	if r.copy, err = r.newCopy(); err != nil {
		return workerFault(err)
	}
	origin := checkpoint.At(r.dir.Path()).Origin()
	err = r.item.As.Do(func() error { return r.applyStart(start, origin) })
	if errors.Is(err, os.ErrExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EISDIR) {
		return noDirectory{fmt.Errorf("a path is a directory for one job and a file for another: %w; rename it, and submit the job again", err)}
	} else if err != nil {
		return workerFault(fmt.Errorf("restore the job's directory: %w", err))
	}
	r.watchOldPaths()
	if r.copy.Ready, err = r.dir.Stamp(); err != nil {
		return workerFault(err)
	}
	if a.Guest() { // the first node saves the initial files that all nodes share
		r.placed = r.copy.Ready
	} else if c.Notes = append(c.Notes, r.copy.notes...); a.Spec.Checkpoint != nil {
		err = jobcopy.Checkpointed.Write(r.dir.Path(), &jobcopy.Running{Copy: r.copy.Copy, Placed: r.placed})
	}
	if err == nil { // reserve space now, because the job may fill the disk
		err = r.writeState(make([]byte, stateRoom+1024*len(r.copy.Start.Entries)))
	}
	if err == nil {
		r.copy.beside, err = os.ReadDir(r.dir.Path())
	}
	if err != nil {
		return workerFault(err)
	}
	return nil
}

func (r *run) newCopy() (*batchCopy, error) {
	given, script, inProject := shipped.Index{}, filepath.Clean(r.item.Assignment.Spec.Command[0]), false
	for _, layer := range slices.Backward(r.plan.Layers()) {
		m, err := layer.Manifest()
		if err != nil {
			return nil, err
		}
		if given.AddTree(m); layer == r.plan.Project {
			inProject = given[script] != nil
		}
	}
	// Remove the script's copy: it runs from the input directory, and would not be in a shared directory either.
	if !inProject && filepath.Base(script) == script && os.Remove(filepath.Join(r.workdir(), script)) == nil {
		delete(given, script)
	}
	maps.DeleteFunc(given, func(name string, _ *shipped.Entry) bool { return slurm.ResultDepth(name) > 0 })
	real, err := filepath.EvalSymlinks(r.workdir())
	return &batchCopy{Copy: shipped.Copy{Names: []string{r.workdir(), real, cmp.Or(r.shared, real)}, Given: given}}, err
}

// applyStart fills the job's working directory with the files that earlier jobs or attempts saved. It takes them from
// the job's inputs, or from the restored checkpoint if that is newer.
func (r *run) applyStart(start *shipped.Start, origin string) (err error) {
	a, from, what := &r.item.Assignment, "", "starts again from the files that it was submitted with"
	inputs := shipped.Dependencies(&a.Spec)
	if len(inputs) > 0 {
		from = filepath.Join(r.workdir(), slurm.ResultRoot(inputs[0].Into))
	}
	if r.copy.Start = start.State; !start.SavedAt.IsZero() {
		what = "continues with the files saved at " + start.SavedAt.Format(time.RFC3339)
	}
	snapshot := filepath.Join(checkpoint.At(r.dir.Path()).Job(), "restored", shipped.InCheckpoint)
	for _, saved := range a.Checkpoints {
		if origin != fmt.Sprintf("%d of attempt %d", saved.Seq, saved.Attempt) || !saved.At.After(start.SavedAt) {
			continue
		}
		if state, err := shipped.ReadSnapshot(snapshot); err == nil {
			r.copy.Start, from, what = state, snapshot, "continues with the files of its checkpoint of "+saved.At.Format(time.RFC3339)
			if a.Members > 1 {
				what += ", which lacks what the nodes after the first wrote in that attempt"
			}
		} else if !os.IsNotExist(err) {
			return err
		}
	}
	if r.copy.notes = slices.Concat(start.Notes, r.copy.Start.Conflicts); start.Lost != "" {
		r.copy.notes = append(r.copy.notes, start.Lost+"; the job "+what)
	}
	if from != "" {
		err = r.copy.Restore(from)
	}
	for _, d := range inputs {
		err = cmp.Or(err, os.RemoveAll(filepath.Join(r.workdir(), d.Into)))
	}
	return cmp.Or(err, os.RemoveAll(snapshot))
}

// inherited returns the files that this node's working directory received from earlier jobs or attempts. This node need
// not save them, because the job's first node does. On the first node, it returns nil.
func (r *run) inherited() (files []entropy.Input) {
	if r.copy == nil || !r.item.Assignment.Guest() {
		return nil
	}
	for _, e := range r.copy.Start.Entries {
		if info, err := os.Lstat(filepath.Join(r.workdir(), e.Path)); err == nil && e.Kind == filetree.File {
			files = append(files, entropy.Input{Path: e.Path, SHA256: e.SHA256, Size: info.Size()})
		}
	}
	return files
}

// failIfContinuing handles a run whose files could not all be saved. It fails the run, because later jobs or attempts
// would otherwise continue with incomplete files. If the run has already failed, or was canceled or superseded, it only
// adds a note.
func failIfContinuing(c *entropy.Completion, why string) {
	if c.Outcome == entropy.OutcomeFailed || c.Reason == entropy.ReasonCancel || c.Reason == entropy.ReasonSuperseded {
		c.Notes = append(c.Notes, cut(why))
	} else {
		failDirectory(c, why)
	}
}

const (
	stateDir  = "/copy-saved" // in the workspace
	stateRoom = 128 << 10     // bytes reserved for the entries that a run adds
)

// writeState overwrites the directory's state file in place, reusing its reserved blocks.
func (r *run) writeState(text []byte) error {
	if err := os.MkdirAll(r.dir.Path()+stateDir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(r.dir.Path()+stateDir+"/state", os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return cmp.Or(err, f.Truncate(int64(len(text))), f.Close())
}

// saveCopy adds a file that describes the state of the directory copy to the run's artifacts.
func (r *run) saveCopy(ctx context.Context, x *spool.Exit) {
	c, a := &x.Completion, &r.item.Assignment
	switch {
	case r.copy == nil || !collect.SavesCopy(&a.Spec, c):
		return
	case len(c.Artifacts) == entropy.MaxJobArtifacts:
		failIfContinuing(c, fmt.Sprintf("its directory has %d or more new or changed files; pack them into an archive", entropy.MaxJobArtifacts))
		return
	}
	var text []byte
	write := func() error {
		var state shipped.State
		err := r.item.As.Do(func() (err error) { state, err = r.copy.State(c.Artifacts, a.Guest()); return err })
		if err != nil {
			return err
		}
		text, err = json.Marshal(state)
		return cmp.Or(err, r.writeState(text))
	}
	err := write()
	for try := 0; try < 10 && system.Shortage(err) && retry.Sleep(ctx, time.Second) == nil; try++ { // the job's own files may fill the disk
		err = write()
	}
	if err != nil {
		failIfContinuing(c, "its directory could not be saved: "+err.Error())
		return
	}
	c.Artifacts = append(c.Artifacts, entropy.Artifact{Name: shipped.StateName(a.AssignmentID), SHA256: filetree.Sum(text), Size: int64(len(text))})
	x.Files = append(x.Files, spool.File{Root: r.dir.Path() + stateDir, Name: "state"})
	for i := range x.Files {
		x.Files[i].Needed = true
	}
}
