package shipped

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

func TestMerge(t *testing.T) {
	for _, c := range []struct {
		name      string
		histories string // of one path, in the order of saving; each character is a version, x a deletion and d a directory
		want      string // the winner, and the files that are kept aside
		conflict  bool
	}{
		{"a chain", "01 012", "2", false},
		{"a descendant that was saved earlier", "012 01", "2", false},
		{"a chain of snapshots", "01 12 23", "3", false},
		{"a return to an earlier content", "1 12 121", "1", false},
		{"a cycle", "12 23 31", "1", false},
		{"equal contents", "01 01", "1", true},
		{"a deletion", "01 01x", "x", false},
		{"rivals", "01 02 03", "312", true},
		{"a change and a deletion", "01 0x", "x1", true},
		{"a directory and a file", "d 1", "d1", true},
	} {
		var saved []Entry
		for i, history := range strings.Fields(c.histories) {
			var last *Entry
			for _, v := range []byte(history) {
				e := &Entry{Kind: tree.File, Path: "f", SHA256: string(v), At: time.Unix(int64(i), 0)}
				if v == Gone || v == tree.Dir {
					e.Kind = v
				}
				if last != nil {
					e.inherit(last)
				}
				last = e
			}
			last.Writer = strconv.Itoa(i)
			saved = append(saved, *last)
		}
		for range 2 { // the order of the dependencies does not matter
			slices.Reverse(saved)
			var m Merge
			m.addState(&State{Entries: saved})
			s, losers := m.Result()
			got := ""
			for _, e := range slices.Concat(s.Entries, losers) {
				got += e.Version()
			}
			if got != c.want || len(s.Conflicts) > 0 != c.conflict {
				t.Errorf("%s: got %s and %q, want %s", c.name, got, s.Conflicts, c.want)
			}
		}
	}
}

func TestLongHistoryKeepsTheShippedVersion(t *testing.T) {
	first := &Entry{Kind: tree.File, SHA256: "shipped"}
	last := first
	for i := range 3 * maxReplaced {
		e := &Entry{Kind: tree.File, SHA256: strconv.Itoa(i)}
		if e.inherit(last); !e.Supersedes(first) || !e.Supersedes(last) || len(e.Replaces) > maxReplaced {
			t.Fatalf("version %d replaces %v", i, e.Replaces)
		}
		last = e
	}
}
