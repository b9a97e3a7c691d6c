package checkpoint

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// A rename can reach the disk before the data does, so after a power cut an entry of ready/ may be truncated. The
// worker therefore syncs an entry before moving it to its private directory (entryDir), and after a reboot trusts only
// an entry in that directory.

// Seal syncs the newest checkpoint of an exited job to disk, so that it survives a power cut.
func (d Dir) Seal() error {
	names, err := d.readyEntries()
	if len(names) == 0 {
		return err
	}
	return d.sync(readyDir+"/"+names[0], readyDir)
}

// Salvage prepares the directory of a job that a reboot interrupted. It discards entries that may be truncated,
// and reports whether an intact checkpoint remains to be uploaded.
func (d Dir) Salvage() bool {
	if d.taken() == "" {
		return false
	}
	names, err := d.readyEntries()
	return err == nil && d.drop(names) == nil
}

// discardTaken removes the checkpoint in entryDir. It renames it durably first, so that a crash cannot leave a
// partial checkpoint that looks complete.
func (d Dir) discardTaken() error {
	return d.within(func(work *os.Root) error {
		if err := jobfs.RemoveAll(work, trashDir); err != nil {
			return err
		}
		if err := work.Rename(entryDir, trashDir); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		if err := flush(work, "saving"); err != nil {
			return err
		}
		return jobfs.RemoveAll(work, trashDir)
	})
}

// flush syncs one file or directory, if it can be opened.
func flush(work *os.Root, name string) error {
	f, err := work.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// sync flushes a tree and the directory that holds it. It skips special files and files that cannot be opened, because
// a checkpoint with such files is refused anyway.
func (d Dir) sync(tree, parent string) error {
	return d.within(func(work *os.Root) error {
		info, err := work.Lstat(tree)
		switch {
		case err != nil:
		case info.Mode().IsRegular():
			err = flush(work, tree)
		case info.IsDir():
			err = jobfs.Walk(work, tree, func(name string, e fs.DirEntry, err error) error {
				if err == nil && (e.IsDir() || e.Type().IsRegular()) {
					return flush(work, name)
				}
				return nil
			})
		}
		return errors.Join(err, flush(work, parent))
	})
}
