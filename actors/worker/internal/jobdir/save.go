package jobdir

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	filetree "github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Inherited returns the files that this node's working directory received from earlier jobs or attempts. This node need
// not save them, because the job's first node does. On the first node, it returns nil.
func (d *Copy) Inherited() (files []entropy.Input) {
	if d == nil || !d.Assignment.Guest() {
		return nil
	}
	for _, e := range d.files.Start.Entries {
		if info, err := os.Lstat(filepath.Join(d.Workspace.Scratch(), e.Path)); err == nil && e.Kind == filetree.File {
			files = append(files, entropy.Input{Path: e.Path, SHA256: e.SHA256, Size: info.Size()})
		}
	}
	return files
}

const (
	stateDir  = "/copy-saved" // in the workspace
	stateRoom = 128 << 10     // bytes reserved for the entries that a run adds
)

// writeState overwrites the directory's state file in place, reusing its reserved blocks.
func (d *Copy) writeState(text []byte) error {
	if err := os.MkdirAll(d.Workspace.Path()+stateDir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(d.Workspace.Path()+stateDir+"/state", os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return cmp.Or(err, f.Truncate(int64(len(text))), f.Close())
}

// Save adds a file that describes the state of the directory copy to the run's artifacts, which must
// already list the new and changed files.
func (d *Copy) Save(ctx context.Context, x *spool.Exit) {
	if d == nil {
		return
	}
	c, a := &x.Completion, d.Assignment
	switch {
	case !collect.SavesCopy(&a.Spec, c):
		return
	case len(c.Artifacts) == jobs.MaxJobArtifacts:
		failIfContinuing(c, fmt.Sprintf("its directory has %d or more new or changed files; pack them into an archive", jobs.MaxJobArtifacts))
		return
	}
	var text []byte
	write := func() error {
		var state shipped.State
		err := d.As.Do(func() (err error) { state, err = d.files.State(c.Artifacts, a.Guest()); return err })
		if err != nil {
			return err
		}
		text, err = json.Marshal(state)
		return cmp.Or(err, d.writeState(text))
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
	x.Files = append(x.Files, spool.File{Root: d.Workspace.Path() + stateDir, Name: "state"})
	for i := range x.Files {
		x.Files[i].Needed = true
	}
}
