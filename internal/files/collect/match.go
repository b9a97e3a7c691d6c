package collect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// This file matches shell-style patterns, and follows symlinks as long as they stay within the run's directories. Three
// parameters recur: `at` is one of those directories, `rel` is a file's real path below it, and `name` is the path that
// the job used, which may go through symlinks.

func openPlace(dir string) (*place, error) {
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(real)
	return &place{dir: real, root: root}, err
}

// glob collects the files that g matches. It returns a message for each exact name that is missing, and one if the
// wildcard patterns together matched nothing.
func (c *collector) glob(g string) (missing []string) {
	patterns, err := jobs.ArtifactPatterns(g)
	if err != nil {
		return []string{err.Error()}
	}
	odd, given, wild, found := len(c.skipped), c.given, false, 0
	for i := range patterns {
		p := &patterns[i]
		c.beginSearch()
		c.visited, c.visitedSize, c.hits = map[visit]bool{}, 0, map[int]bool{}
		n := 0
		c.wild = !p.Exact()
		for _, at := range []*place{c.workdir, c.artifacts} {
			if at != nil {
				n += c.match(at, ".", ".", p.Elements, p.Dir)
			}
		}
		if len(c.hits) == 1 {
			for i := range c.hits {
				c.files[i].Needed = true
			}
		}
		if p.Exact() && n == 0 {
			missing = append(missing, c.noMatchMessage(p.String(), odd, given))
		}
		if !p.Exact() {
			wild, found = true, found+n
		}
	}
	if wild && found == 0 {
		missing = append(missing, c.noMatchMessage(g, odd, given))
	}
	return missing
}

// noMatchMessage returns the message for a glob that produced no artifacts, with the reason if matches were skipped.
func (c *collector) noMatchMessage(g string, odd, given int) string {
	if c.want.Shared {
		c.unmatched = append(c.unmatched, g)
	}
	if c.given > given {
		return fmt.Sprintf("artifact glob %q matched only inputs that the job did not change; list them by name to keep them", g)
	}
	if len(c.skipped) > odd {
		return fmt.Sprintf("artifact glob %q matched only files that cannot be kept: %s", g, c.skipped[odd])
	}
	return fmt.Sprintf("artifact glob %q matched nothing in the working directory or in ENTROPY_ARTIFACT_DIR", g)
}

// match collects the matches of the remaining pattern elements in the directory rel. It returns the number of matches
// that were not skipped.
func (c *collector) match(at *place, rel, name string, rest []jobs.PatternElement, dir bool) (n int) {
	here := visit{at, name, len(rest)}
	if c.ctx.Err() != nil || c.visited[here] {
		return 0
	}
	c.visited[here] = true
	c.remember(&c.visitedSize, here.name)
	if len(rest) == 0 {
		return c.take(at, rel, name, fs.ModeDir, dir)
	}
	e := &rest[0]
	switch {
	case e.Deep():
		return c.deep(at, rel, name, rest[1:], dir)
	case !e.Wild:
		fi, err := at.root.Lstat(path.Join(rel, e.Text))
		switch {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
			return 0
		case err != nil:
			c.cannotRead(path.Join(name, e.Text), err)
			return 0
		}
		return c.enter(at, path.Join(rel, e.Text), path.Join(name, e.Text), fi.Mode().Type(), rest[1:], dir)
	}
	for _, entry := range c.read(at, rel, name) {
		if e.Matches(entry.Name()) {
			n += c.enter(at, path.Join(rel, entry.Name()), path.Join(name, entry.Name()), entry.Type(), rest[1:], dir)
		}
	}
	return n
}

// visit identifies a directory and a position in the pattern, so that each pair is processed only once.
type visit struct {
	at   *place
	name string
	rest int
}

// deep implements "**": it matches the rest of a pattern in a directory and all its subdirectories. Like a shell, it
// enters neither symlinks nor names that begin with a dot.
func (c *collector) deep(at *place, rel, name string, rest []jobs.PatternElement, dir bool) (n int) {
	if len(rest) == 1 && rest[0].Text == "*" && !dir {
		rest = nil // match only files, because a matched directory would include its hidden files
	}
	files := len(rest) == 0 && !dir
	if !files {
		n += c.match(at, rel, name, rest, dir)
	}
	for _, entry := range c.read(at, rel, name) {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		below, called := path.Join(rel, entry.Name()), path.Join(name, entry.Name())
		switch {
		case entry.IsDir() && files && !jobs.LocalPath(called):
			c.leaveOut(called, badName)
		case entry.IsDir():
			if here := (visit{at, called, len(rest) + 1}); !c.visited[here] && c.ctx.Err() == nil {
				c.visited[here] = true
				c.remember(&c.visitedSize, here.name)
				n += c.deep(at, below, called, rest, dir)
			}
		case files:
			n += c.enter(at, below, called, entry.Type(), nil, dir)
		}
	}
	return n
}

