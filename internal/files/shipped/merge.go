package shipped

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Merge combines the directories that jobs and their nodes saved. If a job changed a file that it inherited from
// another job, its version replaces the inherited one. Any other two writes to one path conflict, whatever the file
// held before. The write that was saved last then wins; contents are never merged.
type Merge struct {
	Store Store
	// ReadTree reads the changes of a --here job. If it is nil, they are left out with a note.
	ReadTree func(*entropy.Job, *entropy.Attempt, *jobs.FileDelivery) (State, error)
	// Notes describe files that are missing.
	Notes []string
	// Members lists the files saved by nodes other than a job's first, under their artifact names.
	Members []Entry

	versions  map[string]map[string]*Entry // by path, then by Entry.Mark
	conflicts []string
	copies    []string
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
		if m.versions[e.Path] == nil {
			m.versions[e.Path] = map[string]*Entry{}
		}
		mark := e.Mark()
		if same := m.versions[e.Path][mark]; same == nil {
			m.versions[e.Path][mark] = &e
		} else if !slices.Equal(same.Follows, e.Follows) { // the same write won a conflict in one branch, so merge the histories
			same.replace(&e)
		}
	}
	m.conflicts = appendNew(m.conflicts, s.Conflicts...)
	m.copies = shorten(append(m.copies, s.Copies...))
}

func appendNew(list []string, more ...string) []string {
	for _, text := range more {
		if len(list) < 2*maxConflicts && !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

// byAge orders writes by the time at which they were saved, oldest first. The nodes of one job share that time; among
// their writes, deletions come first.
func byAge(a, b *Entry) int {
	return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Changed, b.Changed), strings.Compare(a.Writer, b.Writer), strings.Compare(a.Version(), b.Version()))
}

// Result returns the combined state, and the files that lost a conflict, with paths in [AsideDir].
func (m *Merge) Result() (s State, losers []Entry) {
	var more []string
	for _, name := range slices.Sorted(maps.Keys(m.versions)) {
		winner, others := resolve(m.versions[name])
		s.Entries = append(s.Entries, winner)
		m.equal.add(&winner, others)
		others = slices.DeleteFunc(others, func(e Entry) bool { return e.Version() == winner.Version() })
		if len(others) > 0 && len(s.Conflicts) < maxConflicts {
			s.Conflicts = append(s.Conflicts, describeConflict(&winner, others))
		} else if len(others) > 0 {
			more = append(more, name)
		}
		for _, e := range others {
			if e.Path = e.AsidePath(); e.Kind == tree.File && m.versions[e.Path] == nil && jobs.LocalPath(e.Path) {
				e.Follows, e.Shipped = nil, nil // that history belongs to the original path
				losers = append(losers, e)
			}
		}
	}
	if len(more) > 0 {
		s.Conflicts = append(s.Conflicts, "conflict: the same applies to "+human.Some(more, 5))
	}
	s.Conflicts = appendNew(s.Conflicts, append(m.equal.conflicts(), m.conflicts...)...)
	s.Copies = m.copies
	return s, losers
}

// AsidePath returns where e is kept if it loses a conflict.
func (e *Entry) AsidePath() string {
	if _, rank, member := strings.Cut(e.Writer, onNode); member {
		return e.Owner() + ".files/member-" + rank + "/" + e.Path
	}
	return e.Owner() + ".files/" + e.Path
}

// Owner returns the name, without .files, of the directory for the conflicting files of e's job.
func (e *Entry) Owner() string {
	if e.Source != nil && e.Source.inTree {
		return "job-" + e.Job()
	}
	return "slurm-" + e.Job()
}

// Job returns the [Name] of the job that wrote e.
func (e *Entry) Job() string {
	job, _, _ := strings.Cut(e.Writer, onNode)
	return job
}

// WrittenBy reports whether one of the given jobs, keyed by [Name], wrote e or wrote the same content to the same path.
// The latter happens when a job fetches a file from a job that it submitted.
func (m *Merge) WrittenBy(e *Entry, jobs map[string]bool) bool {
	for _, other := range m.versions[e.Path] {
		if jobs[other.Job()] && other.Version() == e.Version() {
			return true
		}
	}
	return jobs[e.Job()]
}

// onNode separates the job and the rank in Entry.Writer.
const onNode = " on node "

// unreplaced takes the writes to one path, and returns those that no other write was based on.
//
// A job may also get an earlier write through its uploaded project, whose files carry no history. A project's file is
// therefore assumed to come from any write that has the same content and was made before the upload.
func unreplaced(all []*Entry) []*Entry {
	followed, shipped := map[string]bool{}, map[string]int64{}
	for _, e := range all {
		for _, mark := range e.Follows {
			followed[mark] = true
		}
		for version, at := range e.Shipped {
			if version != e.Version() || !e.before(at) { // a write cannot replace itself
				shipped[version] = max(shipped[version], at)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(e *Entry) bool {
		return followed[e.Mark()] || e.before(shipped[e.Version()])
	})
}

// before reports whether e was written before the given time in Unix nanoseconds. It returns false if that time is 0.
func (e *Entry) before(at int64) bool {
	return at != 0 && (e.At.UnixNano() < at || e.Changed != 0 && e.Changed < at)
}

// resolve picks the winning write of a path, and also returns the concurrent writes that it overwrites.
func resolve(versions map[string]*Entry) (winner Entry, others []Entry) {
	all := slices.SortedFunc(maps.Values(versions), byAge)
	if len(all) == 1 {
		return *all[0], nil
	}
	rivals := unreplaced(all)
	if len(rivals) == 0 { // possible if the hosts' clocks disagree
		rivals = all
	}
	var last *Entry
	for _, last = range rivals {
		if last.Kind == tree.Dir { // a directory wins, because the files in it need it
			break
		}
	}
	winner = *last
	winner.replace(all...)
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
	if winner.Kind == Gone {
		text += "; it is deleted"
	} else if !slices.ContainsFunc(others, func(e Entry) bool { return e.Kind != Gone }) {
		text += ", which deleted it"
	}
	if len(kept) > 0 {
		text += "; see " + human.Some(kept, 3)
	}
	return text
}
