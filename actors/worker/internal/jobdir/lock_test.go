package jobdir

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// overdueClock is the clock of a run whose lease is never renewed.
type overdueClock struct{}

func (overdueClock) Pause() func()          { return func() {} }
func (overdueClock) Paused() time.Duration  { return 0 }
func (overdueClock) Renewed() time.Duration { return 0 }
func (overdueClock) Silence() time.Duration { return time.Hour }

// afterLoss returns an attempt of an ordinary job whose previous attempt was lost.
func afterLoss(t *testing.T) *Holder {
	a := &jobs.Assignment{JobID: "j", Attempt: 2, LostLocks: []string{"j"}, Spec: entropy.JobSpec{Cwd: t.TempDir()}}
	return &Holder{Assignment: a, Worker: "w", As: new(runas.Account), Clock: overdueClock{}, Log: slog.New(slog.DiscardHandler)}
}

func TestStopEndsTheWaitForALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := errors.New("stopped")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, stopped)
		defer cancel()
		unlock, err := Lock(ctx, afterLoss(t), new(jobs.Completion), io.Discard)
		if unlock(); !errors.Is(err, stopped) {
			t.Errorf("got %v, want %v", err, stopped)
		}
	})
}

func TestReplacedAttemptIsSuspendedAndThenKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, halted := afterLoss(t), make(chan struct{})
		var events []string
		h.Halted, h.TimedOut = halted, func() bool { return false }
		h.Signal = func(s unix.Signal) { events = append(events, unix.SignalName(s)) }
		h.Print = func(string) { close(halted) }
		killed, kill := context.WithTimeout(t.Context(), time.Minute)
		defer kill()
		h.Kill = func() { events = append(events, "kill"); kill() }

		waiting, cancel := context.WithCancel(t.Context())
		unlock, err := Lock(waiting, h, new(jobs.Completion), io.Discard)
		cancel() // the lock outlasts this context
		must(t, err)
		files, _ := filepath.Glob(h.Assignment.Spec.Cwd + "/*/.gitignore")
		for _, name := range files {
			write(t, name, "attempt 3\n")
		}
		<-killed.Done()
		unlock()
		if got, want := slices.Compact(events), []string{"SIGSTOP", "kill"}; !slices.Equal(got, want) {
			t.Errorf("after another attempt took %v: got %v, want %v", files, got, want)
		}
	})
}
