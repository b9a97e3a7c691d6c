package changes

import (
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// selected returns the changes and the contested paths that Observer.Only selects, each database with its logs. It also
// returns an error for a pattern that selects nothing.
func (l *listing) selected() (all []*change, contested []shipped.Entry, err error) {
	if all, contested = l.changes(); len(l.Only) == 0 {
		return all, contested, nil
	}
	patterns, used := make([][]jobs.ArtifactPattern, len(l.Only)), make([]bool, len(l.Only))
	for i, glob := range l.Only {
		if patterns[i], err = jobs.ArtifactPatterns(glob); err != nil {
			return nil, nil, entropy.Errorf(entropy.CodeInvalid, "%q is not a path or pattern within the job's directory", glob)
		}
	}
	skips := func(name string) bool {
		own, skip := strings.TrimPrefix(name, shipped.FolderOf(name)+"/"), true
		for i := range patterns {
			if slices.ContainsFunc(patterns[i], func(p jobs.ArtifactPattern) bool { return covers(p.Elements, name) || covers(p.Elements, own) }) {
				used[i], skip = true, false
			}
		}
		return skip
	}
	all = slices.DeleteFunc(all, func(c *change) bool { return skips(c.Path) && skips(tree.DatabaseOf(c.Path)) })
	if i := slices.Index(used, false); i >= 0 {
		err = entropy.Errorf(entropy.CodeNotFound, "none of the job's files matches %q", l.Only[i]).WithHint("list them with entropy fetch --list")
	}
	return all, slices.DeleteFunc(contested, func(e shipped.Entry) bool { return skips(e.Path) }), err
}

// covers reports whether a pattern matches a path, or a directory above it.
func covers(pattern []jobs.PatternElement, name string) bool {
	first, rest, _ := strings.Cut(name, "/")
	switch {
	case len(pattern) == 0:
		return true
	case name == "":
		return false
	case pattern[0].Deep():
		return covers(pattern[1:], name) || covers(pattern, rest)
	}
	return pattern[0].Matches(first) && covers(pattern[1:], rest)
}
