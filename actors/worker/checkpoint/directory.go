package checkpoint

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// copyDir is where a batch job's changed working files are collected before they are added to a checkpoint.
const copyDir = "saving/directory"

// addDirectory adds the files that a batch job changed in its shipped directory (its copy of the submitter's directory)
// to the checkpoint in entryDir. It does nothing if the checkpoint already contains them.
func (d Dir) addDirectory(name string, limit int64) error {
	running, err := jobcopy.Checkpointed.Read(d.work)
	if running == nil || err != nil {
		return err
	}
	return d.within(func(work *os.Root) error {
		parent := entryDir
		if info, err := work.Lstat(entryDir + "/" + name); err == nil && info.IsDir() {
			parent += "/" + name
		}
		if _, err := work.Lstat(parent + "/" + shipped.InCheckpoint); err == nil {
			return nil
		}
		defer func() { _ = jobfs.RemoveAll(work, copyDir) }() // the next call removes any leftovers
		if err := cmp.Or(jobfs.RemoveAll(work, copyDir), work.Mkdir(copyDir, 0o700)); err != nil {
			return err
		}
		if err := d.copyDirectory(work, running, limit); err != nil {
			return err
		}
		return work.Rename(copyDir, parent+"/"+shipped.InCheckpoint)
	})
}

// copyDirectory fills and syncs copyDir. It fails if the checkpoint would exceed its size or file count limit.
func (d Dir) copyDirectory(work *os.Root, running *jobcopy.Running, limit int64) error {
	to, err := work.OpenRoot(copyDir)
	if err != nil {
		return err
	}
	defer to.Close()
	tooLarge := errors.New("the checkpoint would exceed checkpoint.max_size, or have too many files")
	owner, room := d.owner(), limit
	if err := undeclared.Snapshot(workspace.At(d.work), running, to, func(info fs.FileInfo) error {
		if owner >= 0 && int(info.Sys().(*syscall.Stat_t).Uid) != owner {
			return errors.New("it belongs to another user")
		}
		if room -= info.Size(); room < 0 {
			return tooLarge
		}
		return nil
	}); err != nil {
		return err
	}
	count := 0
	for _, dir := range []string{entryDir, copyDir} {
		if err := jobfs.Walk(work, dir, func(name string, _ fs.DirEntry, err error) error {
			info, statErr := work.Lstat(name)
			if err := cmp.Or(err, statErr); err != nil {
				return err
			}
			if count, limit = count+1, limit-info.Size(); count > jobs.MaxCheckpointFiles || limit < 0 {
				return tooLarge
			}
			if dir == copyDir && !info.IsDir() { // all files in a checkpoint must belong to the job
				return work.Lchown(name, owner, -1)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return d.sync(copyDir, "saving")
}
