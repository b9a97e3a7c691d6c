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
	"runtime"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A version identifies what is at a path: a hash for a file or a link, or one of these.
const (
	absent      = ""
	isDir       = "directory"
	untouchable = "other" // unreadable, a special file, or below a link or a file
)

func versionOf(e *shipped.Entry) string {
	switch e.Kind {
	case tree.Dir:
		return isDir
	case tree.Link:
		return "l" + tree.Sum([]byte(e.Target))
	}
	return e.SHA256
}

// Directory decides where fetched files go in the user's directory, and records them. It never writes through a link.
type Directory struct {
	root   *os.Root
	record *record
	dirs   map[string]bool // paths that are known to be directories

	submitted int64                                                    // when the fetched job was submitted, in Unix milliseconds
	recovery  func(ctx context.Context, name string, f fetched) string // see recovery.command

	sent    int64           // like submitted, but by this host's clock; 0 if unknown
	shipped map[string]bool // the paths in the job's project, if sent is known

	written, replaced, rewritten, moved, saved, recoverable, aside []string
}

// OpenDirectory opens a directory, which it creates if necessary.
func OpenDirectory(dir string) (*Directory, error) {
	dir, err := filepath.Abs(dir)
	if err = cmp.Or(err, os.MkdirAll(dir, 0o755)); err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	return openExisting(dir)
}

func openExisting(dir string) (*Directory, error) {
	root, err := os.OpenRoot(dir)
	return &Directory{root: root, record: readRecord(dir), dirs: map[string]bool{}}, err
}

// Close saves the record. An error deserves only a warning.
func (d *Directory) Close() error {
	defer d.root.Close()
	if err := d.record.save(); err != nil {
		return fmt.Errorf("cannot record the fetch, so later results may not replace these: %w", err)
	}
	return nil
}

func (d *Directory) version(ctx context.Context, name string) string {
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
			return versionOf(&shipped.Entry{Kind: tree.Link, Target: filepath.ToSlash(target)})
		}
	}
	return untouchable
}

// unedited reports whether a change may replace the local version: the job started from that version, it is left over,
// or it is the result of a job that had ended before this one was submitted.
func (d *Directory) unedited(c *change, local string) bool {
	f, submitted := d.record.latest[c.Path], d.submitted
	if f.version != local {
		return c.startedFrom(local) || local != untouchable && d.leftOver(c.Path)
	}
	if c.from.Spec.RetryOf != "" {
		submitted = max(submitted, c.from.CreatedAt.UnixMilli())
	}
	return f.ended <= c.At.UnixMilli() && (f.ended <= submitted || c.from.Spec.Here != nil && c.startedFrom(local))
}

// undone reports whether a change was fetched before, and the user has changed or deleted the file since.
func (d *Directory) undone(ctx context.Context, c *change) bool {
	f := d.record.latest[c.Path]
	return f.version == versionOf(&c.Entry) && f.ended == c.At.UnixMilli() && d.version(ctx, c.Path) != f.version
}

// maxAsides limits the directories that one job's conflicting files can take.
const maxAsides = 100

// choose returns the folder in which a change belongs, which is "" unless it conflicts, and the version that is there.
func (d *Directory) choose(ctx context.Context, c *change) (folder, local string, _ error) {
	local = d.version(ctx, c.Path)
	if d.record.adopt(c.Path, local); local == absent || local == versionOf(&c.Entry) || d.unedited(c, local) {
		return "", local, nil
	}
	return d.chooseAside(ctx, "job-"+c.Job(), c.Path, versionOf(&c.Entry))
}

// chooseAside returns the first of a job's folders in which a path is free or has the given version, and the version that is there.
func (d *Directory) chooseAside(ctx context.Context, owner, name, version string) (folder, local string, _ error) {
	for n := 1; n <= maxAsides && ctx.Err() == nil; n++ {
		if folder = owner + ".files"; n > 1 {
			folder = fmt.Sprintf("%s.%d.files", owner, n)
		}
		if local = d.version(ctx, path.Join(folder, name)); local == absent || local == version {
			return folder, local, nil
		}
	}
	return "", "", cmp.Or(ctx.Err(), fmt.Errorf("cannot find a place for %q; fetch the job into an empty directory", name))
}

// has reports whether a change is already in its place. If so, it applies a new executable bit.
func (d *Directory) has(ctx context.Context, c *change) bool {
	folder, local, err := d.choose(ctx, c)
	if err != nil || local != versionOf(&c.Entry) {
		return false
	}
	if f := d.record.latest[c.Path]; folder == "" && c.Kind == tree.File && c.Source.Mode&0o100 != 0 && f.ended < c.At.UnixMilli() {
		d.makeExecutable(c.Path) // only once, because the user may undo it
	}
	d.note(c, folder)
	return true
}

