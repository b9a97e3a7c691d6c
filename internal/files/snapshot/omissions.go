package snapshot

import (
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/human"
)

// omissions records what a project leaves out although its user may expect it.
type omissions struct {
	home       string              // the user's home directory, with symlinks resolved; "" if it is unknown
	hidden     []string            // its entries that start with a dot
	gitIgnored map[string]rules    // the paths that only Git's rules exclude, and the rules in effect there
	known      map[string]bool     // for Options.ShipKnown: those files and their directories; nil until it is needed
	overruled  map[string]bool     // the known paths that Git's rules exclude
	lacking    map[string][]string // the directories that are shipped without some ignored files, and the excluded paths
	reincludes bool                // an .entropyignore ships something
}

func newOmissions() omissions {
	o := omissions{gitIgnored: map[string]rules{}, lacking: map[string][]string{}}
	if home, err := os.UserHomeDir(); err == nil {
		o.home, _ = filepath.EvalSymlinks(home) // a missing directory is in no project
	}
	return o
}

// noteOmissions warns of the hidden entries of a home directory, and of ignored files that Git tracks or that were fetched.
// The argument holds the rules from above the project.
func (w *walker) noteOmissions(inherited rules) {
	if len(w.hidden) > 0 {
		w.Notes = append(w.Notes, "the hidden entries of your home directory are not shipped: "+human.Some(w.hidden, 3)+includeHint)
	}
	var shipped []string
	for i := 0; len(w.overruled) > 0 && i < len(w.manifest.Entries); i++ {
		if e := &w.manifest.Entries[i]; w.overruled[e.Path] && e.Size > 0 {
			shipped = append(shipped, e.Path)
		}
	}
	if len(shipped) > 0 {
		w.Notes = append(w.Notes, "ignored files are shipped because Git tracks them or a job wrote them: "+human.Some(shipped, 3)+
			"; to exclude one, list it in .entropyignore")
	}
	if len(w.lacking) > 0 {
		dirs := slices.Sorted(maps.Keys(w.lacking))
		note := "these directories are in the copy without their ignored files: " + human.Some(dirs, 5)
		var files []string
		for _, dir := range dirs {
			files = append(files, slices.DeleteFunc(slices.Clone(w.lacking[dir]), func(name string) bool { return name+"/" == dir })...)
		}
		if len(files) > 0 {
			note += "; those include " + human.Some(files, 5)
		}
		w.Notes = append(w.Notes, note+w.shipAdvice(dirs, inherited))
	}
	if len(w.gitIgnored) == 0 || w.options.ShipKnown {
		return
	}
	if names := w.ignoredAmong(w.trackedFiles()); len(names) > 0 {
		w.Notes = append(w.Notes, "warning: files that Git tracks are ignored, and not shipped: "+human.Some(names, 3)+includeHint)
	}
	if names := w.ignoredAmong(w.options.Fetched); len(names) > 0 {
		w.Notes = append(w.Notes, "warning: results of earlier jobs are ignored, so the job starts without them: "+human.Some(names, 3)+includeHint)
	}
}

// overrule reports whether a path that Git's rules exclude is shipped anyway, and records it.
func (w *walker) overrule(name string) bool {
	if w.options.ShipKnown && w.known == nil {
		w.known, w.overruled = map[string]bool{}, map[string]bool{}
		for _, file := range append(w.trackedFiles(), w.options.Fetched...) {
			for ; !w.known[file]; file = path.Dir(file) {
				w.known[file] = true
			}
		}
	}
	if w.known[name] {
		w.overruled[name] = true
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
