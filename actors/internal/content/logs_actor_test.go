package content

import (
	"net/url"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// piecemeal is a store whose reads stop every 20 bytes, as at the end of a log's file. A NUL byte stands for a gap of 1,000.
type piecemeal struct {
	Store
	logs map[entropy.AssignmentID]string
}

const gapNote = "\n[entropy: 1000 bytes of output are left out here]\n"

func (s piecemeal) ReadLog(a entropy.AssignmentID, _ string, offset int64, _ int) ([]byte, int64, error) {
	rest := strings.ReplaceAll(s.logs[a], "\x00", strings.Repeat("\x00", 1000))[offset:]
	if after, gap := strings.CutPrefix(rest, strings.Repeat("\x00", 1000)); gap {
		return []byte(gapNote + after), offset + int64(len(rest)), nil
	}
	piece, _, _ := strings.Cut(rest[:min(len(rest), 20-int(offset%20))], "\x00")
	return []byte(piece), offset + int64(len(piece)), nil
}

// Two runners write at once, and a reader gets each of the actor's lines once and whole.
func TestActorLogFollowsConcurrentRunners(t *testing.T) {
	store := piecemeal{logs: map[entropy.AssignmentID]string{}}
	log := actorLog{store, "stdout", "account/ann\t", []entropy.Attempt{{AssignmentID: "old"}, {AssignmentID: "new"}}, []commit{{first: 1}}, 0}
	write := func(a entropy.AssignmentID, text string) { store.logs[a] += text }
	var err error
	var cursor url.Values
	expect := func(want string) {
		t.Helper()
		var got []byte
		cursor, err = log.each(t.Context(), cursor, func(line []byte) bool { got = append(got, line...); return true })
		if err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
	write("old", "started\naccount/ann\t1\t1\naccount/anne\tother\naccount/b")
	write("new", "account/ann\t2\t2\n")
	expect("started\n1\n2\n")
	write("old", "en\tother\naccount/ann\t3\t3\n")
	write("new", "account/ann\t4\t4\ncrash")
	expect("3\n4\n")
	expect("")
	log.attempts[1].End = jobs.EndFailed
	expect("crash")
	write("old", "account/ben\ta line that spans several files\n")
	expect("")
	write("old", "\x00account/ben\tother\naccount/ann\t5\t5\n")
	expect(gapNote + "5\n")
	write("old", "account/ann\t7\t7\na subprocess\naccount/ann\t9\t9\n")
	write("new", "account/ann\t6\t6\naccount/ann\t8\t8\n")
	expect("6\n7\na subprocess\n8\n9\n")
}
