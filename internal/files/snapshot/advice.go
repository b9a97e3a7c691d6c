package snapshot

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Only the user can tell data from credentials. Lines are therefore suggested only for the largest ignored data, and only
// until an .entropyignore ships something. They lift one of Git's rules. A line in .entropyignore overrides all of them,
// so a wildcard is suggested only if it matches nothing that stays for another reason, such as a key.

const (
	maxAdvice  = 8   // lines of one suggestion
	maxWeighed = 100 // files by which a directory's size is estimated
)

// literal turns a path into a pattern that matches only that path.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, ` `, `\ `).Replace

// LinesToShip returns the lines of an .entropyignore that ship an ignored file, or none if Git's rules did not exclude it.
func (s *Snapshot) LinesToShip(file string) []string {
	var lines []string
	needed := 0
	for name, slash := file, ""; name != "."; name, slash = path.Dir(name), "/" {
		lines = append(lines, "!/"+literal(name)+slash)
		if _, ignored := s.gitIgnored[name]; ignored || s.overruled[name] {
			needed = len(lines)
		}
	}
	slices.Reverse(lines[:needed])
	return lines[:needed]
}

// shipAdvice returns the end of a note, which says how to ship the ignored files of some directories.
func (w *walker) shipAdvice(dirs []string, inherited rules) string {
	if w.reincludes {
		return "; to ship them, add !PATH or !DIRECTORY/*.EXTENSION to .entropyignore, unless they include credentials"
	}
	dir, most := "", int64(-1)
	for _, d := range dirs {
		if size := w.weigh(w.lacking[d]); size > most {
			dir, most = d, size
		}
	}
	var lift string
	if name := strings.TrimSuffix(dir, "/"); w.lacking[path.Dir(name)+"/"] != nil { // a rule such as data/* hides its neighbors too
		if r := w.gitIgnored[name].match(w.prefix+name, true); r != nil && r.matchesAnyName(w.prefix+name, true) {
			dir, lift = path.Dir(name)+"/", r.id()
		}
	}
	add := "lines such as !/" + literal(dir) + "*.EXTENSION"
	if lines := w.linesForDirectory(strings.TrimSuffix(dir, "/"), inherited, lift); len(lines) == 1 {
		add = "the line " + lines[0]
	} else if len(lines) > 1 {
		add = "the lines " + strings.Join(lines, " and ")
	}
	return "; to ship those of " + dir + ", add " + add + " to .entropyignore, unless they include credentials"
}

// weigh returns the size of the first files at or below some paths.
func (w *walker) weigh(names []string) (size int64) {
	left := maxWeighed
	for i := 0; i < len(names) && left > 0; i++ {
		_ = filepath.WalkDir(filepath.Join(w.Dir, names[i]), func(_ string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				size, left = size+sizeOf(d), left-1
			}
			if left == 0 {
				return fs.SkipAll
			}
			return nil
		})
	}
	return size
}

// sizeOf returns a file's size, which counts as at least one byte.
func sizeOf(d fs.DirEntry) int64 {
	if info, err := d.Info(); err == nil {
		return max(1, info.Size())
	}
	return 1
}

// survey lists what the rules exclude below one directory.
type survey struct {
	w        *walker
	ignored  bool // Git ignores the directory itself
	budget   int  // entries that may still be read
	excluded []exclusion
}

// exclusion is an excluded file or directory.
type exclusion struct {
	path  string
	dir   bool
	size  int64
	by    string // the id of Git's rule; "" if no advice may ship the path
	broad bool   // the rule ignores every name
}

// linesForDirectory returns the lines of an .entropyignore that ship the ignored files of a directory. It returns none if
// there are too many files to check. If the rule to lift is "", it is the one that excludes most.
func (w *walker) linesForDirectory(dir string, inherited rules, lift string) (lines []string) {
	_, ignored := w.gitIgnored[dir]
	s := survey{w: w, ignored: ignored || w.overruled[dir], budget: maxListed}
	root, _, _ := strings.Cut(dir, "/") // a rule such as *.jpg affects the neighbors too
	if s.ignored {
		root, lines = dir, []string{"!/" + literal(dir) + "/"}
	}
	parent := ""
	for name := range strings.SplitSeq(root, "/") {
		inherited, _ = inherited.withDir(filepath.Join(w.Dir, parent), w.prefix+parent) // the listing has read these files
		parent += name + "/"
	}
	if !s.walk(root, inherited) {
		return lines
	}
	return append(lines, linesFor(s.split(cmp.Or(lift, s.heaviestRule(dir))))...)
}

