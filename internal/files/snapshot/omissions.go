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
	home       string           // the user's home directory, with symlinks resolved; "" if it is unknown
	hidden     []string         // its entries that start with a dot
	gitIgnored map[string]rules // the paths that only Git's rules exclude, and the rules in effect there
	known      map[string]bool  // the files that Git tracks or that were fetched, and their directories; nil until it is needed
	overruled  map[string]bool  // the known paths that Git's rules exclude
	tracked    map[string]bool  // the known files that Git tracks
	declined   map[string]bool  // the overruled directories whose content the user has chosen not to ship

	prefix          string           // the project's path within its Git checkout
	undecided       map[string]rules // the topmost paths that Git's rules exclude, and each .git, with the rules in effect there
	decided         []*exclusion     // environments, and the paths that an .entropyignore excludes
	approved        map[string]bool  // the paths that are shipped only because an .entropyignore names them
	globallyIgnored []string         // the topmost shipped paths that the user's global ignore file excludes
}

func newOmissions() omissions {
	return omissions{home: realHome(), gitIgnored: map[string]rules{}, undecided: map[string]rules{}, approved: map[string]bool{}}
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

// checkGlobalRules records a shipped path if the user's global ignore file excludes it. That file does not decide what is
// shipped, because a project must not depend on who submits it.
func (w *walker) checkGlobalRules(name string, dir bool) {
	if n := len(w.globallyIgnored); n > 0 && strings.HasPrefix(name, w.globallyIgnored[n-1]+"/") {
		return
	}
	if r := w.global.match(w.prefix+name, dir); r != nil && !r.negated && !inGit(name) && !w.isKnown(name) && !w.options.Omit[name] {
		w.globallyIgnored = append(w.globallyIgnored, name)
	}
}

// IgnoredButShipped returns the shipped paths that Git ignores and that the user may not expect: files that look like
// credentials, which a colleague's .entropyignore may name, those of the global ignore file, and those that Git tracks
// or that a job wrote.
func (s *Snapshot) IgnoredButShipped() []string {
	var names, rest []string
	for i := 0; len(s.approved) > 0 && i < len(s.manifest.Entries); i++ {
		if e := &s.manifest.Entries[i]; e.Kind == tree.File && s.Approved(e.Path) && !inGit(e.Path) && keyName().MatchString(path.Base(e.Path)) {
			names = append(names, e.Path)
		}
	}
	for _, name := range s.globallyIgnored {
		if litter().MatchString(name) {
			rest = append(rest, name)
		} else {
			names = append(names, name)
		}
	}
	for i := 0; len(s.overruled) > 0 && i < len(s.manifest.Entries); i++ {
		if e := &s.manifest.Entries[i]; s.overruled[e.Path] && e.Size > 0 {
			names = append(names, e.Path)
		}
	}
	return append(names, rest...)
}

// noteOmissions warns of the hidden entries of a home directory, and of ignored files that Git tracks or that were fetched.
func (w *walker) noteOmissions() {
	if text := "the hidden entries of your home directory are not shipped: " + human.Some(w.hidden, 3); len(w.hidden) > 0 && w.options.ShipKnown {
		w.Differences = append(w.Differences, text)
	} else if len(w.hidden) > 0 {
		w.Notes = append(w.Notes, text+includeHint)
	}
	if len(w.gitIgnored) == 0 || w.options.overrules() {
		return
	}
	if names := w.ignoredAmong(w.trackedFiles()); len(names) > 0 {
		w.Notes = append(w.Notes, "warning: files that Git tracks are ignored, and not shipped: "+human.Some(names, 3)+includeHint)
	}
	if names := w.ignoredAmong(w.options.Fetched); len(names) > 0 {
		w.Notes = append(w.Notes, "warning: results of earlier jobs are ignored, so the job starts without them: "+human.Some(names, 3)+includeHint)
	}
}

func (o *Options) overrules() bool { return o.ShipKnown || o.Edited != nil }

// overrule reports whether a path that Git's rules exclude is shipped anyway, and records it. Where the user has chosen
// to ship nothing, a fetched file is shipped only while it has the job's content.
func (w *walker) overrule(rs rules, name string, dir bool) bool {
	if !w.options.overrules() || !w.isKnown(name) {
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

const includeHint = "; to ship one, add !PATH to .entropyignore"

// trackedFiles returns the project's files in Git's index. It returns none without Git or outside a checkout.
func (w *walker) trackedFiles() []string {
	git := exec.CommandContext(w.ctx, "git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules") // fsmonitor would run a program
	git.Dir = w.Dir
	out, _ := git.Output()
	return strings.FieldsFunc(string(out), func(c rune) bool { return c == 0 })
}

// ignoredAmong returns the files or directories by which Git's rules exclude any of the given files. Files that are missing
// or empty, like .gitkeep, or that an .entropyignore excludes, do not count.
func (w *walker) ignoredAmong(files []string) (names []string) {
	seen := map[string]bool{}
	for _, file := range files {
		for name := file; name != "." && name != "/" && !seen[name]; name = path.Dir(name) {
			rules, ignored := w.gitIgnored[name]
			if !ignored {
				continue
			}
			if r := rules.match(w.prefix+file, false); (r == nil || !r.own || r.negated) && hasContent(filepath.Join(w.Dir, file)) {
				seen[name], names = true, append(names, name)
			}
		}
	}
	return names
}

func hasContent(file string) bool {
	info, err := os.Lstat(file)
	return err == nil && info.Size() > 0
}