// enter continues matching from an entry that a pattern element has matched, following it if it is a symlink.
func (c *collector) enter(at *place, rel, name string, kind fs.FileMode, rest []jobs.PatternElement, dir bool) int {
	if kind&fs.ModeSymlink != 0 {
		var err error
		if at, rel, kind, err = c.follow(at, rel, len(rest) == 0); err != nil {
			c.cannotRead(name, err)
			return 0
		}
	}
	switch {
	case len(rest) == 0:
		return c.take(at, rel, name, kind, dir)
	case kind.IsDir():
		return c.match(at, rel, name, rest, dir)
	}
	return 0
}

// take collects a complete match: a file, or every file in a directory. An empty directory counts as a match.
func (c *collector) take(at *place, rel, name string, kind fs.FileMode, dir bool) int {
	switch {
	case kind.IsDir():
		odd, given := len(c.skipped), c.given
		if c.tree(at, rel, name) == 0 && (len(c.skipped) > odd || c.given > given) {
			return 0
		}
		return 1
	case dir:
		return 0
	}
	return c.file(at, rel, name, kind)
}

// file collects one file. It returns 1, or 0 if the file was skipped.
func (c *collector) file(at *place, rel, name string, kind fs.FileMode) int {
	odd := len(c.skipped)
	switch {
	case !jobs.LocalPath(name) || !utf8.ValidString(rel):
		c.leaveOut(name, badName)
	case kind != 0:
		c.leaveOut(name, kindName(kind))
	case c.wild && at == c.workdir && name == rel && c.isGiven(rel):
		c.given++
		return 0
	default:
		c.add(at, rel, name)
	}
	if len(c.skipped) > odd {
		return 0
	}
	return 1
}

// pythonSource returns the source file of a .pyc file in __pycache__, or "" for any other file.
func pythonSource(rel string) string {
	dir, file := path.Split(rel)
	module, _, _ := strings.Cut(file, ".")
	if path.Base(dir) != "__pycache__" || path.Ext(file) != ".pyc" {
		return ""
	}
	return path.Join(dir, "..", module+".py")
}

// isGiven reports whether a file in the working directory is an unchanged input, or the Python bytecode of an input.
func (c *collector) isGiven(rel string) bool {
	in := c.inputs[rel]
	if in == nil {
		return c.inputs[pythonSource(rel)] != nil
	}
	if fi, err := c.workdir.root.Lstat(rel); err != nil || fi.Size() != in.Size || WrittenSince(fi, c.want.Placed) {
		return false
	}
	a, _, err := c.digest(c.workdir, rel, File{Root: c.workdir.dir, Name: rel}, false)
	return err == nil && a.SHA256 == in.SHA256
}

// WrittenSince reports whether a run wrote a file. Tools such as "cp -p" and tar preserve an old mtime, so it checks the
// ctime too. It does that only for files with one link, because the ctime also changes when the worker's cache adds a
// hard link.
func WrittenSince(fi fs.FileInfo, placed time.Time) bool {
	return !placed.IsZero() && (fi.ModTime().After(placed) || hasOneLink(fi) && changedAt(fi).After(placed))
}

// tree collects all files below a directory, and returns their number. It follows directory symlinks, except for
// cycles.
func (c *collector) tree(at *place, rel, name string) (n int) {
	if c.ctx.Err() != nil {
		return 0
	}
	if name != "." && !jobs.LocalPath(name) {
		c.leaveOut(name, badName)
		return 0
	}
	here := File{Root: at.dir, Name: rel}
	if slices.Contains(c.path, here) {
		c.leaveOut(name, errLinkCycle.Error())
		return 0
	}
	c.path = append(c.path, here)
	defer func() { c.path = c.path[:len(c.path)-1] }()
	for _, entry := range c.read(at, rel, name) {
		at, rel, name, kind := at, path.Join(rel, entry.Name()), path.Join(name, entry.Name()), entry.Type()
		if kind&fs.ModeSymlink != 0 {
			var err error
			if at, rel, kind, err = c.follow(at, rel, true); err != nil {
				c.cannotRead(name, err)
				continue
			}
		}
		if kind.IsDir() {
			n += c.tree(at, rel, name)
		} else {
			n += c.file(at, rel, name, kind)
		}
	}
	return n
}

// read returns a directory's entries, sorted by name.
func (c *collector) read(at *place, rel, name string) []fs.DirEntry {
	list, err := jobfs.ReadDir(at.root, rel)
	if errors.Is(err, jobfs.ErrTooMany) {
		c.limit = cmp.Or(c.limit, err)
	} else if err != nil {
		c.cannotRead(name, err)
	}
	return list
}

var (
	errLinkCycle = errors.New("a link to one of its own parent directories")
	errOut       = errors.New("a link that points outside the working directory")
	errLinks     = errors.New("too many links to directories")
)

