package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// guarded runs a test with an engine that gives each job an account of its own, with
// control groups and without.
func guarded(t *testing.T, f func(t *testing.T, e *Engine)) {
	t.Helper()
	testenv.Root(t, "run jobs as other accounts")
	for _, cgroups := range []bool{true, false} {
		t.Run(fmt.Sprintf("cgroups=%t", cgroups), func(t *testing.T) {
			state := t.TempDir()
			jobs, err := workspace.MakeShared(state)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { // runs after the engine is closed
				if _, err := os.Lstat(jobs); err == nil {
					t.Errorf("%s is left although nothing is in it", jobs)
					os.RemoveAll(jobs)
				}
			})
			if err := (guards.Guards{Jobs: jobs}).Save(state); err != nil {
				t.Fatal(err)
			}
			e := testEngine(t, state)
			t.Cleanup(func() { // the engine keeps a job's files until Decide is called, which these tests skip
				for _, s := range []entropy.AssignmentID{"a", "b", "c"} {
					e.root.Dir(s).Remove()
				}
			})
			if cgroups && e.slots.cgroups == nil {
				testenv.Missing(t, "this machine has no writable cgroup v2")
			}
			if !cgroups {
				e.slots.cgroups = nil
			}
			f(t, e)
		})
	}
}

func own(it StartItem) StartItem {
	it.As.Own = true
	return it
}

