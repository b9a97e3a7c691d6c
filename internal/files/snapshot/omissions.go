package snapshot

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// omissions records what a project leaves out although its user may expect it.
type omissions struct {
	home       string          // the user's home directory, with symlinks resolved; "" if it is unknown
	hidden     []string        // its entries that start with a dot
	gitIgnored map[string]bool // the paths that only Git's rules exclude
	known      map[string]bool // the files that Git tracks or that were fetched, and their directories; nil until it is needed
	overruled  map[string]bool // the known paths that Git's rules exclude
	tracked    map[string]bool // the known files that Git tracks
	declined   map[string]bool // the overruled directories whose content the user has chosen not to ship

	prefix    string           // the project's path within its Git checkout
	undecided map[string]rules // the topmost paths that Git's rules exclude, and each .git, with the rules in effect there
	decided   []*exclusion     // environments, and the paths that an .entropyignore excludes
	approved  map[string]bool  // the paths that are shipped only because an .entropyignore names them
}

func newOmissions() omissions {
	return omissions{home: realHome(), gitIgnored: map[string]bool{}, undecided: map[string]rules{}, approved: map[string]bool{}}
}

func realHome() string {
	home, err := os.UserHomeDir()
	if err == nil {
		home, _ = filepath.EvalSymlinks(home) // a missing directory is in no project
	}
	return home
}

// approve records a path that a line of an .entropyignore ships, if it would be omitted otherwise.
func (w *walker) approve(rs rules, name string, dir bool) {
	if r := rs.matchExcept(w.prefix+name, dir, func(r *rule) bool { return r.own }); r != nil && !r.negated || path.Base(name) == ".git" {
		w.approved[name] = true
	}
}

// Approved reports whether a path is shipped only because an .entropyignore names it or a directory above it.
func (s *Snapshot) Approved(name string) bool {
	for ; len(s.approved) > 0 && name != "."; name = path.Dir(name) {
		if s.approved[name] {
			return true
		}
	}
	return false
}

// IgnoredButShipped returns the shipped paths that Git ignores and that the user may not expect: files that look like
// credentials, which a colleague's .entropyignore may name, and those that Git tracks or that a job wrote.
func (s *Snapshot) IgnoredButShipped() (names []string) {
	for i := 0; len(s.approved) > 0 && i < len(s.manifest.Entries); i++ {
		if e := &s.manifest.Entries[i]; e.Kind == tree.File && s.Approved(e.Path) && !inGit(e.Path) && keyName().MatchString(path.Base(e.Path)) {
			names = append(names, e.Path)
		}
	}
	for i := 0; len(s.overruled) > 0 && i < len(s.manifest.Entries); i++ {
		if e := &s.manifest.Entries[i]; s.overruled[e.Path] && e.Size > 0 {
			names = append(names, e.Path)
		}
	}
	return names
}

// noteOmissions warns of the hidden entries of a home directory.
func (w *walker) noteOmissions() {
	if text := "the hidden entries of your home directory are not shipped: " + human.Some(w.hidden, 3); len(w.hidden) > 0 && w.options.Here {
		w.Differences = append(w.Differences, text)
	} else if len(w.hidden) > 0 {
		w.Notes = append(w.Notes, text+"; to ship one, add !PATH to .entropyignore")
	}
}

// overrule reports whether a path that Git's rules exclude is shipped anyway, and records it. Where the user has chosen
// to ship nothing, a fetched file is shipped only while it has the job's content.
func (w *walker) overrule(rs rules, name string, dir bool) bool {
	if !w.isKnown(name) {
		return false
	}
	declined := w.declined[path.Dir(name)] || rs.stays(w.prefix+name, dir)
	if dir {
		w.declined[name] = declined
	} else if declined && !w.tracked[name] && w.options.Edited(w.ctx, name) {
		return false
	}
	w.overruled[name] = true
	return true
}

// isKnown reports whether Git tracks a path or a job wrote it, or a file below it.
func (w *walker) isKnown(name string) bool {
	if w.known == nil {
		w.known, w.overruled, w.tracked, w.declined = map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}
		tracked := w.trackedFiles()
		for _, file := range tracked {
			w.tracked[file] = true
		}
		for _, file := range append(tracked, w.options.Fetched...) {
			for ; !w.known[file]; file = path.Dir(file) {
				w.known[file] = true
			}
		}
	}
	return w.known[name]
}

// trackedFiles returns the project's files in Git's index. It returns none without Git or outside a checkout.
func (w *walker) trackedFiles() []string {
	git := exec.CommandContext(w.ctx, "git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules") // fsmonitor would run a program
	git.Dir = w.Dir
	out, _ := git.Output()
	return strings.FieldsFunc(string(out), func(c rune) bool { return c == 0 })
}
