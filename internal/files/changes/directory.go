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
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A version identifies what is at a path: a hash for a file or a link, or one of these.
const (
	absent      = ""
	isDir       = "directory"
	deleted     = string(shipped.Gone) // only in the record
	untouchable = "other"              // unreadable, a special file, below a link or a file, or a file whose name differs in case
)

func versionOf(e *shipped.Entry) string {
	switch e.Kind {
	case tree.Dir:
		return isDir
	case shipped.Gone:
		return deleted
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

	spellings map[string][]string // the known names of files, by their path with that name in lower case

	submitted int64                                                    // when the fetched job was submitted, in Unix milliseconds
	recovery  func(ctx context.Context, name string, f fetched) string // see recovery.command

	sent    int64           // like submitted, but by this host's clock; 0 if unknown
	shipped map[string]bool // the paths in the job's project, if sent is known

	written []Written
	placed  map[string]string // a path for each hash that has arrived

	replaced, rewritten, moved, saved, recoverable, unseen, missed, mixed, aside, respelled, removed, spared []string
}

// Written is a file that a fetch has written.
type Written struct {
	Path     string            // relative to the directory, with slashes
	Artifact *entropy.Artifact // nil unless the file is stored as one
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
	return &Directory{root: root, record: readRecord(dir), placed: map[string]string{}, dirs: map[string]bool{}, spellings: map[string][]string{}}, err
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
	case d.spelledOtherwise(name):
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
	if c.from.Spec.RetryOf != "" || submitted == 0 {
		submitted = max(submitted, c.from.CreatedAt.UnixMilli())
	}
	return f.ended <= c.At.UnixMilli() && (f.ended <= submitted || shipped.Continues(&c.from.Spec) && c.startedFrom(local))
}

// undone reports whether a change was fetched before, and the user has changed or deleted the file since.
func (d *Directory) undone(ctx context.Context, c *change) bool {
	f := d.record.latest[c.Path]
	return !f.stale && f.version == versionOf(&c.Entry) && f.ended == c.At.UnixMilli() && d.version(ctx, c.Path) != f.version
}

// outdated reports whether a later job has deleted the path of a change.
func (d *Directory) outdated(c *change) bool {
	f := d.record.latest[c.Path]
	return f.version == deleted && f.ended > c.At.UnixMilli() && !f.stale
}

// maxAsides limits the directories that one job's conflicting files can take.
const maxAsides = 100

// choose returns the path at which a change belongs, which is its own unless it conflicts, and the version that is there.
func (d *Directory) choose(ctx context.Context, c *change) (name, local string, _ error) {
	if folder := shipped.FolderOf(c.Path); folder != "" {
		return d.chooseAside(ctx, strings.TrimSuffix(folder, ".files"), c.Path[len(folder)+1:], versionOf(&c.Entry))
	}
	if local = d.version(ctx, c.Path); d.accepts(c, local) {
		return c.Path, local, nil
	}
	return d.chooseAside(ctx, c.Owner(), c.Path, versionOf(&c.Entry))
}

// accepts reports whether a change may go to its own path, which has the given version.
func (d *Directory) accepts(c *change, local string) bool {
	d.record.adopt(c.Path, local)
	return local == absent && !d.outdated(c) || local == versionOf(&c.Entry) || local != absent && d.unedited(c, local)
}

// chooseAside returns a path in the first of a job's folders in which it is free or has the given version, and the version that is there.
func (d *Directory) chooseAside(ctx context.Context, owner, name, version string) (aside, local string, _ error) {
	for n := 1; n <= maxAsides && ctx.Err() == nil; n++ {
		if aside = owner + ".files/" + name; n > 1 {
			aside = fmt.Sprintf("%s.%d.files/%s", owner, n, name)
		}
		if local = d.version(ctx, aside); local == absent || local == version {
			return aside, local, nil
		}
	}
	return "", "", cmp.Or(ctx.Err(), fmt.Errorf("cannot find a place for %q; fetch the job into an empty directory", name))
}

// has reports whether a change is already in its place. If so, it applies a new executable bit.
func (d *Directory) has(ctx context.Context, c *change) bool {
	name, local, err := d.choose(ctx, c)
	if err != nil || local != versionOf(&c.Entry) {
		return false
	}
	if f := d.record.latest[c.Path]; name == c.Path && c.Kind == tree.File && c.Source.Mode&0o100 != 0 && f.ended < c.At.UnixMilli() {
		d.makeExecutable(c.Path) // only once, because the user may undo it
	}
	d.note(ctx, c, name)
	return true
}

// rewrittenAlike reports whether a job has written a file again with the content that is here, and was not fetched before.
func (d *Directory) rewrittenAlike(ctx context.Context, c *change) bool {
	if c.Kind != tree.File || !shipped.Continues(&c.from.Spec) || d.record.latest[c.Path].ended >= c.At.UnixMilli() || d.version(ctx, c.Path) != c.SHA256 {
		return false
	}
	info, err := d.root.Lstat(c.Path) // chmod and cp -p do not make a file newer
	return err == nil && uint32(info.Mode())&0o100 == c.Source.Mode&0o100 && c.Modified > info.ModTime().UnixNano()
}

// touch gives an unchanged file the time of its change, so that make does not build it again.
func (d *Directory) touch(c *change) {
	if info, err := d.root.Lstat(c.Path); err == nil && info.ModTime().Before(c.dated) {
		_ = d.root.Chtimes(c.Path, time.Time{}, c.dated) // the content is right in any case
	}
}

// makeExecutable lets those who may read a file execute it, if the file system supports that.
func (d *Directory) makeExecutable(name string) {
	info, err := d.root.Lstat(name)
	if err != nil || info.Mode()&0o100 != 0 || runtime.GOOS == "windows" {
		return
	}
	if mode := info.Mode().Perm(); d.root.Chmod(name, mode|(mode&0o444)>>2) == nil {
		d.written = append(d.written, Written{Path: name})
	}
}

// note records that a change is at the given path.
func (d *Directory) note(ctx context.Context, c *change, name string) {
	switch {
	case name == c.Path || shipped.FolderOf(c.Path) != "":
	case exists(d.root.Name(), c.Path) && d.spelledOtherwise(c.Path):
		d.respelled = append(d.respelled, name)
	default:
		d.aside = append(d.aside, name)
		if f := d.record.latest[c.Path]; f.from != "" && f.from != c.from.ID && f.version == d.version(ctx, c.Path) {
			d.mixed = append(d.mixed, path.Dir(c.Path))
		}
	}
	if c.Kind == tree.File {
		d.placed[c.SHA256] = name
	}
	d.record.add(name, fetched{version: versionOf(&c.Entry), ended: c.At.UnixMilli(), owner: c.Owner(), from: c.from.ID, failed: c.Failed})
}

// sharedWithOtherJobs returns the directories in which this fetch has both kept another job's result and written a file.
// That happens in a sweep of separate jobs.
func (d *Directory) sharedWithOtherJobs() (names []string) {
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(d.mixed))) {
		inside := func(w Written) bool { return shipped.FolderOf(w.Path) == "" && strings.HasPrefix(w.Path, dir+"/") }
		if len(names) < maxConflicts && slices.ContainsFunc(d.written, inside) {
			names = append(names, dir+"/")
		}
	}
	return names
}