// follow resolves a symlink, whose target must be in one of the run's directories. Pass true for `whole` if the target
// will be collected recursively. A target that contains the symlink itself is then an error.
func (c *collector) follow(at *place, rel string, whole bool) (to *place, below string, kind fs.FileMode, err error) {
	real, err := filepath.EvalSymlinks(c.hostTarget(filepath.Join(at.dir, rel)))
	if err != nil {
		return nil, "", 0, err
	}
	for _, p := range c.places {
		below, err := filepath.Rel(p.dir, real)
		if err != nil || !filepath.IsLocal(below) {
			continue
		}
		fi, err := p.root.Lstat(below)
		if err != nil {
			return nil, "", 0, err
		}
		if fi.IsDir() {
			if whole && p == at && (below == "." || strings.HasPrefix(rel, below+"/")) {
				return nil, "", 0, errLinkCycle
			}
			if c.followed++; c.followed > maxFollowed {
				return nil, "", 0, errLinks
			}
		}
		return p, below, fi.Mode().Type(), nil
	}
	return nil, "", 0, errOut
}

// maxFollowed limits how many directory symlinks are followed, because a few can form very many paths.
const maxFollowed = 10_000

// hostTarget returns the host path of a symlink's target if that is a container path. Otherwise it returns link.
func (c *collector) hostTarget(link string) string {
	target, err := os.Readlink(link)
	if err != nil {
		return link
	}
	for inside, dir := range c.want.Names {
		if rest, ok := strings.CutPrefix(target, inside); ok && (rest == "" || rest[0] == '/') {
			return dir + rest
		}
	}
	return link
}

const badName = "its name is not one line of UTF-8"

func kindName(kind fs.FileMode) string {
	switch {
	case kind&fs.ModeNamedPipe != 0:
		return "a named pipe"
	case kind&fs.ModeSocket != 0:
		return "a socket"
	case kind&fs.ModeDevice != 0:
		return "a device"
	}
	return "not a regular file"
}

// reasonOf returns a short, user-facing reason why a file cannot be collected.
func reasonOf(err error) string {
	switch {
	case errors.Is(err, errOut), errors.Is(err, errLinks), errors.Is(err, errLinkCycle):
		return err.Error()
	case errors.Is(err, fs.ErrNotExist):
		return "a broken link, or a file that was removed"
	case errors.Is(err, fs.ErrPermission):
		return "the worker has no permission to read it"
	case errors.Is(err, syscall.ELOOP) || strings.Contains(err.Error(), "too many links"):
		return "a link that points to itself"
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return err.Error()
}

// skippedFile is a skipped file and the reason.
type skippedFile struct{ name, why string }

func (o skippedFile) String() string { return fmt.Sprintf("%q (%s)", o.name, o.why) }

// leaveOut records a skipped file.
func (c *collector) leaveOut(name, why string) {
	if c.remember(&c.skippedSize, name); c.ctx.Err() == nil {
		c.skipped = append(c.skipped, skippedFile{name, why})
	}
}

// maxRemembered limits the memory for visited directories, and that for skipped files, in bytes.
const maxRemembered = 128 << 20

// remember adds the memory for a path to size, and stops the search at the limit.
func (c *collector) remember(size *int, name string) {
	if *size += 64 + len(name); *size > maxRemembered {
		c.limit = cmp.Or(c.limit, jobfs.TooMany(name, maxRemembered))
		c.stop()
	}
}

// notes returns messages that list the skipped files, grouped by reason.
func (c *collector) notes() []string {
	names, noted := map[string][]string{}, map[skippedFile]bool{}
	var reasons []string
	for _, o := range c.skipped {
		if names[o.why] == nil {
			reasons = append(reasons, o.why)
		}
		if !noted[o] {
			noted[o] = true
			names[o.why] = append(names[o.why], o.name)
		}
	}
	var notes []string
	for _, why := range reasons {
		notes = append(notes, LeftOut(names[why], why))
	}
	if len(c.old) > 0 {
		notes = append(notes, fmt.Sprintf("artifacts that already existed in the working directory and were not changed by this attempt: %s", enumerate(c.old)))
	}
	return notes
}

// LeftOut returns a note that lists the files omitted from a job's artifacts, and the reason.
func LeftOut(names []string, why string) string {
	return fmt.Sprintf("not kept as artifacts: %s: %s", enumerate(names), why)
}

// enumerate returns a list of quoted names, shortened to fit into a note.
func enumerate(names []string) string {
	var b strings.Builder
	for i, name := range names {
		q := fmt.Sprintf("%q", name)
		if i > 0 && b.Len()+len(q) > jobs.MaxMessage/2 {
			fmt.Fprintf(&b, " and %d more", len(names)-i)
			break
		}
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(q)
	}
	return b.String()
}
