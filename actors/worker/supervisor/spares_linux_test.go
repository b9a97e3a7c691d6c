package supervisor

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// series runs jobs one after the other.
type series struct {
	t    *testing.T
	e    *Engine
	seq  uint64
	last entropy.AssignmentID
}

// member returns a start request for the next job of an array, or for a single job if the array ID is "". The job gets
// a temporary user account if the engine supports those.
func (s *series) member(array entropy.JobID, script string) StartItem {
	it := sh(fmt.Sprint("m", s.seq), script)
	if it.As.Own = s.e.jobs != ""; array != "" {
		it.Assignment.Spec.Array = &entropy.ArrayMember{Of: array}
	}
	s.t.Cleanup(func() { _ = s.e.spares.remove(it.Assignment.AssignmentID) })
	return it
}

// run runs a job, which must succeed.
func (s *series) run(it StartItem) spool.Exit {
	s.t.Helper()
	begin(s.t, s.e, it)
	x := nextExit(s.t, s.e, s.seq)
	if s.seq, s.last = x.Completion.CompletionSeq, x.ID(); x.Completion.Outcome != jobs.OutcomeSucceeded {
		s.t.Fatalf("%q: %+v", it.Assignment.Spec.Command, x.Completion)
	}
	return x
}

// follows runs two jobs, and reports whether the second got the workspace and the account of the first.
func (s *series) follows(first, second func() StartItem) (directory, account bool) {
	s.t.Helper()
	s.e.spares.clear()
	var seen [2]os.FileInfo
	for i, next := range []func() StartItem{first, second} {
		s.run(next())
		dir, err := os.Open(s.e.root.Dir(s.last).Scratch()) // keep the directory open, so that its inode number is not reused
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { dir.Close() })
		seen[i], _ = dir.Stat()
	}
	return os.SameFile(seen[0], seen[1]), seen[0].Sys().(*syscall.Stat_t).Uid == seen[1].Sys().(*syscall.Stat_t).Uid
}

// eachAccount runs a test with the worker's account and with temporary ones.
func eachAccount(t *testing.T, f func(s *series)) {
	test := func(t *testing.T, e *Engine) { f(&series{t: t, e: e}) }
	t.Run("worker", func(t *testing.T) { everyWay(t, test) })
	t.Run("temporary", func(t *testing.T) { guarded(t, test) })
}

// likeNew is a script that fails unless its directories are its own, private and empty, apart from an empty home.
const likeNew = `for d in . "$TMPDIR/" "$ENTROPY_ARTIFACT_DIR"; do
	[ "$(stat -c %a:%u "$d")$(find "$d" -mindepth 1 ! -name .home)" = 700:$(id -u) ] || exit 1; done`

// proves S-4: directories are reused only by jobs of the same owner, and a temporary account only within an array.
func TestWhoInheritsAPlace(t *testing.T) {
	eachAccount(t, func(s *series) {
		for _, c := range []struct {
			first, second      entropy.JobID
			tenant, submitter  string
			directory, account bool
		}{
			{first: "x", second: "x", directory: true, account: true},
			{first: "x", second: "y", directory: true},
			{first: "x", directory: true},
			{directory: true},
			{first: "x", second: "x", tenant: "other"},
			{first: "x", second: "x", submitter: "person:other"},
		} {
			directory, account := s.follows(func() StartItem { return s.member(c.first, "true") }, func() StartItem {
				it := s.member(c.second, likeNew)
				it.Assignment.Spec.Tenant, it.Assignment.Submitter = c.tenant, c.submitter
				return it
			})
			if directory != c.directory || s.e.jobs != "" && account != c.account {
				s.t.Errorf("%+v: same directory %t, same account %t", c, directory, account)
			}
		}
	})
}

// proves W-6, S-4: if an array member modifies its directories, neither they nor its account are reused.
func TestTouchedPlaceIsNotPassedOn(t *testing.T) {
	eachAccount(t, func(s *series) {
		for _, trace := range []string{`: >x`, `: >$TMPDIR/x`, `: >$ENTROPY_ARTIFACT_DIR/x`, `chmod 777 .`, `chmod 500 $TMPDIR`, `echo log`, `sleep 600 &`} {
			directory, account := s.follows(func() StartItem {
				s.run(s.member("x", "true"))
				return s.member("x", trace)
			}, func() StartItem { return s.member("x", likeNew) })
			if directory || s.e.jobs != "" && account {
				s.t.Errorf("after %q: same directory %t, same account %t", trace, directory, account)
			}
		}
	})
}

// proves W-6: live logs, progress and artifacts work for a job in reused directories. This holds even if a restarted
// agent removes unused workspaces in the meantime.
func TestInheritedPlaceServesTheAgent(t *testing.T) {
	eachAccount(t, func(s *series) {
		t, e := s.t, s.e
		s.run(s.member("x", "true"))
		e.root.Sweep(func(entropy.AssignmentID) bool { return false }, e.log)
		s.run(s.member("x", likeNew))
		it := s.member("x", `echo 1/2 >$ENTROPY_PROGRESS; echo live; until [ -e go ]; do sleep 0.01; done; cp $ENTROPY_PROGRESS $ENTROPY_ARTIFACT_DIR`)
		it.SpoolsOutput = true
		id := it.Assignment.AssignmentID
		begin(t, e, it)
		awaitFile(t, e.root.Dir(id).Log(workspace.Stdout))
		e.root.Sweep(func(held entropy.AssignmentID) bool { return held == id }, e.log)
		await.Until(t, "progress is reported", func() bool {
			held, _ := e.Held(t.Context())
			return slices.ContainsFunc(held, func(h entropy.Held) bool { return h.AssignmentID == id && h.Progress != nil })
		})
		if err := errors.Join(e.spares.remove(s.last), os.WriteFile(e.root.Dir(id).Scratch()+"/go", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if c := nextExit(t, e, s.seq).Completion; len(c.Artifacts) != 1 {
			t.Errorf("%+v", c)
		}
	})
}

// proves W-6: the members of an array find their program again when it has moved.
func TestProgramMovesDuringArray(t *testing.T) {
	s := &series{t: t, e: testEngine(t, t.TempDir())}
	dirs := []string{t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		it := s.member("x", "true")
		it.Assignment.Spec.Command[0], it.Assignment.Spec.Env = "sh", map[string]string{"PATH": strings.Join(dirs, ":")}
		if err := os.Symlink("/bin/sh", dir+"/sh"); err != nil {
			t.Fatal(err)
		}
		s.run(it)
		os.Remove(dir + "/sh")
	}
}
