package shipped

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Copy is a batch job's private copy of the submitter's directory, on one node.
type Copy struct {
	// Names holds the directory's path, followed by its absolute aliases.
	Names []string
	Given Index     // the project and the inputs
	Start State     // the changes that the attempt starts with
	Ready time.Time // when the copy was complete, by the file system's clock; later changes are the job's
}

// Restore applies c.Start, the changes that earlier jobs or attempts made, to the copy. It moves the changed files in
// from the given directory, which must be on the same file system, and then removes that directory.
func (c *Copy) Restore(from string) error {
	root, err := os.OpenRoot(c.Names[0])
	if err != nil {
		return err
	}
	defer root.Close()
	if filepath.Dir(from) != c.Names[0] { // move it inside, so that one os.Root covers source and destination
		inside := filepath.Join(c.Names[0], InCheckpoint)
		if err := os.Rename(from, inside); err != nil {
			return err
		}
		from = inside
	}
	for _, e := range slices.Backward(c.Start.Entries) {
		if old := c.Given[e.Path]; old != nil && (old.Kind != e.Kind || e.Kind == tree.Link) {
			_ = root.Remove(e.Path) // a directory stays if another job has added to it
		}
	}
	for i := range c.Start.Entries {
		if err := c.Start.Entries[i].restore(root, filepath.Base(from)); err != nil {
			return err
		}
	}
	for _, e := range c.Start.Entries { // set times last, because adding to a directory changes its mtime
		if e.Modified != 0 && err == nil {
			err = root.Chtimes(e.Path, time.Time{}, time.Unix(0, e.Modified))
		}
	}
	return errors.Join(err, root.RemoveAll(filepath.Base(from)))
}

func (e *Entry) restore(root *os.Root, from string) error {
	switch e.Kind {
	case tree.Dir:
		return root.MkdirAll(e.Path, 0o777)
	case tree.Link:
		return cmp.Or(root.MkdirAll(path.Dir(e.Path), 0o777), root.Symlink(e.Target, e.Path))
	case tree.File:
		return cmp.Or(root.MkdirAll(path.Dir(e.Path), 0o777), root.Rename(from+"/"+e.Path, e.Path))
	}
	return nil
}

// unhashed stands for the hash of a large file of a canceled job. Its artifact gets the hash when it is uploaded.
const unhashed = "unhashed"

// State returns how the copy now differs from the submitted project. The files argument lists the regular files that
// differ, with their hashes if known. If onlyOwn is true, the result omits changes that this attempt inherited from
// earlier jobs or attempts.
func (c *Copy) State(files []entropy.Artifact, onlyOwn bool) (State, error) {
	now, err := c.list()
	if err != nil {
		return State{}, err
	}
	for _, a := range files {
		if !now.throughLink(a.Name) && !strings.HasPrefix(a.Name, stateDir) {
			e := cmp.Or(now[a.Name], &Entry{Kind: tree.File, Path: a.Name}) // the file may be in ENTROPY_ARTIFACT_DIR instead
			e.SHA256, now[a.Name] = cmp.Or(a.SHA256, unhashed), e
		}
	}
	started, before := c.Start.index(), maps.Clone(c.Given)
	maps.Copy(before, started)
	for name := range before {
		if now[name] == nil {
			now[name] = &Entry{Kind: Gone, Path: name}
		}
	}
	s := State{Conflicts: c.Start.Conflicts, Copies: shorten(slices.Concat(c.Start.Copies, c.Names))}
	for name, e := range now {
		if e.Kind == tree.File && e.SHA256 == "" {
			continue
		}
		old := before[name]
		c.keepHash(e, started[name])
		if old != nil && started[name] == nil {
			old = fromProject(*old)
		}
		if old == nil || e.inherit(old, e.Changed > c.Ready.UnixNano()) || started[name] != nil && !onlyOwn {
			s.Entries = append(s.Entries, *e)
		}
	}
	if len(s.Entries) > jobs.MaxTreeEntries {
		return s, errors.New("it has too many new links, directories and deletions")
	}
	s.sort()
	return s, nil
}

