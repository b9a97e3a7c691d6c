package snapshot

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Advice on shipping ignored files lifts one of Git's rules, and no other. A line in .entropyignore overrides all of
// them, so a wildcard is suggested only if it matches nothing that stays for another reason, such as a key.

// maxAdvice limits the lines of one suggestion. The next run suggests more.
const maxAdvice = 8

// credentialName matches the usual names of files and directories that hold credentials. No advice ships them.
var credentialName = lazyregexp.New(`(?i)(^|[^a-z])(secrets?|credentials?)([^a-z]|$)|\.(env|pem|key|p12|pfx)$|` +
	`^(\.env\..*|\.netrc|kaggle\.json|id_(rsa|ecdsa|ed25519))$`)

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

// survey lists what the rules exclude below one directory.
type survey struct {
	w        *walker
	ignored  bool // Git ignores the directory itself
	budget   int  // entries that may still be read
	excluded []exclusion
	reached  bool     // lifting the directory's own rule ships files, which is enough
	secrets  []string // the credentials that it would ship too
}

// exclusion is an excluded file or directory.
type exclusion struct {
	path  string
	dir   bool
	by    *regexp.Regexp // identifies Git's rule; nil if no advice may ship the path
	broad bool           // the rule ignores every name
}

// shipAdvice returns the end of a note, which says how to ship the ignored files of the first directory that may hold data.
func (w *walker) shipAdvice(dirs []string, inherited rules) string {
	for _, dir := range dirs {
		switch lines, complete := w.linesForDirectory(strings.TrimSuffix(dir, "/"), inherited); {
		case len(lines) == 1:
			return "; to ship those of " + dir + ", add the line " + lines[0] + " to .entropyignore"
		case len(lines) > 1:
			return "; to ship those of " + dir + ", add the lines " + strings.Join(lines, " and ") + " to .entropyignore"
		case !complete:
			return "; to ship them, add lines such as !/" + literal(dir) + "*.EXTENSION to .entropyignore"
		}
	}
	return ""
}

// linesForDirectory returns the lines of an .entropyignore that ship the ignored files of a directory, and whether it has
// checked all files. If there are too many, it suggests no wildcard.
func (w *walker) linesForDirectory(dir string, inherited rules) (lines []string, complete bool) {
	if slices.ContainsFunc(strings.Split(dir, "/"), credentialName().MatchString) {
		return nil, true
	}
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
	if complete = s.walk(root, inherited); complete && !s.reached {
		more := linesFor(s.split(dir))
		if len(more) == 0 {
			return nil, true
		}
		lines = append(lines, more...)
	}
	for _, secret := range s.secrets[:min(len(s.secrets), maxAdvice)] {
		lines = append(lines, "/"+literal(secret))
	}
	return lines, complete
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
		hidden, secret := strings.HasPrefix(d.Name(), "."), credentialName().MatchString(d.Name())
		r := rs.match(s.w.prefix+x.path, x.dir)
		switch ignored := r != nil && !r.negated; {
		case ignored && (r.own || hidden || secret), d.Name() == ".git", x.dir && ofTool(filepath.Join(local, d.Name())) && (ignored || !hidden):
			s.excluded = append(s.excluded, x)
			continue
		case !x.dir && s.w.known[x.path]: // it is shipped anyway
		case ignored:
			x.by, x.broad = r.pattern, true
			if byName := rs.matchByName(s.w.prefix+x.path, x.dir); byName != nil && !byName.negated {
				x.by, x.broad = byName.pattern, false
			}
			if s.excluded = append(s.excluded, x); !x.broad {
				continue
			}
		case s.ignored && secret:
			s.secrets = append(s.secrets, x.path)
			continue
		case s.ignored && !x.dir && !hidden:
			s.reached = true
		}
		if x.dir && !s.walk(x.path, rs) {
			return false
		}
	}
	return true
}

// split finds the rule that excludes most files below dir. It returns what that rule excludes, with any excluded
// directories above, and the remaining exclusions.
func (s *survey) split(dir string) (wanted, others []exclusion) {
	counts, most := map[*regexp.Regexp]int{}, (*regexp.Regexp)(nil)
	for _, x := range s.excluded {
		if x.by != nil && !x.dir && strings.HasPrefix(x.path, dir+"/") {
			if counts[x.by]++; counts[x.by] > counts[most] || counts[x.by] == counts[most] && x.broad {
				most = x.by
			}
		}
	}
	parents := map[string]bool{}
	for _, x := range slices.Backward(s.excluded) { // a directory comes after its content
		if !parents[x.path] && (x.by == nil || x.by != most) {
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
