package worker

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// submitMany submits n jobs whose IDs begin with a prefix.
func (f *fabric) submitMany(prefix string, n int, spec entropy.JobSpec) (as []*attempt) {
	for i := range n {
		as = append(as, f.submit(fmt.Sprint(prefix, i), spec))
	}
	return as
}

// endFirstSession is a fault that makes a worker register a second time.
func (l *link) endFirstSession(op string, _ int) fault {
	if op == "heartbeat" && l.incarnation == 1 {
		return stale
	}
	return fine
}

// proves W-4, W-5: while the control plane is unreachable, results wait in the spool. Afterward each is accepted once,
// and no job runs again.
func TestResultsSurviveControlOutage(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.noAttachments = true
		n := f.startSleeper("w", 4)
		spec := sleep(2 * time.Second)
		spec.Env = map[string]string{"PRINT": "out"}
		as := f.submitMany("a", 4, spec)
		pass(time.Second)
		f.cut()
		f.await(t, "uploads during the outage", func() bool { return n.Stats().Spooled == 4 && f.calls["log"] > 0 })
		f.heal()
		f.wantRanOnce(t, as...)
		for _, a := range as {
			if got := f.output(a, "stdout"); got != "out" {
				t.Errorf("%s printed %q", a.job, got)
			}
		}
	})
}

// proves W-4, L-7: workers finish jobs while the control plane is down for longer than a lease. Their results are
// spooled and accepted later, and nothing reruns.
func TestControlDown(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		w1, w2 := f.startSleeper("w1", 4), f.startSleeper("w2", 4)
		short, long := f.submitMany("short", 6, sleep(leaseTTL)), f.submitMany("long", 2, sleep(8*leaseTTL))
		pass(time.Second)
		f.stopControl()
		pass(4 * leaseTTL)
		if spooled := w1.Stats().Spooled + w2.Stats().Spooled; spooled != len(short) {
			t.Errorf("%d results are spooled", spooled)
		}
		f.startControl()
		f.wantRanOnce(t, short...)
		for _, a := range long {
			if j := f.job(a); j.State != entropy.Running {
				t.Errorf("%s is %s", j.ID, j.State)
			}
		}
		f.wantRanOnce(t, long...)
		for _, a := range append(short, long...) {
			if !a.lostAt.IsZero() {
				t.Errorf("the lease of %s expired", a.job)
			}
		}
	})
}

// proves L-5, W-5: when its session is stale, the worker registers again and lists its running jobs. The jobs are not affected.
func TestStaleSessionRegistersAgain(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startSleeper("w", 1)
		a := f.submit("a", sleep(time.Minute))
		pass(time.Second)
		f.do(func() { f.fault = f.endFirstSession })
		f.wantRanOnce(t, a)
		if got := n.Stats().Incarnation; got != 2 || !a.lostAt.IsZero() {
			t.Errorf("incarnation %d, lease lost at %s", got, a.lostAt)
		}
	})
}

// proves W-5: a reconnecting worker delivers its results before it claims jobs, because it could otherwise be assigned
// the same jobs again.
func TestResultsGoBeforeClaims(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		a, tries := f.submit("a", sleep(time.Second)), 0
		f.fault = func(op string, n int) fault {
			switch {
			case op == "complete" && tries < 2: // the new session also needs some time
				tries += int(f.incarnation - 1)
				return refused
			case op == "claim" && f.incarnation == 2 && a.completes == 0:
				t.Error("a claim came before the result")
			case len(f.lastHeld) == 1 && f.lastHeld[0].Spooled:
				return f.endFirstSession(op, n)
			}
			return fine
		}
		f.startSleeper("w", 1)
		f.wantRanOnce(t, a)
		f.wantRanOnce(t, f.submit("b", sleep(0)))
	})
}

// proves L-5: after a reboot, the worker no longer holds the jobs that were running, but still reports those that had ended.
func TestReboot(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.fault = always("complete", refused)
		n := f.startSleeper("w", 2)
		running, ended := f.submit("running", sleep(time.Minute)), f.submit("ended", sleep(0))
		pass(time.Second)
		f.crash(n)
		f.reboot(n)
		f.wantRanOnce(t, ended)
		if j := f.awaitState(t, running, entropy.Succeeded); j.Attempts[0].End != entropy.EndLost || running.completes > 0 ||
			running.lostAt.Sub(j.CreatedAt) >= leaseTTL {
			t.Errorf("%d completions, attempts %+v; want the first lost by the registration", running.completes, j.Attempts)
		}
	})
}
