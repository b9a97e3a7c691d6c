package snapshot

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// walker lists a directory. It reads only the files that decide what is ignored, and the headers of databases.
type walker struct {
	*Snapshot
	ctx     context.Context
	options Options
	project bool // false for an input directory

	open    []string // real paths of the directories being listed, to detect cycles
	outward []string // links that leave the project
	inner   []string // paths of the links that stay inside
	chosen  map[string]bool
	omitted int // see Options.Omit

	lastTool struct { // see belongsToTool
		name string
		is   bool
	}
}

// place is a directory being listed.
type place struct {
	local string // with symlinks resolved
	path  string // in the tree, with a final slash unless it is ""
	rules rules
	// root is the directory that symlinks may point into: the project, or an outside directory that is uploaded in
	// place of a symlink to it. rootPath is its path in the tree.
	root, rootPath string
}

func (w *walker) walk(at place) (err error) {
	if slices.Contains(w.open, at.local) {
		return invalid("the link %s leads to a directory that contains it", strings.TrimSuffix(at.path, "/"))
	}
	w.open = append(w.open, at.local)
	defer func() { w.open = w.open[:len(w.open)-1] }()
	list, err := os.ReadDir(at.local)
	if err != nil {
		return err
	}
	if name := strings.TrimSuffix(at.path, "/"); path.Base(path.Dir(name)) == ".git" && slices.Contains(historyParts, path.Base(name)) {
		if r := at.rules.match(w.prefix+name, true); r != nil && r.own { // a rule such as "tags" must not cut the approved history
			at.rules = at.rules.onlyOwn()
		}
	}
	if !w.options.NoIgnoreFiles && slices.ContainsFunc(list, hasRules) {
		if at.rules, err = at.rules.withDir(at.local, w.prefix+at.path); err != nil {
			return err
		}
	}
	for _, d := range list {
		if err := cmp.Or(w.ctx.Err(), w.visit(&at, d)); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) visit(at *place, d fs.DirEntry) error {
	local, name := at.local+string(filepath.Separator)+d.Name(), at.path+d.Name()
	isLink := d.Type()&fs.ModeSymlink != 0
	if tree.IsPartName(d.Name()) {
		return nil
	}
	if !w.isLogOfShipped(name) && w.excluded(at, local, name, d.IsDir() || isLink && isDir(local)) {
		if w.addLayout(local, name, d); d.Name() == "config" && path.Base(at.path) == ".git" {
			w.addGitConfig(local, name)
		}
		return nil
	}
	switch {
	case w.options.Omit[name]:
		w.omitted++
		return nil
	case !utf8.ValidString(name):
		return NotUTF8(local)
	case !jobs.LocalPath(name):
		return invalid("cannot upload %q: its path contains a line break or is too long; rename it, or pack it into an archive", local)
	case len(w.manifest.Entries) == w.options.maxEntries():
		return entropy.Errorf(entropy.CodeTooLarge,
			"%s has more than %d files and directories; pack some into an archive, or exclude them from a project in .entropyignore", w.Dir, w.options.maxEntries())
	case isLink:
		return w.visitLink(at, local, name)
	case d.IsDir():
		n, omitted := len(w.sources), w.omitted
		err := w.addDir(place{local, name + "/", at.rules, at.root, at.rootPath})
		if w.omitted > omitted && len(w.sources) == n+1 {
			w.manifest.Entries, w.sources = w.manifest.Entries[:n], w.sources[:n]
		}
		return err
	}
	return w.addFile(local, name)
}

// isLogOfShipped reports whether a path is a log of a SQLite or DuckDB database that is shipped. No rule excludes it, because
// the database is incomplete without it. A directory's entries are sorted, so only longer names have been visited since the database.
func (w *walker) isLogOfShipped(name string) bool {
	database := tree.DatabaseOf(name)
	if database == name || strings.HasSuffix(name, tree.IndexSuffix) {
		return false
	}
	entries := w.manifest.Entries
	i := len(entries) - 1
	for i >= 0 && entries[i].Path != database && strings.HasPrefix(entries[i].Path, database) {
		i--
	}
	if i < 0 || entries[i].Path != database || entries[i].Kind != tree.File {
		return false
	}
	f, err := os.Open(w.sources[i].local)
	if err != nil {
		return false // hashing reports it
	}
	defer f.Close()
	var header [16]byte
	_, err = io.ReadFull(f, header[:])
	return err == nil && (string(header[:]) == "SQLite format 3\x00" || string(header[8:12]) == "DUCK")
}

func isDir(local string) bool {
	info, err := os.Stat(local)
	return err == nil && info.IsDir()
}

// excluded reports whether a file or directory is excluded from a project. Unlike in Git, a symlink to a directory
// counts as a directory, because a rule such as "data/" is meant to exclude a linked data set too. Installed Python
// environments, .git and the hidden entries of the home directory are excluded unless an .entropyignore re-includes them.
func (w *walker) excluded(at *place, local, name string, dir bool) bool {
	hidden := at.local == w.home && strings.HasPrefix(path.Base(name), ".") // such as .ssh
	r := at.rules.match(w.prefix+name, dir)
	byOwn := r != nil && !r.negated && r.own
	byGit := !byOwn && (r != nil && !r.negated || w.overruled[path.Dir(name)])
	if byGit && !w.overruled[path.Dir(name)] {
		w.undecided[name] = at.rules
	}
	switch {
	case byGit && w.overrule(at.rules, name, dir):
	case byGit || byOwn:
		if byGit {
			w.gitIgnored[name] = true
		} else {
			w.decided = append(w.decided, &exclusion{path: name, dir: dir})
		}
		return true
	case r != nil && r.own && (r.dotted || !hidden):
		w.approve(at.rules, name, dir)
		return false
	}
	switch base := path.Base(name); {
	case base == ".git":
		if w.undecided != nil && !hidden && !w.overruled[path.Dir(name)] {
			w.undecided[name] = at.rules
		}
	case strings.HasPrefix(base, slurm.LockPrefix):
	case hidden:
		w.hidden = append(w.hidden, name)
	case dir && w.project && IsEnvironment(local):
		if !w.options.Here { // --here looks for a recipe, and reports the outcome
			w.notef("%s is not shipped: an installed environment works only where it was built; use a setup to build it on the workers", name)
		}
		w.decided = append(w.decided, &exclusion{path: name, dir: dir})
	default:
		return false
	}
	return true
}

// IsEnvironment reports whether a directory is an installed Python or conda environment.
func IsEnvironment(dir string) bool {
	return exists(filepath.Join(dir, "pyvenv.cfg")) || exists(filepath.Join(dir, "conda-meta"))
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func (w *walker) add(e tree.Entry, from source) {
	w.manifest.Entries, w.sources = append(w.manifest.Entries, e), append(w.sources, from)
}

// ownOutput returns the files that standard output and standard error are redirected to. They
// change during the upload.
var ownOutput = sync.OnceValue(func() (files []fs.FileInfo) {
	for _, f := range []*os.File{os.Stdout, os.Stderr} {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			files = append(files, info)
		}
	}
	return files
})

// addDir adds a directory and its content.
func (w *walker) addDir(at place) error {
	info, err := os.Stat(at.local)
	if err != nil {
		return err
	}
	w.add(tree.Entry{Kind: tree.Dir, Path: strings.TrimSuffix(at.path, "/"), Modified: info.ModTime().UnixNano()}, source{})
	return w.walk(at)
}

func (w *walker) addFile(local, name string) error {
	info, err := Stat(local)
	switch {
	case err != nil:
		return err
	case w.project && slices.ContainsFunc(slices.Concat(ownOutput(), w.options.JobOutput), func(own fs.FileInfo) bool { return os.SameFile(own, info) }):
		if !w.options.Here { // a local run could not rely on it either
			w.notef("%s is not shipped: it is the output of this command or its job", name)
		}
	case info.Mode().IsRegular():
		from := source{local: local, stamp: stampOf(local, info), mayGrow: w.project}
		w.add(tree.Entry{Kind: tree.File, Path: name, Mode: modeOf(info), Size: info.Size()}, from)
	case w.project:
		w.differf("%s is not shipped: it is a socket, a pipe or a device", name)
	default:
		return invalid("%s is not a regular file or a directory", local)
	}
	return nil
}

func (w *walker) addLink(name, target string) error {
	if strings.Contains(target, "\n") {
		return invalid("cannot upload the link %s: its target contains a line break", name)
	}
	w.add(tree.Entry{Kind: tree.Link, Path: name, Target: filepath.ToSlash(target)}, source{})
	return nil
}

func (w *walker) visitLink(at *place, local, name string) error {
	target, err := os.Readlink(local)
	if err != nil {
		return err
	}
	resolved, dangling := filepath.EvalSymlinks(local)
	if !w.project && dangling == nil && !isDir(resolved) {
		return w.addFile(resolved, name) // in an input, a symlink to a file is uploaded as that file
	}
	if inside, ok := at.inside(target, resolved); ok {
		w.inner = append(w.inner, name)
		return w.addLink(name, inside)
	}
	switch choice := w.choice(at, name, dangling != nil); {
	case choice == Keep:
		if !filepath.IsAbs(target) {
			target = filepath.Join(at.local, target)
		}
		w.differf("%s stays a link to %s, which the workers must have; --links ship uploads its target", name, target)
		return w.addLink(name, target)
	case choice != Ship:
		w.outward = append(w.outward, name+" -> "+target)
		return nil
	case dangling != nil:
		return invalid("cannot ship the target of the link %s: %v", name, dangling)
	case !isDir(resolved):
		return w.addFile(resolved, name)
	}
	return w.addDir(place{resolved, name + "/", at.rules, resolved, name + "/"})
}

// inside reports whether a symlink in this directory points below at.root. If so, it returns the target as a relative
// path.
func (at *place) inside(target, resolved string) (string, bool) {
	if !filepath.IsAbs(target) && !strings.HasPrefix(target, "/") && filepath.IsLocal(filepath.Join(filepath.FromSlash(at.path[len(at.rootPath):]), target)) {
		return target, true
	}
	if below, err := filepath.Rel(at.root, resolved); resolved == "" || err != nil || !filepath.IsLocal(below) {
		return "", false
	}
	relative, err := filepath.Rel(at.local, resolved)
	return relative, err == nil
}

// choice returns what to do with a link that leaves the root, or "" if the user must decide.
func (w *walker) choice(at *place, name string, dangling bool) string {
	switch choice, named := w.options.Links[name]; {
	case named:
		w.chosen[name] = true
		return choice
	case !w.project && dangling:
		return Keep
	case !w.project, at.rootPath != "" && w.options.Links[""] == "": // in a directory that was chosen for shipping
		return Ship
	}
	return w.options.Links[""]
}

// checkLinks returns an error if symlinks point outside the project and the user has not chosen what to do with them.
// It adds warnings for choices that match no link, and for links whose targets are not uploaded.
func (w *walker) checkLinks() error {
	if len(w.outward) > 0 {
		return invalid("the project has links that point outside it: %s", human.Some(w.outward, 10)).
			WithHint("add --links ship to upload their targets, or --links keep if the workers have the same paths; --links PATH=ship chooses for one link")
	}
	for name := range w.options.Links {
		if name != "" && !w.chosen[name] {
			w.notef("the choice for %s has no effect: the project ships no such link that points outside it", name)
		}
	}
	if len(w.inner) == 0 || !w.project {
		return nil
	}
	shipped := make(map[string]*tree.Entry, len(w.manifest.Entries))
	for i := range w.manifest.Entries {
		shipped[w.manifest.Entries[i].Path] = &w.manifest.Entries[i]
	}
	for _, name := range w.inner {
		target := path.Join(path.Dir(name), shipped[name].Target)
		nearest := target
		for nearest != "." && shipped[nearest] == nil {
			nearest = path.Dir(nearest)
		}
		if nearest != target && (nearest == "." || shipped[nearest].Kind != tree.Link) {
			w.differf("the link %s points to %s, which is not shipped", name, target)
		}
	}
	return nil
}

func invalid(format string, args ...any) *entropy.Error {
	return entropy.Errorf(entropy.CodeInvalid, format, args...)
}

// NotUTF8 returns the error about a file whose name is not valid UTF-8.
func NotUTF8(local string) error {
	return invalid("cannot upload %s: its name is not valid UTF-8 (it may be Latin-1)", local).
		WithHint("rename it (convmv -f latin1 -t utf8 -r --notest PATH converts all names below PATH), or pack it into a tar archive")
}
