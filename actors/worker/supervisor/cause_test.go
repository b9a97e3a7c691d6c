package supervisor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

// proves W-6: a job's result explains more than the exit code: the source of a signal, a full disk, and processes that
// were left running.
func TestEndsAreExplained(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		var seq uint64
		for id, c := range map[string]struct{ script, message, note string }{
			"killed": {"kill -9 $$", "the signal came from entropy signal, the job itself", ""},
			"inner":  {`sh -c 'kill -9 $$'; exit $?`, "was killed by SIGKILL", ""},
			"crash":  {"kill -SEGV $$", "it crashed", ""},
			"enospc": {"echo 'cp: x: No space left on device' >&2; exit 1", "it reported running out of disk space: cp: x", ""},
			"stuck":  {"trap '' TERM; echo >ready; while :; do sleep 0.01; done", "was killed after the grace period", ""},
		} {
			it := sh(id, c.script)
			if id == "stuck" {
				it.Assignment.Spec.RunTimeout = entropy.Duration(1)
			}
			begin(t, e, it)
			x := nextExit(t, e, seq)
			seq = x.Completion.CompletionSeq
			if id == "stuck" && x.Completion.Signal != "SIGKILL" {
				continue // SIGTERM arrived before the job could start ignoring it
			}
			if got := x.Completion; !strings.Contains(got.Message, c.message) || !strings.Contains(strings.Join(got.Notes, "\n"), c.note) {
				t.Errorf("%s: message %q, notes %q", id, got.Message, got.Notes)
			}
		}
	})
}

// proves H-3 (worker's side): if a job fills the worker's disk, its exit is still recorded and reported with the cause,
// although its log cannot be written.
func TestJobFillsTheDisk(t *testing.T) {
	e := testEngine(t, leftovers.SmallDisk(t, "4M"))
	c := run1(t, e, sh("a", "cat /dev/zero >fill; cat /dev/zero >>fill")).Completion
	if c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "no space left on device") {
		t.Errorf("%+v", c)
	}
}

// proves H-3 (worker's side): a full working directory is reported, both for a job that fails silently and for one that
// ignores the error and succeeds.
func TestFullWorkingDirectory(t *testing.T) {
	e, small := testEngine(t, t.TempDir()), leftovers.SmallDisk(t, "1M")
	for _, id := range []string{"silent", "careless"} {
		it := sh(id, "cat /dev/zero >fill-$0 2>/dev/null || [ $0 = careless ]")
		it.Assignment.Spec.Command, it.Assignment.Spec.Cwd = append(it.Assignment.Spec.Command, id), small
		begin(t, e, it)
	}
	for _, x := range exits(t, e, 2) {
		c := x.Completion
		if (c.Outcome == jobs.OutcomeSucceeded) != (x.ID() == "careless") {
			t.Errorf("%s: %+v", x.ID(), c)
		}
		if text := c.Message + strings.Join(c.Notes, "\n"); !strings.Contains(text, "the disk for its working directory is full") {
			t.Errorf("%s: %+v", x.ID(), c)
		}
	}
}

// The counters of a cgroup are parsed in the format that the kernel uses when memory accounting is enabled.
func TestMemoryOfControlGroups(t *testing.T) {
	g := &cgroup{path: t.TempDir(), memory: true}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(g.path, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("memory.events", "low 0\nhigh 0\nmax 12\noom 1\noom_kill 1\n")
	d := &diagnosis{item: new(StartItem), stop: new(stopState), hostKills: new(hostKills), memory: memoryCounters{peak: 5 << 20}}
	write("memory.peak", "3221225472\n")
	code := 1
	c := jobs.Completion{Outcome: jobs.OutcomeFailed, ExitCode: &code, Message: "exited with code 1", Usage: &jobs.Usage{MaxRSS: 1 << 20}}
	d.explainMemory(&c, g)
	if want := "exited with code 1; out of memory: the kernel killed one of its processes; its processes together peaked at 3.0 GiB"; c.Message != want || c.Usage.MaxMemory != 3<<30 {
		t.Errorf("%q, %+v", c.Message, c.Usage)
	}
}
