package collect

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
)

// This file finds files by patterns, as a shell does, and follows links as far as
// they stay in the directories of the run. Everywhere rel is where something lies
// below a place, without links, and name is how the run called it.

func openPlace(dir string) (*place, error) {
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(real)
	return &place{dir: real, root: root}, err
}

// glob takes what a glob matches, and returns what is missing, for people: each
// exact name, or all that its wildcards could match.
func (c *collector) glob(g string) (missing []string) {
	patterns, err := entropy.ArtifactPatterns(g)
	if err != nil {
		return []string{err.Error()}
	}
	odd, given, wild, found := len(c.odd), c.given, false, 0
	for i := range patterns {
		p := &patterns[i]
		c.visited, c.hits = map[visit]bool{}, map[int]bool{}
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
			missing = append(missing, c.nothing(p.String(), odd, given))
		}
		if !p.Exact() {
			wild, found = true, found+n
		}
	}
	if wild && found == 0 {
		missing = append(missing, c.nothing(g, odd, given))
	}
	return missing
}

// nothing says that a glob left nothing, and why if something was left out.
func (c *collector) nothing(g string, odd, given int) string {
	if c.want.Shared {
		c.unmatched = append(c.unmatched, g)
	}
	if c.given > given {
		return fmt.Sprintf("artifact glob %q matched only inputs that the job did not change; list them by name to keep them", g)
	}
	if len(c.odd) > odd {
		return fmt.Sprintf("artifact glob %q matched only files that cannot be kept: %s", g, c.odd[odd])
	}
	return fmt.Sprintf("artifact glob %q matched nothing in the working directory or in ENTROPY_ARTIFACT_DIR", g)
}

// match takes what the rest of a pattern matches in the directory at rel, and
// returns how many matches there were that left nothing to complain about.
func (c *collector) match(at *place, rel, name string, rest []entropy.PatternElement, dir bool) (n int) {
	here := visit{at, name, len(rest)}
	if c.ctx.Err() != nil || c.visited[here] {
		return 0
	}
	c.visited[here] = true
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

// visit is a directory and the elements that were still to match in it. None is
// worth a second visit for the same pattern.
type visit struct {
	at   *place
	name string
	rest int
}

// deep matches the rest of a pattern in a directory and in all below it. As in a
// shell, it enters neither links nor what begins with a dot.
func (c *collector) deep(at *place, rel, name string, rest []entropy.PatternElement, dir bool) (n int) {
	if len(rest) == 1 && rest[0].Text == "*" && !dir {
		rest = nil // each file by itself: a directory would bring what is hidden in it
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
		case entry.IsDir() && files && !entropy.LocalPath(called):
			c.leaveOut(called, badName)
		case entry.IsDir():
			if here := (visit{at, called, len(rest) + 1}); !c.visited[here] && c.ctx.Err() == nil {
				c.visited[here] = true
				n += c.deep(at, below, called, rest, dir)
			}
		case files:
			n += c.enter(at, below, called, entry.Type(), nil, dir)
		}
	}
	return n
}