// walk surveys a directory, given the rules of its parent. It reports whether it has seen everything.
func (s *survey) walk(dir string, rs rules) bool {
	local := filepath.Join(s.w.Dir, dir)
	list, err := os.ReadDir(local)
	if err == nil && slices.ContainsFunc(list, hasRules) {
		rs, err = rs.withDir(local, s.w.prefix+dir+"/")
	}
	if s.budget -= len(list); err != nil || s.budget < 0 {
		return false
	}
	for _, d := range list {
		x := exclusion{path: dir + "/" + d.Name(), dir: d.IsDir()}
		hidden := strings.HasPrefix(d.Name(), ".")
		r := rs.match(s.w.prefix+x.path, x.dir)
		switch ignored := r != nil && !r.negated; {
		case ignored && (r.own || hidden), d.Name() == ".git", x.dir && ofTool(filepath.Join(local, d.Name())) && (ignored || !hidden):
			s.excluded = append(s.excluded, x)
			continue
		case !x.dir && s.w.known[x.path]: // it is shipped anyway
		case ignored:
			x.by, x.broad, x.size = r.id(), true, sizeOf(d)
			if byName := rs.matchByName(s.w.prefix+x.path, x.dir); byName != nil && !byName.negated {
				x.by, x.broad = byName.id(), false
			}
			if s.excluded = append(s.excluded, x); !x.broad {
				continue
			}
		case s.ignored && !x.dir && !hidden: // lifting the directory's own rule ships files, which is enough
			return false
		}
		if x.dir && !s.walk(x.path, rs) {
			return false
		}
	}
	return true
}

// heaviestRule returns the rule that excludes most bytes below dir.
func (s *survey) heaviestRule(dir string) (most string) {
	sizes := map[string]int64{}
	for _, x := range s.excluded {
		if x.by != "" && !x.dir && strings.HasPrefix(x.path, dir+"/") {
			if sizes[x.by] += x.size; sizes[x.by] > sizes[most] || sizes[x.by] == sizes[most] && x.broad {
				most = x.by
			}
		}
	}
	return most
}

// split returns what a rule excludes, with any excluded directories above, and the remaining exclusions.
func (s *survey) split(by string) (wanted, others []exclusion) {
	parents := map[string]bool{}
	for _, x := range slices.Backward(s.excluded) { // a directory comes after its content
		if !parents[x.path] && (x.by == "" || x.by != by) {
			others = append(others, x)
			continue
		}
		wanted = append(wanted, x)
		for name := path.Dir(x.path); !parents[name]; name = path.Dir(name) {
			parents[name] = true
		}
	}
	slices.Reverse(wanted)
	return wanted, others
}

// linesFor returns lines that match the wanted paths, and none of the others.
func linesFor(wanted, others []exclusion) (lines []string) {
	var chosen rules
	scope := scopeOf(wanted)
	for _, x := range wanted {
		if len(lines) == maxAdvice || chosen.match(x.path, x.dir) != nil {
			continue
		}
		patterns := []string{literal(x.path)}
		if len(wanted) > 1 {
			patterns = append(x.wildcards(scope), patterns...)
		}
		for _, pattern := range patterns {
			r, ok := parseRule("!/" + pattern)
			if ok && !slices.ContainsFunc(others, func(o exclusion) bool { return r.matches(o.path, o.dir) }) {
				chosen, lines = append(chosen, r), append(lines, "!/"+pattern)
				break
			}
		}
	}
	return lines
}

// scopeOf returns a pattern, with a final slash, for the directories that hold some paths.
func scopeOf(list []exclusion) string {
	if len(list) == 0 {
		return ""
	}
	common, below := path.Dir(list[0].path), "/"
	for _, x := range list {
		if path.Dir(x.path) != common {
			below = "/**/"
		}
		for !strings.HasPrefix(x.path, common+"/") {
			common = path.Dir(common)
		}
	}
	return literal(common) + below
}

// wildcards returns patterns for x and similar paths, the widest first.
func (x *exclusion) wildcards(scope string) (patterns []string) {
	const visible = "[!.]*"
	if x.broad {
		patterns = append(patterns, scope+visible)
	}
	if ext := path.Ext(x.path); x.dir {
		patterns = append(patterns, scope+visible+"/")
	} else if ext != "" {
		patterns = append(patterns, scope+"*"+literal(ext))
	}
	return patterns
}
