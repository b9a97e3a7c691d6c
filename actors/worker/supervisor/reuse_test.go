package supervisor

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves W-6: killing a job or its leftover processes does not harm the jobs that run in the same slot afterward.
func TestKilledPlaceIsNotLentAgain(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		after := uint64(0)
		run := func(id, script string) jobs.Completion {
			t.Helper()
			begin(t, e, sh(id, script))
			x := nextExit(t, e, after)
			after = x.Completion.CompletionSeq
			return x.Completion
		}
		for _, id := range []string{"a", "b", "c"} {
			run(id+"-left", "sleep 600 & exit 0")
			if c := run(id+"-next", "exit 7"); c.ExitCode == nil || *c.ExitCode != 7 {
				t.Errorf("after a job that left a process: %+v", c)
			}
			run(id+"-killed", "sleep 600 & kill -9 $$")
			if c := run(id+"-last", "exit 7"); c.ExitCode == nil || *c.ExitCode != 7 {
				t.Errorf("after a job that was killed: %+v", c)
			}
		}
	})
}

// proves W-6: if a job makes its output pipe nonblocking or changes its mode, the next job is not affected.
func TestPipeIsReset(t *testing.T) {
	var s slots
	defer s.close()
	b, err := s.get(new(runas.Account))
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.SetNonblock(int(b.out.w.Fd()), true); err != nil {
		t.Fatal(err)
	}
	_ = b.out.w.Chmod(0) // this fails on macOS
	b.vacant = true
	s.put(b)
	if b, err = s.get(new(runas.Account)); err != nil {
		t.Fatal(err)
	}
	defer b.close()
	flags, _ := unix.FcntlInt(b.out.w.Fd(), unix.F_GETFL, 0)
	if fi, err := b.out.w.Stat(); err != nil || fi.Mode().Perm() == 0 || flags&unix.O_NONBLOCK != 0 {
		t.Errorf("flags %#o, status %+v: %v", flags, fi, err)
	}
}
