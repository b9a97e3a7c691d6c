package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A version identifies what is at a path: a hash for a file or a link, or one of these.
const (
	absent      = ""
	isDir       = "directory"
	untouchable = "other" // unreadable, a special file, or below a link or a file
)

func versionOf(e *tree.Entry) string {
	switch e.Kind {
	case tree.Dir:
		return isDir
	case tree.Link:
		return "l" + tree.Sum([]byte(e.Target))
	}
	return e.SHA256
}

// change is one entry that a job wrote.
type change struct {
	*tree.Entry
	job     string // its name
	ended   int64  // in Unix milliseconds
	retried int64  // when the job was submitted, if it is a retry
	given   string // the version in the job's project
}

// directory decides where changes go in the user's directory. It never writes through a link.
type directory struct {
	root      *os.Root
	record    *record
	submitted int64           // when the fetched job was submitted, in Unix milliseconds
	dirs      map[string]bool // paths that are known to be directories

	written, replaced, moved, aside []string
}

func (d *directory) version(ctx context.Context, name string) string {
	if name == "." || d.dirs[name] {
		return isDir
	}
	switch d.version(ctx, path.Dir(name)) {
	case isDir:
	case absent:
		return absent
	default:
		return untouchable
	}
	local := filepath.Join(d.root.Name(), name)
	info, err := os.Lstat(local)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return absent
	case err != nil:
	case info.IsDir():
		d.dirs[name] = true
		return isDir
	case info.Mode().IsRegular():
		if sum, err := snapshot.HashFile(ctx, local, info, snapshot.DefaultCacheDir()); err == nil {
			return sum
		}
	default:
		if target, err := os.Readlink(local); err == nil {
			return versionOf(&tree.Entry{Kind: tree.Link, Target: filepath.ToSlash(target)})
		}
	}
	return untouchable
}

// unedited reports whether a change may replace the local version: the job started from that version, or it is the
// result of a job that had ended before this one was submitted.
func (d *directory) unedited(c *change, local string) bool {
	if f := d.record.latest[c.Path]; f.version == local {
		return f.ended <= max(d.submitted, c.retried)
	}
	return local == c.given && local != isDir
}

// maxAsides limits the directories that one job's conflicting files can take.
const maxAsides = 100

// choose returns the folder in which a change belongs, which is "" unless it conflicts, and the version that is there.
func (d *directory) choose(ctx context.Context, c *change) (folder, local string, _ error) {
	if local = d.version(ctx, c.Path); local == absent || local == versionOf(c.Entry) || d.unedited(c, local) {
		return "", local, nil
	}
	return d.chooseAside(ctx, c.job, c.Path, versionOf(c.Entry))
}

// chooseAside returns the first of a job's folders in which a path is free or has the given version, and the version that is there.
func (d *directory) chooseAside(ctx context.Context, job, name, version string) (folder, local string, _ error) {
	for n := 1; n <= maxAsides && ctx.Err() == nil; n++ {
		if folder = "job-" + job + ".files"; n > 1 {
			folder = fmt.Sprintf("job-%s.%d.files", job, n)
		}
		if local = d.version(ctx, path.Join(folder, name)); local == absent || local == version {
			return folder, local, nil
		}
	}
	return "", "", cmp.Or(ctx.Err(), fmt.Errorf("cannot find a place for %q; fetch the job into an empty directory", name))
}

// has reports whether a change is already in its place.
func (d *directory) has(ctx context.Context, c *change) bool {
	folder, local, err := d.choose(ctx, c)
	if err != nil || local != versionOf(c.Entry) {
		return false
	}
	d.note(c, folder)
	return true
}

func (d *directory) note(c *change, folder string) {
	if folder == "" {
		d.record.add(c.Path, fetched{versionOf(c.Entry), c.job, c.ended})
	} else {
		d.aside = append(d.aside, path.Join(folder, c.Path))
	}
}

// place moves a complete temporary file to where its change belongs. It looks at the local file only now, because the
// user may have edited it during the download.
func (d *directory) place(ctx context.Context, c *change, temporary string) error {
	folder, local, err := d.choose(ctx, c)
	name := path.Join(folder, c.Path)
	if err == nil && local != absent && local != c.given && local != versionOf(c.Entry) {
		err = d.keepEarlierResult(ctx, c.Path)
	}
	if err == nil {
		err = d.move(ctx, temporary, folder, c.Path)
	}
	if err != nil {
		_ = d.root.Remove(temporary)
		return err
	}
	if d.note(c, folder); local == versionOf(c.Entry) {
		return nil
	}
	if d.written = append(d.written, name); local != absent {
		d.replaced = append(d.replaced, name)
	}
	return nil
}

// keepEarlierResult moves a fetched file to the folder of the job that wrote it, because it may be the only copy.
func (d *directory) keepEarlierResult(ctx context.Context, name string) error {
	f := d.record.latest[name]
	folder, _, err := d.chooseAside(ctx, f.job, name, f.version)
	if err == nil {
		err = d.move(ctx, name, folder, name)
	}
	if err == nil {
		d.moved = append(d.moved, path.Join(folder, name))
	}
	return err
}

// ignoreAll is the .gitignore of a job's folder, whose files must be neither shipped nor committed.
const ignoreAll = "*\n"

// move renames a file to a path in a job's folder or, if folder is "", in the directory itself.
func (d *directory) move(ctx context.Context, from, folder, name string) error {
	to := path.Join(folder, name)
	if !d.dirs[path.Dir(to)] {
		if err := d.root.MkdirAll(path.Dir(to), 0o755); err != nil {
			return err
		}
	}
	if err := d.root.Rename(from, to); err != nil {
		return err
	}
	if ignore := folder + "/.gitignore"; folder != "" && d.version(ctx, ignore) == absent {
		return d.root.WriteFile(ignore, []byte(ignoreAll), 0o644)
	}
	return nil
}

// temporary returns an unused name in the nearest existing directory above a path, which may be a mount point.
func (d *directory) temporary(name string) string {
	for name = path.Dir(name); name != "." && !d.dirs[name]; {
		name = path.Dir(name)
	}
	return path.Join(name, ".part-"+entropy.NewID())
}

// allowed reports whether an entry, and a link's target, are inside the directory and outside .git.
func allowed(e *tree.Entry) bool {
	inside := func(name string) bool {
		return filepath.IsLocal(name) && filepath.ToSlash(name) == name && !InGit(name)
	}
	if e.Kind != tree.Link {
		return inside(e.Path)
	}
	climbsLate := strings.Count("/"+e.Target, "/..") != strings.Count("/"+path.Clean(e.Target), "/..") // after another link, .. can lead anywhere
	return inside(e.Path) && !path.IsAbs(e.Target) && !climbsLate && inside(path.Join(path.Dir(e.Path), e.Target))
}
