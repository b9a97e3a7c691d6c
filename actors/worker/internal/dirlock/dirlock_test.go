package dirlock

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// inAttempts runs f in virtual time, with the locks of two attempts. The first attempt has already acquired its lock.
func inAttempts(t *testing.T, f func(t *testing.T, first, second *Lock)) {
	synctest.Test(t, func(t *testing.T) {
		a := jobs.Assignment{JobID: "j", Number: 7, LostLocks: []string{"j"}, Spec: entropy.JobSpec{Cwd: t.TempDir(), Batch: &entropy.Batch{}}}
		next := func() *Lock {
			a.Attempt++
			l := For(&a, "w", runas.Account{})
			l.now = func() time.Duration { return time.Duration(time.Now().UnixNano()) }
			l.touch = func() error { return os.Chtimes(l.path, time.Time{}, time.Now()) }
			return l
		}
		first := next()
		acquire(t, first)
		f(t, first, next())
	})
}

func acquire(t *testing.T, l *Lock) time.Duration {
	t.Helper()
	began := time.Now()
	if err := l.Acquire(t.Context(), func(string) {}); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// holdFor holds l in the background for the duration d, pretending that the job's lease renewal is overdue. The channel
// receives true if Hold never asked to suspend the job.
func holdFor(l *Lock, d time.Duration) <-chan bool {
	kept := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), d)
		defer cancel()
		l.Hold(ctx, func() bool { return true }, func(string) { cancel() })
		kept <- errors.Is(ctx.Err(), context.DeadlineExceeded)
	}()
	return kept
}

func TestLiveHolderKeepsItsLock(t *testing.T) {
	inAttempts(t, func(t *testing.T, first, second *Lock) {
		kept := holdFor(first, time.Minute)
		if err := first.remove(first.path); err != nil { // delete the lock file, as a job that runs git clean would
			t.Fatal(err)
		}
		if got := second.Holder(t.Context()); got != "attempt 1 of job 7 on worker w" {
			t.Errorf("the holder is %q", got)
		}
		if took := acquire(t, second); took < 55*time.Second || took > time.Minute+staleAfter || !<-kept {
			t.Errorf("the lock was taken after %s", took)
		}
	})
}

func TestDeadHolderLosesItsLock(t *testing.T) {
	inAttempts(t, func(t *testing.T, first, second *Lock) {
		if got := second.Holder(t.Context()); got != "" {
			t.Errorf("the holder is %q", got)
		}
		if took := acquire(t, second); took != staleAfter {
			t.Errorf("the lock was taken after %s", took)
		}
		if kept := holdFor(second, time.Minute); <-holdFor(first, time.Minute) || !<-kept {
			t.Error("the lock is not the second attempt's")
		}
	})
}

// During a file server outage, another attempt may have taken the lock. Afterward the holder therefore suspends its job
// if its lease renewal is also overdue. Otherwise it continues.
func TestHolderReturnsFromAnOutage(t *testing.T) {
	for _, doubt := range []bool{false, true} {
		inAttempts(t, func(t *testing.T, first, _ *Lock) {
			if err := first.ask(); err != nil {
				t.Fatal(err)
			}
			first.touch = func() error { <-time.After(time.Minute); return nil }
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			first.Hold(ctx, func() bool { return doubt }, func(string) { cancel() })
			if suspended := errors.Is(ctx.Err(), context.Canceled); suspended != doubt {
				t.Errorf("in doubt %t, suspended %t", doubt, suspended)
			}
		})
	}
}

func TestRestoredCopyOfALockIsReplaced(t *testing.T) {
	inAttempts(t, func(t *testing.T, first, second *Lock) {
		ctx, cancel := context.WithCancel(t.Context())
		defer func() { cancel(); synctest.Wait() }()
		go first.Hold(ctx, func() bool { return false }, nil)
		if err := os.WriteFile(first.path, []byte("attempt 0\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		<-time.After(staleAfter)
		if got := second.Holder(t.Context()); got != "attempt 1 of job 7 on worker w" {
			t.Errorf("the lock was lost to %q", got)
		}
	})
}

// A job checks the lock of the job that it runs after, because that job may still be running although the control plane
// has given up on it.
func TestSuccessorsSeeTheLock(t *testing.T) {
	for name, spec := range map[string]entropy.JobSpec{
		"afterany": {After: []entropy.Dependency{{Job: "other", On: jobs.OnEnd}, {Job: "j", On: jobs.OnEnd}}},
		"%1":       {Array: &entropy.ArrayMember{Of: "j", MaxRunning: 1}},
	} {
		inAttempts(t, func(t *testing.T, first, _ *Lock) {
			kept := holdFor(first, time.Minute)
			spec.Cwd, spec.Batch = filepath.Join(first.path, "../.."), new(entropy.Batch)
			next := For(&jobs.Assignment{JobID: "next", Spec: spec}, "w", runas.Account{})
			if before, _, after := next.Holder(t.Context()), <-kept, next.Holder(t.Context()); before == "" || after != "" {
				t.Errorf("%s: the holder is %q, and then %q", name, before, after)
			}
		})
	}
}

// The lock's holder writes nothing until another attempt asks whether it is alive, even during a control plane outage.
// Its job may be running tar on the directory, and tar fails if a file changes while it is read.
func TestHolderWritesOnlyWhenAsked(t *testing.T) {
	for _, always := range []bool{false, true} {
		inAttempts(t, func(t *testing.T, first, _ *Lock) {
			dir := filepath.Join(first.path, "../..")
			if first.always = always; !always {
				_ = first.remove(first.path)
			}
			before, _ := first.read()
			kept := holdFor(first, 2*time.Minute)
			<-time.After(time.Minute)
			list, _ := os.ReadDir(dir)
			if after, _ := first.read(); after != before || len(list) > 0 != always {
				t.Errorf("the lock changed from %v to %v, in %v", before, after, list)
			}
			next := For(&jobs.Assignment{JobID: "next", LostLocks: []string{"dead", "j"}, Spec: entropy.JobSpec{Cwd: dir, Batch: new(entropy.Batch)}}, "w", runas.Account{})
			if took := acquire(t, next); took < time.Minute || !<-kept {
				t.Errorf("the next job started after %s", took)
			}
			if list, _ := os.ReadDir(dir); len(list) > 0 {
				t.Errorf("%v is left", list)
			}
		})
	}
}

func TestHolderThatCannotAnswerIsSuspended(t *testing.T) {
	inAttempts(t, func(t *testing.T, first, second *Lock) {
		first.touch = func() error { return syscall.ENOSPC }
		ctx, cancel := context.WithTimeout(t.Context(), staleAfter)
		defer func() { cancel(); synctest.Wait() }()
		go second.Holder(ctx)
		err := first.Hold(ctx, func() bool { return true }, func(string) { cancel() })
		if !errors.Is(err, syscall.ENOSPC) || !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("Hold returned %v after %v", err, ctx.Err())
		}
	})
}
