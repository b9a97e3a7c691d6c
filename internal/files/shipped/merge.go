package shipped

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Merge combines the directories that jobs and their nodes saved, by the rule of [Writes.Resolve].
type Merge struct {
	Store Store
	// Notes describe files that are missing or contested.
	Notes []string

	writes    Writes
	conflicts []string
	copies    []string
	added     map[entropy.JobID]bool
	followed  map[entropy.JobID]bool // see addDependencies
}

// maxConflicts bounds the conflicts that are described one by one.
const maxConflicts = 8

func (m *Merge) addState(s *State) {
	for i := range s.Entries {
		m.writes.Add(&s.Entries[i])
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

// Result returns the combined state, which lacks the contested paths and has their versions aside. It adds a note about those.
func (m *Merge) Result() State {
	s := State{Conflicts: m.conflicts, Copies: m.copies}
	if contested := m.writes.Resolve(func(e Entry, _ *Entry) { s.Entries = append(s.Entries, e) }); len(contested) > 0 {
		m.Notes = append(m.Notes, reasons.Conflict.String()+Describe(contested))
	}
	s.sort()
	return s
}