func output(t *testing.T, e *Engine, id entropy.AssignmentID) string {
	t.Helper()
	b, err := os.ReadFile(e.root.Dir(id).Log(workspace.Stdout))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// proves S-4: a job has a unique UID and GID, owns its directories, and can reopen its output streams by name. It
// cannot read the files of the worker or of another job, even if it knows their paths.
func TestOwnAccount(t *testing.T) {
	guarded(t, func(t *testing.T, e *Engine) {
		secret := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(secret, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		begin(t, e, own(sh("b", `echo mine > file; echo up; exec sleep 600`)))
		awaitFile(t, e.root.Dir("b").Log("stdout"))
		other := e.root.Dir("b")
		testenv.Program(t, "pgrep")
		x := run1(t, e, own(sh("a", fmt.Sprintf(`id -u; id -G; echo "$USER $HOME"
			echo > here && echo > "$TMPDIR/x" && echo > "$ENTROPY_ARTIFACT_DIR/result" && echo writes
			echo named > /dev/stdout
			for f in %s %s/spool.log %s/scratch/file %s/stdout /proc/%d/environ; do cat "$f" && echo "READ $f"; done
			for p in $(pgrep -x sleep); do cat /proc/$p/environ && echo "READ $p"; done
			ls %s && echo LISTED; exit 0`,
			secret, e.containers.state, other.Path(), other.Path(), os.Getpid(), filepath.Dir(other.Path())))))
		said := strings.Split(output(t, e, "a"), "\n")
		if x.Completion.Outcome != jobs.OutcomeSucceeded || len(said) != 6 {
			t.Fatalf("%+v\n%s", x.Completion, strings.Join(said, "\n"))
		}
		uid, err := strconv.Atoi(said[0])
		if err != nil || uid < 1000 || said[1] != said[0] {
			t.Errorf("it ran by user %s with the groups %s", said[0], said[1])
		}
		if !strings.HasPrefix(said[2], "job"+said[0]+" ") || said[3] != "writes" || said[4] != "named" {
			t.Errorf("it said %q", said)
		}
		if len(x.Completion.Artifacts) != 1 || x.Completion.Artifacts[0].Name != "result" {
			t.Errorf("artifacts %+v", x.Completion.Artifacts)
		}
		if uids := []int{uid, userOf(leaderOf(t, e, "b"))}; uids[0] == uids[1] {
			t.Errorf("two jobs run by user %d", uid)
		}
	})
}

func leaderOf(t *testing.T, e *Engine, id entropy.AssignmentID) int {
	t.Helper()
	for _, pid := range system.Processes() {
		if assignmentOf(pid, e.spool.ID()) == id {
			return pid
		}
	}
	t.Fatalf("%s does not run", id)
	return 0
}

// proves S-4: a file that a job cannot read never becomes its artifact, whether the job uses a symlink, uses a hard
// link, or replaces a directory with a symlink during collection.
func TestArtifactsOfOthers(t *testing.T) {
	guarded(t, func(t *testing.T, e *Engine) {
		shared, err := os.MkdirTemp("/tmp", "shared")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(shared)
		closed := filepath.Join(shared, "closed")
		for _, err := range []error{os.Chmod(shared, 0o777), os.Mkdir(closed, 0o700), os.WriteFile(closed+"/key", []byte("secret"), 0o644), os.WriteFile(shared+"/private", []byte("secret"), 0o600)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		it := own(sh("a", `mkdir d; echo fine > d/key; mkfifo pipe; ln -s `+closed+`/key link; ln -s `+closed+` dir; echo up > ready; until [ -e go ]; do sleep 0.02; done
			while :; do mv d e; ln -s `+closed+` d; rm d; mv e d; done & sleep 0.2; kill -9 $!`))
		it.Assignment.Spec.Artifacts = []string{"**"}
		begin(t, e, it)
		scratch := e.root.Dir("a").Scratch()
		awaitFile(t, scratch+"/ready")
		if err := os.Link(shared+"/private", scratch+"/other-name"); err != nil { // a job could do this on a kernel without protected_hardlinks
			testenv.Missing(t, "a hard link cannot be made: %v", err)
		}
		if err := os.WriteFile(scratch+"/go", nil, 0o644); err != nil {
			t.Fatal(err)
		}
		x := nextExit(t, e, 0)
		names := []string{}
		for i, a := range x.Completion.Artifacts {
			names = append(names, a.Name)
			f, err := x.Open(i, workspace.Open)
			if err != nil {
				t.Errorf("%s: %v", a.Name, err)
				continue
			}
			b := make([]byte, 10)
			if n, _ := f.Read(b); string(b[:n]) == "secret" {
				t.Errorf("%s has another's content", a.Name)
			}
			f.Close()
		}
		if !slices.Contains(names, "ready") || slices.Contains(names, "other-name") || slices.Contains(names, "link") || slices.Contains(names, "pipe") {
			t.Errorf("artifacts %v, notes %q", names, x.Completion.Notes)
		}

		there := own(sh("b", `true`)) // the same holds for a job that runs in an existing directory of the host
		there.Assignment.Spec.Cwd, there.Assignment.Spec.Artifacts = shared, []string{"private", "closed/key"}
		begin(t, e, there)
		if c := nextExit(t, e, x.Completion.CompletionSeq).Completion; c.Outcome != jobs.OutcomeFailed || len(c.Artifacts) > 0 {
			t.Errorf("another's files in --cwd: %+v", c)
		}
		there = own(sh("c", `true`))
		there.Assignment.Spec.Cwd = closed
		begin(t, e, there)
		if c := nextExit(t, e, x.Completion.CompletionSeq+1).Completion; c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "permission denied") {
			t.Errorf("a closed --cwd: %+v", c)
		}
	})
}

// proves W-6, S-4: all of a job's processes end with it, even one that leaves its process group, is orphaned and clears
// its environment. Only then is the job's UID reused.
func TestOwnAccountEndsWhole(t *testing.T) {
	guarded(t, func(t *testing.T, e *Engine) {
		begin(t, e, own(sh("a", `i=0; while [ $i -lt 50 ]; do setsid env -i sh -c '(sleep 600 &) & sleep 600' & i=$((i+1)); done; id -u; sleep 0.2`)))
		x := nextExit(t, e, 0)
		uid, err := strconv.Atoi(strings.TrimSpace(output(t, e, "a")))
		if err != nil || x.Completion.Outcome != jobs.OutcomeSucceeded {
			t.Fatalf("%+v: %v", x.Completion, err)
		}
		for _, pid := range system.Processes() {
			if userOf(pid) == uid && !gone(pid) {
				t.Errorf("process %d of user %d is left", pid, uid)
			}
		}
		var st unix.Stat_t
		if err := unix.Stat(e.root.Dir("a").Path(), &st); err != nil || st.Mode&0o777 != 0o700 || int(st.Uid) != os.Geteuid() {
			t.Errorf("its directory has the mode %o: %v", st.Mode, err)
		}
	})
}
