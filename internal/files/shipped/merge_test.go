package shipped

import (
	"maps"
	"math/rand/v2"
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
	saved []Entry // each entry's writer is its index
	seen  []map[string]bool
}

func (h *history) tick() int64 { h.now += int64(time.Second); return h.now }

// write records a random write that follows the entry "old": it sets the content to "0" or "1", or deletes the file. If
// old.Writer is empty, that entry is the original file that was submitted with the job.
func (h *history) write(old *Entry, seen map[string]bool, shipped, ended int64) Entry {
	e := Entry{Kind: tree.File, Path: "f", SHA256: strconv.Itoa(h.IntN(2)), Modified: h.tick()}
	if old.Kind != Gone && h.IntN(3) == 0 {
		e.Kind, e.Modified = Gone, 0
	}
	e.inherit(old, true)
	e.sign(strconv.Itoa(len(h.saved)), time.Unix(0, ended), shipped)
	h.saved, h.seen = append(h.saved, e), append(h.seen, maps.Clone(seen))
	return e
}

// join merges the writes with the given indexes and checks the result. It returns the path's entry, and the writers of
// the merged writes and of all earlier writes that they were based on.
func (h *history) join(t *testing.T, ids []int) (*Entry, map[string]bool) {
	t.Helper()
	var m Merge
	seen := map[string]bool{}
	for _, i := range ids {
		m.addState(&State{Entries: []Entry{h.saved[i]}})
		maps.Copy(seen, h.seen[i])
	}
	s := m.Result()
	got := s.index()
	if !got["f"].Contested() && seen[got["f"].Writer] {
		t.Fatalf("of %v, write %s stays although it was replaced: %+v", ids, got["f"].Writer, h.saved)
	}
	versions := map[string]bool{}
	for _, i := range ids {
		e := h.saved[i]
		if aside := got[e.SetAside().Path]; !seen[e.Writer] && e.Kind != Gone && aside == nil && got["f"].Version() != e.Version() {
			t.Fatalf("of %v, write %d is lost: %+v", ids, i, h.saved)
		} else if aside != nil && (seen[e.Writer] || !got["f"].Contested()) {
			t.Fatalf("of %v, write %d is set aside without a contest: %+v", ids, i, h.saved)
		}
		if !seen[e.Writer] {
			versions[e.Version()] = true
		}
		seen[e.Writer] = true
	}
	if contested := got["f"].Contested(); contested != (len(m.Notes) > 0) || contested && len(versions) < 2 {
		t.Fatalf("of %v, the conflicts are %q: %+v", ids, m.Notes, h.saved)
	}
	return got["f"], seen
}

func TestMergeFollowsWritesAndNotContents(t *testing.T) {
	for seed := range uint64(2000) {
		h := &history{Rand: rand.New(rand.NewPCG(seed, 0))}
		submitted, project := h.tick(), fromProject(Entry{Kind: tree.File, SHA256: "0"})
		end := func() int64 { return h.now + int64(5+h.IntN(9))*int64(time.Second) }
		// The first job submits a child job, before or after its own write. Either job may end first.
		if parent := h.write(project, nil, submitted, end()); parent.Kind != Gone && h.IntN(3) > 0 {
			h.write(fromProject(Entry{Kind: tree.File, SHA256: parent.SHA256}), map[string]bool{"0": true}, h.tick(), end())
		} else {
			h.write(fromProject(Entry{Kind: tree.File, SHA256: "1"}), nil, submitted, end())
		}
		for range 8 {
			old, seen, ended := project, map[string]bool{}, end()
			if n := h.IntN(4); n > 0 {
				old, seen = h.join(t, h.Perm(len(h.saved))[:min(n, len(h.saved))])
			}
			h.write(old, seen, submitted, ended)
		}
	}
}

func TestWhichWritesContestAPath(t *testing.T) {
	given := []string{"given"}
	file := func(writer, content string, replaces ...string) Entry {
		return Entry{Kind: tree.File, Writer: writer, SHA256: content, Replaces: replaces}
	}
	for name, c := range map[string]struct {
		path   string
		writes []Entry
		want   string // the versions, by path
	}{
		"different contents": {"f", []Entry{file("1", "a"), file("2", "b")}, "f=x job-1.files/f=a job-2.files/f=b"},
		"identical contents": {"f", []Entry{file("1", "a"), file("2", "a")}, "f=a"},
		"a cache":            {".cache/f", []Entry{file("1", "a"), file("2", "b")}, ".cache/f=b"},
		"a directory":        {"f", []Entry{{Kind: tree.Dir, Writer: "1"}, file("2", "b")}, "f=d job-2.files/f=b"},
		"a deletion":         {"f", []Entry{{Kind: Gone, Writer: "1", Replaces: given}, file("2", "b", given...)}, "f=x job-2.files/f=b"},
		"a new file":         {"f", []Entry{{Kind: Gone, Writer: "1", Replaces: given}, file("2", "b")}, "f=b"},
		"a node's deletion":  {"f", []Entry{{Kind: Gone, Writer: "1", Replaces: given}, file("1 on node 1", "b", given...)}, "f=b"},
		"the nodes of a job": {"f", []Entry{file("1", "a"), file("1 on node 1", "b")}, "f=x job-1.files/f=a job-1.files/member-1/f=b"},
	} {
		var m Merge
		for _, e := range c.writes {
			e.Path = c.path
			m.addState(&State{Entries: []Entry{e}})
		}
		var got []string
		s := m.Result()
		for _, e := range s.Entries {
			got = append(got, e.Path+"="+e.Version())
		}
		if strings.Join(got, " ") != c.want || (len(m.Notes) > 0) != (len(got) > 1) {
			t.Errorf("%s: got %q with %q; want %q", name, got, m.Notes, c.want)
		}
	}
}

// The history of a path is too short to list each member.
func TestAJobThatCombinesALargeArraySettlesItsContest(t *testing.T) {
	members := func(m *Merge) {
		for i := range 3 * maxReplaced {
			m.addState(&State{Entries: []Entry{{Kind: tree.File, Path: "f", Writer: "7_" + strconv.Itoa(i), array: "sweep", SHA256: strconv.Itoa(i)}}})
		}
	}
	var first, second Merge
	members(&first)
	start := first.Result()
	combined := start.Continue([]Entry{{Kind: tree.File, Path: "f", SHA256: "all"}}, nil, nil)
	combined.index()["f"].sign("8", time.Unix(1, 0), 0)
	members(&second)
	second.addState(&combined)
	if s := second.Result(); s.index()["f"].SHA256 != "all" {
		t.Errorf("got %+v", s.index()["f"])
	}
}

// Every node restores the checkpoint, and one of them goes on writing the file.
func TestRestoredFilesDoNotContestTheirChange(t *testing.T) {
	var m Merge
	for writer, content := range map[string]string{"1": "later", "1 on node 1": "saved"} {
		restored := Index{"f": {Kind: tree.File, Path: "f", SHA256: "saved", Writer: "1", At: time.Unix(1, 0)}}
		s := new(State).Continue([]Entry{{Kind: tree.File, Path: "f", SHA256: content}}, nil, restored)
		if e := &s.Entries[0]; e.Writer == "" {
			e.sign(writer, time.Unix(2, 0), 0)
		}
		m.addState(&s)
	}
	if s := m.Result(); len(s.Entries) != 1 || s.Entries[0].SHA256 != "later" {
		t.Errorf("got %+v", s)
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
