package content

import (
	"net/url"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/persistence/artifact"
)

// Two runners write at once, and a reader gets each of the actor's lines once and whole.
func TestActorLogFollowsConcurrentRunners(t *testing.T) {
	store, err := artifact.Open(artifact.Config{Dir: t.TempDir(), MaxLog: 160}) // beyond 80 bytes, a file holds 20
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	log := actorLog{store, "stdout", "account/ann\t", []entropy.Attempt{{AssignmentID: "old"}, {AssignmentID: "new"}}}
	write := func(a entropy.AssignmentID, text string) {
		t.Helper()
		if _, err := store.AppendLog(a, "stdout", store.LogSize(a, "stdout"), []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	var cursor url.Values
	expect := func(want string) {
		t.Helper()
		var got []byte
		cursor, err = log.each(t.Context(), cursor, func(line []byte) bool { got = append(got, line...); return true })
		if err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
	write("old", "started\naccount/ann\t1\naccount/anne\tother\naccount/b")
	write("new", "account/ann\t2\n")
	expect("started\n1\n2\n")
	write("old", "en\tother\naccount/ann\t3\n")
	write("new", "account/ann\t4\ncrash")
	expect("3\n4\n")
	expect("")
	log.attempts[1].End = jobs.EndFailed
	expect("crash")
	write("old", "account/ben\ta line that spans several files\n")
	expect("")
	end := store.LogSize("old", "stdout") + 1000
	if err := store.SkipLog("old", "stdout", end); err != nil {
		t.Fatal(err)
	}
	if _, err := store.AppendLog("old", "stdout", end, []byte("account/ben\tother\naccount/ann\t5\n")); err != nil {
		t.Fatal(err)
	}
	expect("\n[entropy: 1000 bytes of output are left out here]\n5\n")
}
