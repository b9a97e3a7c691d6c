package shipped

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Merge combines the directories that jobs and their nodes saved. A version replaces those from
// which it descends. Any two others are in conflict: the one saved last wins, and contents are
// never merged.
type Merge struct {
	Store Store
	// Notes say which files are missing.
	Notes []string
	// Members has the files of the nodes after the first, under their names as artifacts.
	Members []Entry

	versions  map[string]map[string]*Entry // by path and version
	conflicts []string
	equal     equalWrites
	added     map[entropy.JobID]bool
	inherited map[string]*Merge // see dependenciesOf
}

// maxConflicts bounds the conflicts that are described one by one.
const maxConflicts = 8

func (m *Merge) addState(s *State) {
	if m.versions == nil {
		m.versions = map[string]map[string]*Entry{}
	}
	for _, e := range s.Entries {
		m.equal.add(&e)
		if m.versions[e.Path] == nil {
			m.versions[e.Path] = map[string]*Entry{}
		}
		switch same := m.versions[e.Path][e.Version()]; {
		case same == nil:
			m.versions[e.Path][e.Version()] = &e
		case byAge(same, &e) < 0:
			e.replace(same)
			*same = e
		case !slices.Equal(same.Replaces, e.Replaces):
			same.replace(&e)
		}
	}
	m.conflicts = appendNew(m.conflicts, s.Conflicts...)
}

func appendNew(list []string, more ...string) []string {
	for _, text := range more {
		if len(list) < 2*maxConflicts && !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

func byAge(a, b *Entry) int {
	return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Modified, b.Modified), strings.Compare(a.Writer, b.Writer), strings.Compare(a.Version(), b.Version()))
}

// Result returns the combined state, and the files that lost a conflict, with paths in [AsideDir].
func (m *Merge) Result() (s State, losers []Entry) {
	var more []string
	for _, name := range slices.Sorted(maps.Keys(m.versions)) {
		winner, others := resolve(m.versions[name])
		s.Entries = append(s.Entries, winner)
		if len(others) > 0 && len(s.Conflicts) < maxConflicts {
			s.Conflicts = append(s.Conflicts, describeConflict(&winner, others))
		} else if len(others) > 0 {
			more = append(more, name)
		}
		for _, e := range others {
			if e.Path = e.AsidePath(); e.Kind == tree.File && m.versions[e.Path] == nil && entropy.LocalPath(e.Path) {
				e.Authors = nil // of another path
				losers = append(losers, e)
			}
		}
	}
	if len(more) > 0 {
		s.Conflicts = append(s.Conflicts, "conflict: the same applies to "+human.Some(more, 5))
	}
	s.Conflicts = appendNew(s.Conflicts, append(m.equal.conflicts(), m.conflicts...)...)
	return s, losers
}

// AsidePath returns where a version is kept if another takes its place.
func (e *Entry) AsidePath() string {
	job, rank, member := strings.Cut(e.Writer, onNode)
	if member {
		return AsideDir(job) + "/member-" + rank + "/" + e.Path
	}
	return AsideDir(job) + "/" + e.Path
}

// onNode separates the job and the rank in Entry.Writer.
const onNode = " on node "

// resolve chooses one of a path's versions, and returns those that it overwrites unseen.
func resolve(versions map[string]*Entry) (winner Entry, others []Entry) {
	all := slices.SortedFunc(maps.Values(versions), byAge)
	replaced := map[*Entry]bool{}
	for _, e := range all {
		for _, v := range e.Replaces {
			// A file can return to an earlier content, and then each descends from the other.
			if old := versions[v]; old != nil && old != e && (!old.Supersedes(e) || byAge(old, e) < 0) {
				replaced[old] = true
			}
		}
	}
	last := all[len(all)-1]
	rivals := slices.DeleteFunc(slices.Clone(all), func(e *Entry) bool { return replaced[e] })
	for _, last = range rivals {
		if last.Kind == tree.Dir { // its files need it
			break
		}
	}
	winner = *last
	for _, e := range slices.Backward(all) {
		if e != last {
			winner.replace(e)
		}
	}
	for _, e := range rivals {
		if e != last {
			others = append(others, *e)
		}
	}
	return winner, others
}

func describeConflict(winner *Entry, others []Entry) string {
	var writers, kept []string
	for i := range others {
		if writers = append(writers, others[i].Writer); others[i].Kind == tree.File {
			kept = append(kept, others[i].AsidePath())
		}
	}
	text := fmt.Sprintf("conflict: %s has only the changes of job %s, and not those made in a separate copy by job %s",
		winner.Path, winner.Writer, human.Some(writers, 3))
	if len(kept) > 0 {
		text += "; see " + human.Some(kept, 3)
	}
	return text
}