// makeExecutable lets those who may read a file execute it, if the file system supports that.
func (d *Directory) makeExecutable(name string) {
	info, err := d.root.Lstat(name)
	if err != nil || info.Mode()&0o100 != 0 || runtime.GOOS == "windows" {
		return
	}
	if mode := info.Mode().Perm(); d.root.Chmod(name, mode|(mode&0o444)>>2) == nil {
		d.written = append(d.written, name)
	}
}

func (d *Directory) note(c *change, folder string) {
	if folder != "" {
		d.aside = append(d.aside, path.Join(folder, c.Path)+c.member())
	}
	d.record.add(path.Join(folder, c.Path), fetched{versionOf(&c.Entry), c.At.UnixMilli(), "job-" + c.Job(), c.from.ID, c.Failed})
}

// place moves a complete temporary file to where its change belongs. It looks at the local file only now, because the
// user may have edited it during the download.
func (d *Directory) place(ctx context.Context, c *change, temporary string) error {
	folder, local, err := d.choose(ctx, c)
	name := path.Join(folder, c.Path)
	if err == nil && local != absent && local != versionOf(&c.Entry) {
		err = d.keepReplaced(ctx, c, local)
	}
	if err == nil {
		err = d.move(ctx, temporary, name)
	}
	if err != nil {
		_ = d.root.Remove(temporary)
		return err
	}
	if d.note(c, folder); local == versionOf(&c.Entry) {
		return nil
	}
	if d.written = append(d.written, name); local != absent {
		d.replaced = append(d.replaced, name)
	}
	return nil
}

// keepReplaced makes sure that the version that a change replaces can be recovered. Only a file of the user's that a
// successful job has rewritten is simply replaced, as in a local run.
func (d *Directory) keepReplaced(ctx context.Context, c *change, local string) error {
	f := d.record.latest[c.Path]
	switch {
	case f.version != local && !c.Failed && c.startedFrom(local):
		d.rewritten = append(d.rewritten, c.Path)
		return nil
	case f.version != local:
		return d.moveAside(ctx, "job-"+c.Job()+".before", c.Path, local, &d.saved)
	case f.from != "" && c.startedFrom(local) && (f.failed || !c.Failed):
		if command := d.recovery(ctx, c.Path, f); command != "" {
			if !slices.Contains(d.recoverable, command) {
				d.recoverable = append(d.recoverable, command)
			}
			return nil
		}
	}
	return d.moveAside(ctx, f.owner, c.Path, local, &d.moved)
}

// moveAside moves a file to one of a job's folders, and adds its new path to a list.
func (d *Directory) moveAside(ctx context.Context, owner, name, version string, list *[]string) error {
	folder, _, err := d.chooseAside(ctx, owner, name, version)
	if err == nil {
		err = d.move(ctx, name, path.Join(folder, name))
	}
	if err == nil {
		*list = append(*list, path.Join(folder, name))
	}
	return err
}

// folderOf returns the job's folder that a path is in, or "".
func folderOf(name string) string {
	top, _, below := strings.Cut(name, "/")
	if below && strings.HasSuffix(top, ".files") && (strings.HasPrefix(top, "job-") || strings.HasPrefix(top, "slurm-")) {
		return top
	}
	return ""
}

// ignoreAll is the .gitignore of a job's folder, whose files must be neither shipped nor committed.
const ignoreAll = "*\n"

// move renames a file, and creates the directories for it.
func (d *Directory) move(ctx context.Context, from, to string) error {
	if !d.dirs[path.Dir(to)] {
		if err := d.root.MkdirAll(path.Dir(to), 0o755); err != nil {
			return err
		}
	}
	if err := d.root.Rename(from, to); err != nil {
		return err
	}
	if ignore := folderOf(to) + "/.gitignore"; folderOf(to) != "" && d.version(ctx, ignore) == absent {
		return d.root.WriteFile(ignore, []byte(ignoreAll), 0o644)
	}
	return nil
}

// temporary returns an unused name in the nearest existing directory above a path, which may be a mount point.
func (d *Directory) temporary(name string) string {
	for name = path.Dir(name); name != "." && !d.dirs[name]; {
		name = path.Dir(name)
	}
	return path.Join(name, ".part-"+entropy.NewID())
}

// allowed reports whether an entry, and a link's target, are inside the directory and outside .git.
func allowed(e *shipped.Entry) bool {
	inside := func(name string) bool {
		return filepath.IsLocal(name) && filepath.ToSlash(name) == name && !InGit(name)
	}
	if e.Kind != tree.Link {
		return inside(e.Path)
	}
	climbsLate := strings.Count("/"+e.Target, "/..") != strings.Count("/"+path.Clean(e.Target), "/..") // after another link, .. can lead anywhere
	return inside(e.Path) && !path.IsAbs(e.Target) && !climbsLate && inside(path.Join(path.Dir(e.Path), e.Target))
}
