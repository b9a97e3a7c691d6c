package supervisor

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/internal/warm"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// shellCall returns a call whose interpreter is a shell script, on a worker with one slot and 100 bytes of memory.
func shellCall(t *testing.T, e *Engine, id, script string) StartItem {
	t.Helper()
	if _, err := e.root.Make("pool-p"); err != nil {
		t.Fatal(err)
	}
	it := sh(id, script)
	it.Assignment.Spec.Pool, it.Call = &jobs.Pool{ID: "p"}, &warm.Call{Key: "p", Template: "pool-p", Worker: warm.Room{Slots: 1, Memory: 100}}
	return it
}

func TestAnEvictedInterpreterExitsByItself(t *testing.T) {
	for name, c := range map[string]struct {
		memory      entropy.Resources
		atExit, job string
	}{
		"the job does not wait for a slot": {nil, "until [ -e started ]; do sleep 0.01; done", "touch started"},
		"the job waits for memory":         {entropy.Resources{jobs.ResourceMemory: 60 * entropy.Unit}, "true", "test -e flushed"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, e := t.TempDir(), testEngine(t, t.TempDir())
			x := run1(t, e, shellCall(t, e, "a", "cd "+dir+`; while read -r _; do echo '{"max_rss":60}' >&0; done; `+c.atExit+"; echo >flushed"))
			job := sh("b", "cd "+dir+"; "+c.job)
			job.Assignment.Resources = c.memory
			begin(t, e, job)
			if end := nextExit(t, e, x.Completion.CompletionSeq).Completion; end.Outcome != jobs.OutcomeSucceeded {
				t.Errorf("%+v", end)
			}
			awaitFile(t, filepath.Join(dir, "flushed"))
		})
	}
}

func TestACrashedCallIsChargedTheUnreportedCPU(t *testing.T) {
	for reply, want := range map[string]bool{`{}`: true, `{"user":9000000000000,"system":9000000000000}`: false} {
		t.Run(reply, func(t *testing.T) {
			e := testEngine(t, t.TempDir())
			script := "read -r _; echo '" + reply + "' >&0; read -r _; while [ $((i+=1)) -lt 20000 ]; do :; done; exit 3"
			x := run1(t, e, shellCall(t, e, "a", script))
			begin(t, e, shellCall(t, e, "b", script))
			c := nextExit(t, e, x.Completion.CompletionSeq).Completion
			if c.Outcome != jobs.OutcomeFailed || (c.Usage.UserCPU+c.Usage.SystemCPU > 0) != want {
				t.Errorf("%+v, usage %+v", c, c.Usage)
			}
		})
	}
}

// After a shortage, the timeout counts from the last try. Here that moves it from an hour away to now.
func TestAnInterpretersShortageMovesTheCallsTimeout(t *testing.T) {
	e := testEngine(t, t.TempDir())
	call, i := testRun(e, sh("a", "")), testRun(e, sh(warm.Prefix+"a", ""))
	call.item.Assignment.Spec.RunTimeout = 1
	call.clock.assignment, call.clock.watch, i.clock.job = &call.item.Assignment, e.watch, &call.clock
	e.watch.Add("a", deadline.Limits{Trust: call.item.Trust, Timeout: boottime.Now() + time.Hour}, call)
	defer e.watch.Remove("a")
	errs := []error{unix.EMFILE, nil}
	if err := i.shortage.retry(func() (err error) { err, errs = errs[0], errs[1:]; return err }); err != nil {
		t.Fatal(err)
	}
	<-call.halted
}

func TestEndlessOutputDoesNotHoldBackACall(t *testing.T) {
	zero, err := os.Open("/dev/zero")
	if err != nil {
		t.Fatal(err)
	}
	defer zero.Close()
	e := testEngine(t, t.TempDir())
	r, b := newRun(e, new(shellCall(t, e, "a", "")), first(e.root.Make("a")), nil), &slot{out: &pipe{r: zero}, err: &pipe{r: zero}}
	r.item.MaxLog = DefaultMaxLog
	b.out.attach(r.logs.open(workspace.Stdout), nil)
	b.err.attach(r.logs.open(workspace.Stderr), nil)
	var x spool.Exit
	if err := r.logs.end(&x, b); err != nil || x.Stdout == 0 {
		t.Errorf("%d bytes: %v", x.Stdout, err)
	}
}
