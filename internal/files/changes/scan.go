// Package changes carries what a job wrote in its project back to the user's directory.
//
// When the job's processes have ended, the supervisor lists the changes with [Scan], which hashes nothing. After the
// job's end is reported, the agent hashes them with [List.Pack], and uploads them as a tree with [Packed.Upload]. A client
// applies the tree with [Fetch].
package changes

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// List holds the entries that a job wrote or deleted. A file is uploaded unless its content has the entry's SHA256.
type List struct {
	Entries []tree.Entry
	Given   shipped.Index // what the entries replaced
	Problem string        // why the list is incomplete
	// Continued means that other jobs or attempts may start from the changes. They then include files with only a new
	// mode or time, and are stored even if there are none.
	Continued bool
	Extra
}

// Extra is what the changes of a batch job pass on besides the scanned entries.
type Extra struct {
	Restored          shipped.Index `json:",omitempty"` // the entries that came from a checkpoint
	Conflicts, Copies []string      `json:",omitempty"` // see [shipped.State]
}

// Start describes a working directory before its job ran.
type Start struct {
	Entries   map[string]*tree.Entry // by path
	Placed    time.Time              // see [collect.Wanted]
	Continued bool                   // see [List]
	Aliases   []string               // other paths at which the job saw the directory; "" is ignored
	Built     string                 // the directory from which the setup copied generated files, or ""
	Removed   string                 // an entry that the worker has removed, or ""
	Live      bool                   // the job still runs, so entries may vanish, and unreadable ones are not made readable
	Touched   map[string]bool        // unless nil, only these paths and those below them may have changed, and Entries needs no others
	Extra

	// Incomplete is called with List.Problem. It may be nil.
	Incomplete func(problem string)
	// Committed is called for each .git directory whose references the job has changed. It may be nil.
	Committed func(dir string)
	// HasPath is called for changed files that contain an alias, or Workspaces, the directory that holds those of all jobs.
	// It may be nil.
	HasPath    func(name string)
	Workspaces string

	accept   func(name string, info fs.FileInfo) (bool, error) // selects regular files; nil means all
	searched int                                               // bytes that were read for HasPath
}

// Scan lists the entries of dir that are new, written or deleted, except environments, caches and .git.
func Scan(dir string, start *Start) (l List) {
	l.Continued, l.Extra = start.Continued, start.Extra
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return l
	} else if err != nil {
		return List{Problem: "the working directory cannot be read"}
	}
	defer root.Close()
	delete(start.Entries, start.Removed)
	missing := make(map[string]bool, len(start.Entries))
	for name := range start.Entries {
		missing[name] = start.touched(name)
	}
	for name, e := range start.Restored {
		missing[name] = missing[name] || e.Kind != shipped.Gone
	}
	start.walk(root, func(name string, d fs.DirEntry, err error) error { // errors are recorded in l
		switch delete(missing, name); {
		case err != nil, name == ".":
		case len(l.Entries) == jobs.MaxTreeEntries:
			l.Problem = fmt.Sprintf("the job changed more than %d files", jobs.MaxTreeEntries)
			return fs.SkipAll
		case InGit(d.Name()) || start.Entries[name] == nil && !d.Type().IsRegular() && Disposable(root, name):
			if d.IsDir() {
				start.checkReferences(root, name)
				return fs.SkipDir
			}
		case !jobs.LocalPath(name):
			l.Problem = fmt.Sprintf("the name %.100q has a line break, or is not valid UTF-8", name)
		default:
			err = l.add(root, name, d, start)
		}
		if err != nil && (!start.Live || !errors.Is(err, fs.ErrNotExist)) {
			l.Problem = fmt.Sprintf("%.100q cannot be read", name)
		}
		return nil
	})
	if start.Incomplete != nil {
		start.Incomplete(l.Problem)
	}
	for name, given := range missing {
		if given && l.Problem == "" && !InGit(name) { // an incomplete walk misses files that exist
			l.Entries = append(l.Entries, tree.Entry{Kind: shipped.Gone, Path: name})
		}
	}
	l.countRecreated()
	l.completeDatabases(root, start)
	l.Given = shipped.Index{}
	for _, e := range l.Entries {
		if old := start.Entries[e.Path]; old != nil {
			l.Given[e.Path] = &shipped.Entry{Kind: old.Kind, SHA256: old.SHA256, Target: old.Target}
		}
	}
	return l
}

// MayDiffer reports whether a path is among those that [Scan] examines.
func (s *Start) MayDiffer(name string) bool {
	database := tree.DatabaseOf(name)
	return s.touched(name) || s.Touched[database] || anyLog(database, func(log string) bool { return s.Touched[log] })
}

func (s *Start) touched(name string) bool {
	for i := len(name); i > 0 && s.Touched != nil; i = strings.LastIndexByte(name[:i], '/') {
		if s.Touched[name[:i]] {
			return true
		}
	}
	return s.Touched == nil
}

// walk visits the entries that may differ. It ignores the errors that visit returns.
func (s *Start) walk(root *os.Root, visit fs.WalkDirFunc) {
	if s.Touched == nil {
		_ = jobfs.Walk(root, ".", visit)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Touched)) {
		if info, err := root.Lstat(name); err == nil && info.IsDir() {
			_ = jobfs.Walk(root, name, visit)
		} else if !errors.Is(err, fs.ErrNotExist) {
			_ = visit(name, fs.FileInfoToDirEntry(info), err)
		}
	}
}