// place moves a downloaded file to where its change belongs. It looks at the local file only now, because the user may
// have edited it during the download.
func (d *Directory) place(ctx context.Context, c *change, draft *download.Draft) error {
	name, local, err := d.choose(ctx, c)
	if err == nil && local != absent && local != versionOf(&c.Entry) {
		err = d.keepReplaced(ctx, c, local)
	}
	if err == nil {
		err = d.makeParent(ctx, name)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", c.Path, err)
	}
	if err = draft.MoveTo(name); err != nil {
		return err
	}
	d.spell(name)
	if d.note(ctx, c, name); local == versionOf(&c.Entry) {
		return nil
	}
	file := Written{Path: name}
	if c.Source != nil && !c.Source.InTree() {
		file.Artifact = &c.Source.Artifact
	}
	if d.written = append(d.written, file); local != absent {
		d.replaced = append(d.replaced, name)
	}
	return nil
}

// keepReplaced makes sure that the version that a change replaces can be recovered. Only a file of the user's that a
// successful job has rewritten is simply replaced, as in a local run.
func (d *Directory) keepReplaced(ctx context.Context, c *change, local string) error {
	f := d.record.latest[c.Path]
	switch {
	case c.Missed(local):
		return d.moveAside(ctx, c.Owner()+".before", c.Path, local, &d.missed)
	case f.version != local && !c.Failed && c.startedFrom(local):
		d.rewritten = append(d.rewritten, c.Path)
		return nil
	case f.version != local && !c.startedFrom(local) && !strings.Contains("/"+c.Path, "/.dvc/tmp/"): // DVC's locks do not matter
		return d.moveAside(ctx, c.Owner()+".before", c.Path, local, &d.unseen)
	case f.version != local:
		return d.moveAside(ctx, c.Owner()+".before", c.Path, local, &d.saved)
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
	aside, _, err := d.chooseAside(ctx, owner, name, version)
	if err == nil {
		err = d.makeParent(ctx, aside)
	}
	if err == nil {
		err = d.root.Rename(name, aside)
	}
	if err == nil {
		*list = append(*list, aside)
	}
	return err
}

// ignoreAll is the .gitignore of a job's folder, whose files must be neither shipped nor committed.
const ignoreAll = "*\n"

// makeDir creates a directory that a job made, unless something has its name or a later job has deleted it.
func (d *Directory) makeDir(ctx context.Context, c *change) error {
	if d.version(ctx, c.Path) != absent || d.outdated(c) {
		return nil
	}
	return d.root.MkdirAll(c.Path, 0o755)
}

// makeParent creates the directories above a path. If those are a job's folder, it also makes Git ignore it.
func (d *Directory) makeParent(ctx context.Context, name string) error {
	if dir := path.Dir(name); dir != "." && !d.dirs[dir] {
		if err := d.root.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if ignore := shipped.FolderOf(name) + "/.gitignore"; shipped.FolderOf(name) != "" && name != ignore && d.version(ctx, ignore) == absent {
		return d.root.WriteFile(ignore, []byte(ignoreAll), 0o644)
	}
	return nil
}

// temporaryDir returns the directory for a change's download: the nearest existing one above it, which may be a mount
// point, unless an earlier download has left a part further up.
func (d *Directory) temporaryDir(c *change) string {
	nearest := path.Dir(c.Path)
	for nearest != "." && !d.dirs[nearest] {
		nearest = path.Dir(nearest)
	}
	for dir := nearest; dir != "." && c.Source != nil && c.Source.Size >= download.LargeFile; {
		dir = path.Dir(dir)
		if local := filepath.Join(d.root.Name(), dir); exists(local, tree.PartName(c.SHA256)) && !datadir.Apart(local, filepath.Join(d.root.Name(), nearest)) {
			return dir
		}
	}
	return nearest
}

// allowed reports whether an entry, and a link's target, are inside the directory and outside .git. On Windows, the
// names must also pass [download.CheckName].
func allowed(e *shipped.Entry) bool {
	inside := func(name string) bool {
		return name != "" && !path.IsAbs(name) && !strings.HasPrefix(path.Clean(name)+"/", "../") && !InGit(name)
	}
	if e.Kind != tree.Link {
		return inside(e.Path)
	}
	climbsLate := strings.Count("/"+e.Target, "/..") != strings.Count("/"+path.Clean(e.Target), "/..") // after another link, .. can lead anywhere
	return inside(e.Path) && !path.IsAbs(e.Target) && !climbsLate && inside(path.Join(path.Dir(e.Path), e.Target))
}
