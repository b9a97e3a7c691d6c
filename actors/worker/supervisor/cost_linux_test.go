package supervisor

import (
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves W-6: a run that writes nothing reuses the directories of an earlier run, so no file or directory is created or removed.
func TestRunMakesNoFiles(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	e := testEngine(t, state)
	after := run1(t, e, sh("first", "exit 0")).Completion.CompletionSeq
	look, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Skipf("the kernel does not say what happens to files: %v", err)
	}
	defer unix.Close(look)
	for _, dir := range []string{state, filepath.Join(state, "work"), filepath.Join(state, "tmp")} {
		if _, err := unix.InotifyAddWatch(look, dir, unix.IN_CREATE|unix.IN_DELETE); err != nil {
			t.Fatal(err)
		}
	}
	const tries = 20 // a finished run's directories become reusable asynchronously, so reuse may take a few runs
	made := 0
	for i := range tries {
		id := fmt.Sprint("a", i)
		begin(t, e, sh(id, "exit 0"))
		after = nextExit(t, e, after).Completion.CompletionSeq
		if err := e.Decide([]spool.Decision{{AssignmentID: entropy.AssignmentID(id), Verdict: jobs.VerdictAccepted}}); err != nil {
			t.Fatal(err)
		}
		var events [64 << 10]byte
		n, err := unix.Read(look, events[:])
		if err == unix.EAGAIN {
			return
		}
		made = n / unix.SizeofInotifyEvent
	}
	t.Errorf("each of %d runs made or removed files, the last about %d", tries, made)
}
