package shipped

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// history generates random writes to one path, and tracks which earlier writes each is based on.
type history struct {
	*rand.Rand
	now   int64
	saved []Entry // each entry's Modified field holds its index
	seen  []map[int64]bool
}

func (h *history) tick() int64 { h.now += int64(time.Second); return h.now }

// write records a random write that follows the entry "old": it sets the content to "0" or "1", or deletes the file. If
// old.Writer is empty, that entry is the original file that was submitted with the job.
func (h *history) write(old *Entry, seen map[int64]bool, shipped, ended int64) Entry {
	e := Entry{Kind: tree.File, Path: "f", SHA256: strconv.Itoa(h.IntN(2)), Changed: h.tick(), Modified: int64(len(h.saved))}
	if old.Kind != Gone && h.IntN(3) == 0 {
		e.Kind, e.Changed = Gone, 0
	}
	e.inherit(old, true)
	e.sign(strconv.Itoa(len(h.saved)), time.Unix(0, ended), shipped)
	h.saved, h.seen = append(h.saved, e), append(h.seen, maps.Clone(seen))
	return e
}

// join merges the writes with the given indexes and checks the result. It returns the winning entry, and the indexes of
// the merged writes and of all earlier writes that they were based on.
func (h *history) join(t *testing.T, ids []int) (*Entry, map[int64]bool) {
	t.Helper()
	var m Merge
	seen := map[int64]bool{}
	for _, i := range ids {
		m.addState(&State{Entries: h.saved[i : i+1]})
		maps.Copy(seen, h.seen[i])
	}
	s, losers := m.Result()
	winner, differ := &s.Entries[0], false
	if seen[winner.Modified] {
		t.Fatalf("of %v, write %s wins although it was replaced: %+v", ids, winner.Writer, h.saved)
	}
	for _, i := range ids {
		e := h.saved[i]
		lost := !seen[e.Modified] && e.Version() != winner.Version()
		if kept := slices.ContainsFunc(losers, func(l Entry) bool { return l.Writer == e.Writer }); kept != (lost && e.Kind != Gone) {
			t.Fatalf("of %v, write %d: lost %t, kept %t: %+v", ids, i, lost, kept, h.saved)
		}
		if lost && winner.Kind == Gone && e.At.Equal(winner.At) {
			t.Fatalf("of %v, one node's deletion beats write %d: %+v", ids, i, h.saved)
		}
		differ, seen[e.Modified] = differ || lost, true
	}
	if differ != strings.Contains(strings.Join(s.Conflicts, ""), "has only") {
		t.Fatalf("of %v, the conflicts are %q: %+v", ids, s.Conflicts, h.saved)
	}
	return winner, seen
}

func TestMergeFollowsWritesAndNotContents(t *testing.T) {
	for seed := range uint64(2000) {
		h := &history{Rand: rand.New(rand.NewPCG(seed, 0))}
		submitted, project := h.tick(), fromProject(Entry{Kind: tree.File, SHA256: "0"})
		end := func() int64 { return h.now + int64(5+h.IntN(9))*int64(time.Second) }
		// The first job submits a child job, before or after its own write. Either job may end first.
		if parent := h.write(project, nil, submitted, end()); parent.Kind != Gone && h.IntN(3) > 0 {
			h.write(fromProject(Entry{Kind: tree.File, SHA256: parent.SHA256}), map[int64]bool{0: true}, h.tick(), end())
		} else {
			h.write(fromProject(Entry{Kind: tree.File, SHA256: "1"}), nil, submitted, end())
		}
		for range 8 {
			old, seen, ended := project, map[int64]bool{}, end()
			if n := h.IntN(4); n > 0 {
				old, seen = h.join(t, h.Perm(len(h.saved))[:min(n, len(h.saved))])
			}
			for range 1 + h.IntN(2) { // the job writes the file on one or two nodes
				h.write(old, seen, submitted, ended)
			}
		}
	}
}

func TestDirectoryBeatsLaterFile(t *testing.T) {
	var m Merge
	m.addState(&State{Entries: []Entry{{Kind: tree.Dir, Path: "f", Writer: "1"}, {Kind: tree.File, Path: "f", Writer: "2", At: time.Unix(1, 0)}}})
	if s, losers := m.Result(); s.Entries[0].Kind != tree.Dir || len(losers) != 1 || len(s.Conflicts) != 1 {
		t.Errorf("got %+v and %+v", s, losers)
	}
}

func TestLongHistoryKeepsTheShippedVersion(t *testing.T) {
	first := &Entry{Kind: tree.File, SHA256: "shipped"}
	last := first
	for i := range 3 * maxReplaced {
		e := &Entry{Kind: tree.File, SHA256: strconv.Itoa(i)}
		if e.inherit(last, true); !e.Supersedes(first) || !e.Supersedes(last) || len(e.Replaces) > maxReplaced {
			t.Fatalf("version %d replaces %v", i, e.Replaces)
		}
		last = e
	}
}
