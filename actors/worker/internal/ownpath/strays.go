package ownpath

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// standIn is a directory of the workspace that the job sees in the place of another. An entry that the job adds is a stray.
type standIn struct {
	path    string            // where the job sees it
	store   string            // where it is
	lasting string            // the worker's directory that receives its strays, or ""
	inHome  bool              // it is at or below a HOME that the account's home stands in for
	known   map[string]string // the entries that the worker made, with the target of each link
}

const (
	// maxSearched limits the entries of a lasting home that are searched for new files.
	maxSearched = 10_000
	// maxBatchStray limits the entries of a stray that moves into a batch job's copy, which can save only so many files.
	maxBatchStray = 1000
)

// strayReport lists strays by their fate.
type strayReport struct {
	onWorker, inCopy, dropped []string
	err                       error
}

// keepStrays moves the strays to where they last, and tells the user.
func (v *View) keepStrays(c *entropy.Completion) {
	var r strayReport
	if v.shown {
		r.err = os.Chown(v.store(), v.As.UID, v.As.GID)
	} else if far := v.farStrays(); len(far) > 0 {
		v.warnf(c, "%s on worker %s, outside the job's directory, changed while the job ran and is not saved", human.Some(far, 3), v.Worker)
	}
	for _, s := range v.standIns {
		if err := v.empty(s, &r); err != nil {
			r.err = cmp.Or(r.err, err)
		}
	}
	const wrote = "the job wrote %s outside its directory; "
	if len(r.onWorker) > 0 {
		v.warnf(c, wrote+"that stays on worker %s", human.Some(r.onWorker, 3), v.Worker)
	}
	if len(r.inCopy) > 0 {
		v.warnf(c, wrote+"that is kept in %s", human.Some(r.inCopy, 3), v.Aside)
	}
	if len(r.dropped) > 0 {
		v.warnf(c, wrote+"that was deleted, because it has more than %d files", human.Some(r.dropped, 3), maxBatchStray)
	}
	if r.err == nil {
		return
	}
	if text := "files that it wrote outside its directory are lost: " + r.err.Error(); c.Outcome == entropy.OutcomeSucceeded {
		jobdir.Fail(c, text)
	} else {
		v.warnf(c, "%s", text)
	}
}

// farStrays returns what has changed in ../.. of a copy without a mount. It may be another job's, so it is not moved.
func (v *View) farStrays() (paths []string) {
	dir, budget := filepath.Dir(v.Workspace.Path()), maxSearched
	entries, _ := jobfs.List(dir) // on error, the job could not write there either
	for _, e := range entries {
		isWorkspace := !childkey.Generated(fmt.Sprintf("%.36s", e.Name())).IsZero()
		if path := filepath.Join(dir, e.Name()); !isWorkspace && path != v.Workspace.Path() && changedSince(path, v.Placed, &budget) {
			paths = append(paths, path)
		}
	}
	return paths
}

// empty moves the strays of one stand-in. Hidden entries of HOME are settings and caches, so it does not report them.
func (v *View) empty(s *standIn, r *strayReport) error {
	entries, err := jobfs.List(s.store) // the job cannot replace this directory, but its account may be unable to list it
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(s.store)
	if err != nil {
		return err
	}
	defer root.Close()
	return v.As.Do(func() (failed error) {
		budget := maxSearched
		for _, e := range entries {
			name := e.Name()
			seen, kept := filepath.Join(s.path, name), filepath.Join(s.lasting, name)
			quiet := name[0] == '.' && (s.inHome || s.lasting != "" || s.path == v.Home)
			target, _ := root.Readlink(name) // "" unless it is a link
			switch made, known := s.known[name]; {
			case known && made == target:
				if s.inHome && s.lasting != "" && !quiet && changedSince(kept, v.Placed, &budget) {
					r.onWorker = append(r.onWorker, kept)
				}
			case s.lasting != "" && move(root, name, kept) == nil:
				if !quiet {
					r.onWorker = append(r.onWorker, kept)
				}
			case quiet && s.lasting == "", e.IsDir() && root.Remove(name) == nil:
			case v.Spec.Batch != nil && tooLarge(s.store+"/"+name):
				r.dropped = append(r.dropped, seen)
			default:
				if err := move(root, name, filepath.Join(v.Workspace.Scratch(), v.Aside, seen)); err != nil {
					failed = cmp.Or(failed, fmt.Errorf("%s: %w", seen, err))
				} else {
					r.inCopy = append(r.inCopy, seen)
				}
			}
		}
		return failed
	})
}

// changedSince reports whether a file at or below a path has changed. It subtracts the entries that it visits from budget.
func changedSince(path string, t time.Time, budget *int) (found bool) {
	_ = jobfs.WalkDir(path, func(_ string, e fs.DirEntry, err error) error { // the function returns no error
		if err == nil && !e.IsDir() {
			info, err := e.Info()
			found = err == nil && system.FileOf(info).Changed.After(t)
		}
		if *budget--; found || *budget <= 0 {
			return fs.SkipAll
		}
		return nil
	})
	return found
}

func tooLarge(path string) bool {
	count := 0
	_ = jobfs.WalkDir(path, func(string, fs.DirEntry, error) error { // the function returns no error
		if count++; count > maxBatchStray {
			return fs.SkipAll
		}
		return nil
	})
	return count > maxBatchStray
}

// move renames an entry of root. Between file systems, or into an existing directory, it copies the entry instead.
func move(root *os.Root, name, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	if os.Rename(root.Name()+"/"+name, to) == nil {
		return nil
	}
	info, err := root.Lstat(name)
	if err != nil {
		return err
	} else if !info.IsDir() {
		return copyEntry(root, name, info, to)
	}
	return jobfs.Walk(root, name, func(below string, e fs.DirEntry, err error) error {
		if err == nil {
			info, err = e.Info()
		}
		if err != nil {
			return err
		}
		return copyEntry(root, below, info, to+below[len(name):])
	})
}

// copyEntry copies a file, a link or an empty directory. It skips sockets and pipes, which hold no data.
func copyEntry(root *os.Root, name string, info fs.FileInfo, to string) (err error) {
	fresh := filepath.Join(filepath.Dir(to), ".entropy-"+rand.Text())
	switch info.Mode().Type() {
	case fs.ModeDir:
		if old, err := os.Lstat(to); err == nil && old.IsDir() && sameOwner(old, info) { // in /tmp, another user may have taken the name
			return nil
		}
		return os.Mkdir(to, info.Mode().Perm()|0o700)
	case fs.ModeSymlink:
		target, failed := root.Readlink(name)
		err = cmp.Or(failed, os.Symlink(target, fresh))
	case 0:
		err = copyFile(root, name, info, fresh)
	default:
		return nil
	}
	if err == nil {
		err = os.Rename(fresh, to)
	}
	if err != nil {
		_ = os.Remove(fresh)
	}
	return err
}

func sameOwner(a, b fs.FileInfo) bool {
	return a.Sys().(*syscall.Stat_t).Uid == b.Sys().(*syscall.Stat_t).Uid
}

func copyFile(root *os.Root, name string, info fs.FileInfo, to string) error {
	in, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(out, in, info.Size())
	return errors.Join(err, out.Chmod(info.Mode().Perm()), out.Close(), os.Chtimes(to, time.Time{}, info.ModTime()))
}
