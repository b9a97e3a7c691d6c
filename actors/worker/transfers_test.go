package worker

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// On the link of slowLink, a file of slowFile bytes takes slowTime.
const (
	slowFile = 2 << 20
	slowTime = 20 * time.Minute
)

func (f *fabric) slowLink() { f.do(func() { f.byteTime = slowTime / slowFile }) }

func (f *fabric) awaitMoved(t *testing.T, bytes int) {
	t.Helper()
	f.await(t, "the transfer", func() bool { return f.moved >= bytes })
}

// proves W-4: a transfer continues where it was, through outages that are much longer than any retry limit.
func TestTransfersOutlastOutages(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.slowLink()
		f.patience = 3 * time.Hour
		f.startSleeper("w", 1)
		a := f.submit("a", f.withFiles(sleep(0), slowFile))
		for _, at := range []int{slowFile / 4, slowFile * 5 / 4} { // in the download, and in the upload
			f.awaitMoved(t, at)
			f.cut()
			pass(time.Hour)
			f.heal()
		}
		f.awaitState(t, a, entropy.Succeeded)
		if a.runs != 1 || a.next.runs != 0 || f.job(a).Losses > 0 || f.moved > slowFile*5/2 {
			t.Errorf("%d and %d runs, %d bytes: %+v", a.runs, a.next.runs, f.moved, f.job(a).Attempts)
		}
	})
}

// A --disconnect stop job cannot regain its lease, so its worker keeps the result by refusing to run it again.
func TestAWorkerDoesNotRerunAJobWhoseResultItHas(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.slowLink()
		f.patience = time.Hour
		f.startSleeper("w", 1)
		a := f.submit("a", f.withFiles(stopping(sleep(0)), slowFile))
		f.awaitMoved(t, slowFile*5/4)
		f.cut()
		f.awaitState(t, a, entropy.Pending)
		f.heal()
		if j := f.awaitState(t, a, entropy.Succeeded); string(j.Result) != fmt.Sprintf("%q", a.id) {
			t.Errorf("the result is that of %s: %+v", j.Result, j.Attempts)
		}
	})
}

// proves W-4: the next agent continues a download, also after a reboot, and a --no-retry job then runs once.
func TestNextAgentContinuesADownload(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*fabric, *running){
		"restart": func(f *fabric, n *running) { f.startNode(n.given) },
		"reboot":  func(f *fabric, n *running) { f.reboot(n) },
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				f.slowLink()
				f.patience = time.Hour
				n, spec := f.startSleeper("w", 1), f.withFiles(sleep(0), slowFile)
				spec.Retry.NoRetry = true
				a := f.submit("a", spec)
				f.awaitMoved(t, slowFile*3/4)
				f.must(n.stop())
				pass(3 * leaseTTL)
				restart(f, n)
				if f.wantRanOnce(t, a); f.moved > slowFile*9/4 {
					t.Errorf("%d bytes were moved", f.moved)
				}
			})
		})
	}
}

// Once a --no-retry job has begun, nothing on the worker's disk lets it start again.
func TestABegunJobIsNotContinued(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.slowLink()
		n, spec := f.startSleeper("w", 1), f.withFiles(sleep(time.Hour), slowFile)
		spec.Retry.NoRetry = true
		a := f.submit("a", spec)
		f.await(t, "the start", func() bool { return a.runs > 0 })
		f.crash(n)
		f.must(os.RemoveAll(n.conf.DataDir + "/handlers/jobs"))
		f.reboot(n)
		if f.awaitState(t, a, entropy.Failed); a.runs != 1 || a.next.id != "" {
			t.Errorf("%d runs: %+v", a.runs, f.job(a).Attempts)
		}
	})
}

// proves J-7: an evacuation hands back a --no-retry job that is still downloading, even during an outage.
func TestEvacuationHandsBackAnUnstartedJob(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]time.Duration{"connected": 0, "outage": 3 * leaseTTL} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				f.slowLink()
				n, spec := f.startSleeper("w", 1), f.withFiles(sleep(0), slowFile)
				spec.Retry.NoRetry = true
				a := f.submit("a", spec)
				f.awaitMoved(t, slowFile/2)
				f.startSleeper("other", 1)
				f.cut()
				pass(outage)
				n.triggers.obey(n.Stats().Incarnation, jobs.Directives{Version: 1000, Evacuate: &jobs.EvacuationOrder{Left: entropy.Duration(time.Minute)}}, time.Now())
				pass(time.Second)
				f.heal()
				if j := f.awaitState(t, a, entropy.Succeeded); a.runs != 0 || j.Losses+j.Failures != 0 || j.LastAttempt().AssignmentID == a.id {
					t.Errorf("%+v", j.Attempts)
				}
			})
		})
	}
}

// An upload does not hold its job's slot, but a worker that cannot keep up with its results takes no more jobs.
func TestUploadsLeaveTheirSlots(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 1)
		f.do(func() { f.fault = always("stage", refused) })
		var all []*attempt
		for i := range 40 {
			all = append(all, f.submit(fmt.Sprint(i), f.withFiles(sleep(10*time.Second), 100<<10)))
		}
		pass(20 * time.Minute)
		runs := 0
		f.do(func() {
			for _, a := range all {
				runs += a.runs
			}
		})
		if runs < 2 || runs > 32 {
			t.Errorf("%d jobs have run on one slot while no result could be uploaded", runs)
		}
		f.heal()
		f.wantRanOnce(t, all...)
	})
}