// countRecreated makes the touched files beside a deletion count as written, even with their old content and time. The job may
// have emptied the directory and created them again, while a parallel job deleted them.
func (l *List) countRecreated() {
	emptied := map[string]bool{}
	for _, e := range l.Entries {
		if e.Kind == shipped.Gone && l.Continued {
			emptied[path.Dir(e.Path)] = true
		}
	}
	for i := range l.Entries {
		if e := &l.Entries[i]; emptied[path.Dir(e.Path)] {
			e.SHA256 = ""
		}
	}
}

// Disposable reports whether a directory is an installed environment or a cache. CACHEDIR.TAG does not count, because
// build tools put it beside their results.
func Disposable(root *os.Root, dir string) bool {
	base := path.Base(dir)
	return base == "node_modules" || base == ".venv" || shipped.IsCache(base+"/") || jobfs.IsEnvironment(root, dir)
}

// checkReferences reports an omitted directory if it is a repository in which the job has written a reference. A new one
// counts only in a copy of the user's directory.
func (s *Start) checkReferences(root *os.Root, dir string) {
	if s.Committed == nil || s.Entries[dir+"/HEAD"] == nil && (!s.Continued || !InGit(dir)) {
		return
	}
	written := false
	check := func(name string, info fs.FileInfo, err error) {
		written = written || err == nil && info.Mode().IsRegular() && (s.Entries[name] == nil || !s.untouched(name, info))
	}
	for _, name := range []string{dir + "/HEAD", dir + "/packed-refs", dir + "/reftable/tables.list"} {
		info, err := root.Lstat(name)
		check(name, info, err)
	}
	_ = jobfs.Walk(root, dir+"/refs", func(name string, d fs.DirEntry, err error) error { // the note is optional
		if err == nil {
			info, err := d.Info()
			check(name, info, err)
		}
		return nil
	})
	if written {
		s.Committed(dir)
	}
}

// InGit reports whether a path has an element that some file system takes for .git.
func InGit(name string) bool {
	return slices.ContainsFunc(strings.FieldsFunc(name, func(r rune) bool { return r == '/' || r == '\\' }), func(element string) bool {
		return strings.EqualFold(strings.TrimRight(element, ". "), ".git") || strings.EqualFold(element, "git~1")
	})
}

// add lists an entry, unless it is unchanged.
func (l *List) add(root *os.Root, name string, d fs.DirEntry, start *Start) error {
	var old tree.Entry
	if e := start.Entries[name]; e != nil {
		old = *e
	}
	switch d.Type() {
	case fs.ModeDir:
		info, err := d.Info()
		if err != nil {
			return err
		}
		if start.makeReadable(root, name, info, 0o500); old.Kind == tree.Dir {
			return nil
		}
		l.Entries = append(l.Entries, tree.Entry{Kind: tree.Dir, Path: name, Modified: info.ModTime().UnixNano()})
	case fs.ModeSymlink:
		target, err := root.Readlink(name)
		if err != nil || target == old.Target {
			return err
		}
		if strings.Contains(target, "\n") {
			return fs.ErrInvalid
		}
		for _, dir := range append([]string{root.Name()}, start.Aliases...) {
			if dir != "" && strings.HasPrefix(target+"/", dir+"/") {
				target, _ = filepath.Rel(path.Join(dir, name, ".."), target) // cannot fail: both paths are absolute
			}
		}
		info, err := d.Info()
		if err == nil {
			l.Entries = append(l.Entries, tree.Entry{Kind: tree.Link, Path: name, Target: target, Modified: info.ModTime().UnixNano()})
		}
		return err
	case 0:
		return l.addFile(root, name, d, old, start)
	}
	return nil
}

// addFile lists a regular file, unless it is still the old one.
func (l *List) addFile(root *os.Root, name string, d fs.DirEntry, old tree.Entry, start *Start) error {
	info, err := d.Info()
	if err != nil || start.generated(name, info) || leftByReader(root, name) || old.Kind == tree.File && old.Size == info.Size() && start.untouched(name, info) {
		return err
	}
	if start.accept != nil {
		if ok, err := start.accept(name, info); !ok {
			return err
		}
	}
	start.makeReadable(root, name, info, 0o400)
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // the agent must not upload what the job may not read
	if err != nil {
		return err
	}
	start.checkPaths(name, f)
	f.Close()
	if l.Continued && (old.Modified != info.ModTime().UnixNano() || (old.Mode^uint32(info.Mode()))&0o111 != 0) {
		old.SHA256 = ""
	}
	l.Entries = append(l.Entries, tree.Entry{Kind: tree.File, Path: name, Mode: uint32(info.Mode().Perm()), Size: info.Size(),
		SHA256: old.SHA256, Modified: info.ModTime().UnixNano()})
	return nil
}

// makeReadable gives the owner of a file or directory the permissions that saving it takes.
func (s *Start) makeReadable(root *os.Root, name string, info fs.FileInfo, need fs.FileMode) {
	if info.Mode()&need != need && !s.Live && s.accept == nil {
		_ = root.Chmod(name, info.Mode().Perm()|need) // reading it reports the error
	}
}

// generated reports whether a file, such as a compiled module, is as the setup left it. It belongs to the environment.
func (s *Start) generated(name string, info fs.FileInfo) bool {
	if s.Built == "" || collect.WrittenSince(info, s.Placed) {
		return false
	}
	built, err := os.Lstat(filepath.Join(s.Built, name))
	return err == nil && built.Size() == info.Size()
}

// untouched reports whether a file is still the one that the job was given. Renaming a directory puts other files at
// a path without writing them, so the original's modification time must match too.
func (s *Start) untouched(name string, info fs.FileInfo) bool {
	original := s.Entries[name].Modified
	return !collect.WrittenSince(info, s.Placed) && (original == 0 || original == info.ModTime().UnixNano())
}
