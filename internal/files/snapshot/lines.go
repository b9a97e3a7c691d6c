package snapshot

import (
	"path"
	"slices"
	"strings"
)

// A line in .entropyignore overrides all of Git's rules. A wildcard is therefore used only for many paths, and only if
// it matches nothing that is excluded for another reason, such as a key.

const (
	maxLiterals  = 3    // paths that are listed by name although a wildcard would do
	maxWildcards = 8    // patterns by extension, before one for all names is preferred
	maxPatterns  = 1000 // of one omission; the paths that they miss form the next one
)

// visible matches the names that do not start with a dot.
const visible = "[!.]*"

// literal turns a path into a pattern that matches only that path.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, ` `, `\ `).Replace

// readable turns a pattern into the form that users see.
var readable = strings.NewReplacer(`\\`, `\`, `\*`, `*`, `\?`, `?`, `\[`, `[`, `\ `, ` `, visible, `*`).Replace

// LinesToShip returns the lines of an .entropyignore that ship an ignored file, or none if Git's rules did not exclude it.
func (s *Snapshot) LinesToShip(file string) []string {
	var lines []string
	needed := 0
	for name, slash := file, ""; name != "."; name, slash = path.Dir(name), "/" {
		lines = append(lines, "!/"+literal(name)+slash)
		if s.gitIgnored[name] || s.overruled[name] {
			needed = len(lines)
		}
	}
	slices.Reverse(lines[:needed])
	return lines[:needed]
}

// patternsFor returns patterns, relative to the project, that match the wanted paths and none of the others.
func patternsFor(wanted, others []*exclusion) []string {
	if byName(wanted) {
		return choosePatterns(wanted, others, func(*exclusion) []string { return nil })
	}
	scope := scopeOf(wanted)
	patterns := choosePatterns(wanted, others, func(x *exclusion) []string { return x.wildcards(scope) })
	if len(patterns) <= maxWildcards || !wanted[0].broad {
		return patterns
	}
	return choosePatterns(wanted, others, func(x *exclusion) []string { return append([]string{scope + visible}, x.wildcards(scope)...) })
}

// byName reports whether some paths are listed without a wildcard.
func byName(paths []*exclusion) bool { return len(paths) <= maxLiterals && !isLog(paths[0]) }

// isLog reports whether a path is an ignored log. Each local run may write another, which must not bring a new question.
func isLog(x *exclusion) bool { return x.kind == IgnoredFiles && !x.dir && path.Ext(x.path) == ".log" }

// choosePatterns returns for each wanted path the first of its wildcards that matches no other path, or else its name.
func choosePatterns(wanted, others []*exclusion, wildcards func(*exclusion) []string) (patterns []string) {
	var chosen rules
	tried := map[string]bool{}
	for _, x := range wanted {
		if len(patterns) == maxPatterns || chosen.match(x.path, x.dir) != nil {
			continue
		}
		pattern := x.literal()
		for _, wildcard := range wildcards(x) {
			if tried[wildcard] {
				continue
			}
			r, ok := parseRule("/" + wildcard)
			if !ok || !r.matches(x.path, x.dir) {
				continue
			}
			if tried[wildcard] = true; !slices.ContainsFunc(others, func(o *exclusion) bool { return r.matches(o.path, o.dir) }) {
				chosen, pattern = append(chosen, r), wildcard
				break
			}
		}
		patterns = append(patterns, pattern)
	}
	return patterns
}

// scopeOf returns a pattern for the directories that hold some paths. It ends with a slash, unless it is "".
func scopeOf(list []*exclusion) string {
	common, below := path.Dir(list[0].path), ""
	for _, x := range list {
		if path.Dir(x.path) != common {
			below = "**/"
		}
		for common != "." && !strings.HasPrefix(x.path, common+"/") {
			common = path.Dir(common)
		}
	}
	if common == "." {
		return below
	}
	return literal(common) + "/" + below
}

func (x *exclusion) literal() string {
	if x.dir {
		return literal(x.path) + "/"
	}
	return literal(x.path)
}

// wildcards returns patterns for x and similar paths, the narrowest first.
func (x *exclusion) wildcards(scope string) (patterns []string) {
	switch name, ext := path.Base(x.path), path.Ext(x.path); {
	case x.dir && !x.broad:
		patterns = append(patterns, scope+literal(name)+"/", scope+visible+"/")
	case x.dir:
		patterns = append(patterns, scope+visible+"/")
	case ext != "" && ext != name:
		patterns = append(patterns, scope+"*"+literal(ext))
	}
	if x.broad {
		patterns = append(patterns, scope+visible)
	}
	return patterns
}