// enter goes on from something that an element has matched, through it if it is a link.
func (c *collector) enter(at *place, rel, name string, kind fs.FileMode, rest []entropy.PatternElement, dir bool) int {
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

// take takes what a whole pattern has matched: a file, or every file in a
// directory. An empty directory is no fault.
func (c *collector) take(at *place, rel, name string, kind fs.FileMode, dir bool) int {
	switch {
	case kind.IsDir():
		odd, given := len(c.odd), c.given
		if c.tree(at, rel, name) == 0 && (len(c.odd) > odd || c.given > given) {
			return 0
		}
		return 1
	case dir:
		return 0
	}
	return c.file(at, rel, name, kind)
}

// file takes one file, and returns 1 unless it was left out.
func (c *collector) file(at *place, rel, name string, kind fs.FileMode) int {
	odd := len(c.odd)
	switch {
	case !entropy.LocalPath(name) || !utf8.ValidString(rel):
		c.leaveOut(name, badName)
	case kind != 0:
		c.leaveOut(name, kindName(kind))
	case c.wild && at == c.workdir && (name == rel || c.want.Written) && c.isGiven(rel):
		c.given++
		return 0
	default:
		c.add(at, rel, name)
	}
	if len(c.odd) > odd {
		return 0
	}
	return 1
}

// pythonSource returns the module that a file of byte code was made of, which Python
// does beside it, or "".
func pythonSource(rel string) string {
	dir, file := path.Split(rel)
	module, _, _ := strings.Cut(file, ".")
	if path.Base(dir) != "__pycache__" || path.Ext(file) != ".pyc" {
		return ""
	}
	return path.Join(dir, "..", module+".py")
}

// isGiven reports whether a file in the working directory is an input as it was, or
// an input's byte code.
func (c *collector) isGiven(rel string) bool {
	in := c.inputs[rel]
	if in == nil {
		return c.inputs[pythonSource(rel)] != nil
	}
	if fi, err := c.workdir.root.Lstat(rel); err != nil || fi.Size() != in.Size || c.written(fi) {
		return false
	}
	a, _, err := c.digest(c.workdir, rel, File{Root: c.workdir.dir, Name: rel})
	return err == nil && a.SHA256 == in.SHA256
}

// written reports whether the run wrote a file. The inode's time catches "cp -p" and tar, but it
// also changes when the cache makes another link to a layer's file.
func (c *collector) written(fi fs.FileInfo) bool {
	placed := c.want.Placed
	return !placed.IsZero() && (fi.ModTime().After(placed) || hasOneLink(fi) && changedAt(fi).After(placed))
}

// tree takes every file in a directory and below it, and returns how many. It
// enters links to directories, but none that leads back.
func (c *collector) tree(at *place, rel, name string) (n int) {
	if c.ctx.Err() != nil {
		return 0
	}
	if name != "." && !entropy.LocalPath(name) {
		c.leaveOut(name, badName)
		return 0
	}
	here := File{Root: at.dir, Name: rel}
	if slices.Contains(c.path, here) {
		c.leaveOut(name, errRound.Error())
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

// read lists a directory by name.
func (c *collector) read(at *place, rel, name string) []fs.DirEntry {
	f, err := at.root.Open(rel)
	if err != nil {
		c.cannotRead(name, err)
		return nil
	}
	defer f.Close()
	list, err := f.ReadDir(-1)
	if err != nil {
		c.cannotRead(name, err)
	}
	slices.SortFunc(list, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return list
}

var (
	errRound = errors.New("a link to one of its own parent directories")
	errOut   = errors.New("a link that points outside the working directory")
	errLinks = errors.New("too many links to directories")
)

// follow returns what a link leads to in the end. It must lie in one of the run's
// directories; and, if all of it is wanted, must not hold the link itself.
func (c *collector) follow(at *place, rel string, whole bool) (to *place, below string, kind fs.FileMode, err error) {
	real, err := filepath.EvalSymlinks(c.outside(filepath.Join(at.dir, rel)))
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
				return nil, "", 0, errRound
			}
			if c.followed++; c.followed > maxFollowed {
				return nil, "", 0, errLinks
			}
		}
		return p, below, fi.Mode().Type(), nil
	}
	return nil, "", 0, errOut
}

// maxFollowed bounds the links to directories that are entered: few can lead to
// each other in very many ways.
const maxFollowed = 10_000

// outside returns where a link leads to that was made in a container: there the
// run's directories have other names.
func (c *collector) outside(link string) string {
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

// reasonOf says in a few words why something cannot be taken.
func reasonOf(err error) string {
	switch {
	case errors.Is(err, errOut), errors.Is(err, errLinks), errors.Is(err, errRound):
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

// oddity is something that was left out.
type oddity struct{ name, why string }

func (o oddity) String() string { return fmt.Sprintf("%q (%s)", o.name, o.why) }

// leaveOut notes what is not taken.
func (c *collector) leaveOut(name, why string) { c.odd = append(c.odd, oddity{name, why}) }

// notes returns a sentence for each reason to leave something out, with the names.
func (c *collector) notes() []string {
	names := map[string][]string{}
	var reasons []string
	for _, o := range c.odd {
		if names[o.why] == nil {
			reasons = append(reasons, o.why)
		}
		if !slices.Contains(names[o.why], o.name) {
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

// LeftOut says for the owner of a job which files are not among its artifacts, and why.
func LeftOut(names []string, why string) string {
	return fmt.Sprintf("not kept as artifacts: %s: %s", enumerate(names), why)
}

// enumerate writes names in quotes, as many as fit into a note.
func enumerate(names []string) string {
	var b strings.Builder
	for i, name := range names {
		q := fmt.Sprintf("%q", name)
		if i > 0 && b.Len()+len(q) > entropy.MaxMessage/2 {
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
