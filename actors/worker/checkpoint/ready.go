package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// readyEntries returns the entries of ready/, newest first. It sorts by ctime, which a rename updates.
func (d Dir) readyEntries() (names []string, err error) {
	err = d.within(func(work *os.Root) error {
		list, err := jobfs.ReadDir(work, readyDir)
		if err != nil {
			if info, statErr := work.Lstat(readyDir); statErr == nil && info.Mode()&(fs.ModeDir|fs.ModeSymlink) == 0 {
				return fs.ErrNotExist
			}
			return err
		}
		at := make(map[string]time.Time, len(list))
		for _, e := range list {
			fi, err := work.Lstat(readyDir + "/" + e.Name())
			if err != nil {
				continue // replaced by the job meanwhile
			}
			names = append(names, e.Name())
			at[e.Name()] = system.FileOf(fi).Changed
		}
		slices.Reverse(names) // on a tie, the later name comes first
		slices.SortStableFunc(names, func(a, b string) int { return at[b].Compare(at[a]) })
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the job has not started or has replaced the directory, or its workspace was removed
	}
	return names, err
}

func (d Dir) hasReady() bool {
	names, _ := d.readyEntries() // Save reports an error
	return len(names) > 0
}

// Pending reports whether the job has saved a checkpoint that is not uploaded yet.
func (d Dir) Pending() bool { return d.Enabled() && (d.hasReady() || d.taken() != "") }

// PendingSize returns the bytes of the checkpoints that are not uploaded yet.
func (d Dir) PendingSize() (size int64) {
	_ = d.within(func(work *os.Root) error { // what cannot be read is not uploaded either
		for _, dir := range []string{readyDir, entryDir} {
			_ = jobfs.Walk(work, dir, func(_ string, e fs.DirEntry, err error) error {
				if err == nil && e.Type().IsRegular() {
					if fi, err := e.Info(); err == nil {
						size += fi.Size()
					}
				}
				return nil
			})
		}
		return nil
	})
	return size
}

// Thin removes superseded entries from ready/, so that a job that saves faster than the worker uploads does not
// fill the disk.
func (d Dir) Thin() error {
	names, err := d.readyEntries()
	if len(names) < 2 {
		return err
	}
	old := names[1:]
	if d.loadSettings().Shards > 0 {
		old = d.readyBefore(old, time.Now().Add(-shardGrace))
	}
	return d.drop(old)
}

// readyBefore returns the entries among names that arrived in ready/ before t.
func (d Dir) readyBefore(names []string, t time.Time) (old []string) {
	_ = d.within(func(work *os.Root) error { // if the workspace is missing, there are no entries
		old = slices.DeleteFunc(names, func(name string) bool {
			fi, err := work.Lstat(readyDir + "/" + name)
			return err != nil || !system.FileOf(fi).Changed.Before(t)
		})
		return nil
	})
	return old
}

// drop deletes the named entries from ready/.
func (d Dir) drop(names []string) error {
	return d.within(func(work *os.Root) (err error) {
		for _, name := range names {
			err = errors.Join(err, jobfs.RemoveAll(work, readyDir+"/"+name))
		}
		return err
	})
}

// take moves an entry from ready/ to the worker's private entryDir, replacing the previous one.
func (d Dir) take(name string) error {
	if err := d.sync(readyDir+"/"+name, readyDir); err != nil {
		return err
	}
	if err := d.discardTaken(); err != nil {
		return err
	}
	return d.within(func(work *os.Root) error {
		if err := work.Mkdir(entryDir, 0o700); err != nil {
			return err
		}
		from, to := readyDir+"/"+name, entryDir+"/"+name
		err := work.Rename(from, to)
		if errors.Is(err, fs.ErrPermission) { // moving a directory requires write permission on it
			err = errors.Join(work.Chmod(from, 0o700), work.Rename(from, to))
		}
		return err
	})
}

// taken returns the name of the entry that awaits upload in entryDir, or "".
func (d Dir) taken() string {
	list, err := os.ReadDir(d.entry())
	list = slices.DeleteFunc(list, func(e fs.DirEntry) bool { return e.Name() == shipped.InCheckpoint })
	if err != nil || len(list) == 0 {
		return ""
	}
	return list[0].Name()
}

// quietPeriod is how long a directory in ready/ must stay unmodified before the worker saves it, in case the job is
// copying it there instead of renaming it. A single file needs no delay, because the kernel reports whether it is open
// for writing.
const quietPeriod = 500 * time.Millisecond

// settled reports whether the job appears to have finished writing an entry.
func (d Dir) settled(name string, now time.Time) bool {
	err := d.within(func(work *os.Root) error {
		entry := readyDir + "/" + name
		fi, err := work.Lstat(entry)
		if err != nil {
			return err
		}
		if !fi.IsDir() {
			return atRest(work, entry, fi)
		}
		return jobfs.Walk(work, entry, func(p string, e fs.DirEntry, err error) error {
			if err != nil {
				return nil // scan reports the error later and refuses the checkpoint
			}
			fi, err := e.Info()
			if err != nil {
				return err
			}
			if age := now.Sub(fi.ModTime()); age > -quietPeriod && age < quietPeriod {
				return fmt.Errorf("%s changed %s ago", p, age)
			}
			return atRest(work, p, fi)
		})
	})
	return err == nil
}

var errWriter = errors.New("it is open for writing")

// atRest returns an error if the operating system reports that the file is open for writing.
func atRest(work *os.Root, name string, fi fs.FileInfo) error {
	if !fi.Mode().IsRegular() {
		return nil
	}
	f, err := work.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil // scan reports the error later and refuses the checkpoint
	}
	defer f.Close()
	if written(f) {
		return errWriter
	}
	return nil
}
