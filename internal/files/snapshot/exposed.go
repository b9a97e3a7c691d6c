package snapshot

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/human"
)

// exposures collects what a line such as !/data/** ships although it is excluded by name, like .env or .git.
type exposures struct {
	line   string                  // the first such line
	hidden []string                // those whose names start with a dot
	paths  []string                // of the others, one for each rule
	rules  map[*regexp.Regexp]bool // those rules
	inside string                  // the latest exposed directory, with a final slash
}

// checkExposure records a path that r, a rule of an .entropyignore, ships without naming it.
func (w *walker) checkExposure(rs rules, r *rule, name string, dir bool) {
	e, base := &w.exposed, path.Base(name)
	if e.inside != "" && strings.HasPrefix(name, e.inside) || !r.matchesAnyName(w.prefix+name, dir) {
		return
	}
	byName := rs.matchByName(w.prefix+name, dir)
	if byName == nil && base != ".git" || byName != nil && byName.negated {
		return
	}
	if dir {
		e.inside = name + "/"
	}
	if e.line == "" {
		e.line, e.rules = r.text, map[*regexp.Regexp]bool{}
	}
	switch {
	case strings.HasPrefix(base, "."):
		e.hidden = append(e.hidden, name)
	case !e.rules[byName.pattern]:
		e.paths, e.rules[byName.pattern] = append(e.paths, name), true
	}
}

// noteExposures warns of the recorded paths.
func (w *walker) noteExposures() {
	if e := &w.exposed; e.line != "" {
		w.Notes = append(w.Notes, "warning: the line "+e.line+" in .entropyignore also uploads paths that other rules exclude, such as "+
			human.Some(slices.Concat(e.hidden, e.paths), 5)+"; remove that line or narrow it to what the job needs, and change any credentials in those paths")
	}
}