// keepHash gives an unhashed file the hash that it was restored with, if the job has not touched it.
func (c *Copy) keepHash(e, restored *Entry) {
	if e.SHA256 == unhashed && restored != nil && restored.Kind == tree.File && e.Modified == restored.Modified && e.Changed <= c.Ready.UnixNano() {
		e.SHA256 = restored.SHA256
	}
}

func (x Index) throughLink(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if e := x[name]; e != nil && e.Kind == tree.Link {
			return true
		}
	}
	return false
}

// list indexes the directory's contents, without file hashes.
func (c *Copy) list() (Index, error) {
	now := Index{}
	return now, c.walk(func(root *os.Root, name string, info fs.FileInfo) error {
		changed := changedAt(info)
		switch info.Mode().Type() {
		case 0:
			now[name] = &Entry{Kind: tree.File, Path: name, Modified: info.ModTime().UnixNano(), Changed: changed}
		case fs.ModeDir:
			now[name] = &Entry{Kind: tree.Dir, Path: name, Modified: info.ModTime().UnixNano(), Changed: changed}
		case fs.ModeSymlink:
			target, err := root.Readlink(name)
			if target = c.lastingTarget(name, target); target != "" {
				now[name] = &Entry{Kind: tree.Link, Path: name, Target: target, Changed: changed}
			}
			return err
		}
		return nil
	})
}

// walk visits the directory's entries. It skips those that disappear, and new environments and unreadable or badly named
// entries, which artifact collection reports.
func (c *Copy) walk(visit func(root *os.Root, name string, info fs.FileInfo) error) error {
	root, err := os.OpenRoot(c.Names[0])
	if err != nil {
		return err
	}
	defer root.Close()
	return jobfs.Walk(root, ".", func(name string, d fs.DirEntry, err error) error {
		if name == "." {
			return err
		}
		if !jobs.LocalPath(name) {
			return nil
		}
		if err == nil && d.IsDir() && c.Given[name] == nil && jobfs.IsEnvironment(root, name) {
			return fs.SkipDir
		}
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err == nil {
			err = visit(root, name, info)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			return nil
		}
		return err
	})
}

// MakeReadable lets the owner read all of the directory. It returns the paths that still cannot be saved.
func (c *Copy) MakeReadable() (lost []string, _ error) {
	root, err := os.OpenRoot(c.Names[0])
	if err != nil {
		return nil, err
	}
	defer root.Close()
	err = jobfs.Walk(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && (d.IsDir() || d.Type().IsRegular()) {
			err = makeReadable(root, name, d, c.Given[name] == nil)
		}
		if errors.Is(err, fs.ErrPermission) || name != "." && !jobs.LocalPath(name) {
			lost = append(lost, strconv.Quote(name))
		}
		return nil
	})
	return slices.Compact(lost), err
}

func makeReadable(root *os.Root, name string, d fs.DirEntry, isNew bool) error {
	need := fs.FileMode(0o400)
	if d.IsDir() {
		need = 0o500
	}
	info, err := d.Info()
	if err == nil && info.Mode()&need != need {
		err = root.Chmod(name, info.Mode().Perm()|need)
	}
	if err != nil || !isNew {
		return err
	}
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // the file may have another owner
	if err != nil {
		return err
	}
	return f.Close()
}

// lastingTarget rewrites a symlink's target so that it stays valid in another copy. It returns "" if the target will
// be deleted with the workspace.
func (c *Copy) lastingTarget(link, target string) string {
	for _, dir := range c.Names {
		if strings.HasPrefix(target+"/", dir+"/") {
			relative, _ := filepath.Rel(path.Join(dir, link, ".."), target) // cannot fail: both paths are absolute
			return relative
		}
	}
	if strings.HasPrefix(target, path.Dir(c.Names[0])+"/") {
		return ""
	}
	return target
}
