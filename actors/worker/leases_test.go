package worker

import (
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// stopping returns a job with the disconnect policy "stop".
func stopping(spec entropy.JobSpec) entropy.JobSpec {
	spec.Disconnect.Worker = jobs.DisconnectStop
	return spec
}

func (f *fabric) wantStopped(t *testing.T, a *attempt, reason entropy.Reason) {
	t.Helper()
	if f.awaitDone(t, a); a.completion == nil || a.completion.Outcome != jobs.OutcomeStopped || a.completion.Reason != reason {
		t.Errorf("%s ended with %+v, want it stopped for the reason %q", a.job, a.completion, reason)
	}
}

// proves J-4: a worker is cut off until its lease expires, and its job finishes there. The worker returns after another
// has ACKed the job, so its completion is refused, and the refusal is recorded.
func TestStaleCompletion(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startSleeper("w", 1)
		a := f.submit("a", sleep(time.Minute))
		pass(time.Second)
		f.cut()
		f.startSleeper("other", 1)
		f.await(t, "the second attempt and the end of the first", func() bool { return a.next.acked && n.Stats().Spooled == 1 })
		f.heal()
		f.awaitDone(t, a)
		page, err := f.sys.Events(t.Context(), entropy.EventFilter{Type: entropy.JobEvidence})
		if j := f.job(a); err != nil || len(page.Events) != 1 || j.State != entropy.Running {
			t.Errorf("after the stale completion the job is %s, with the evidence %+v, %v", j.State, page.Events, err)
		}
		j := f.awaitState(t, a, entropy.Succeeded)
		if j.Attempts[0].Answer != jobs.VerdictSuperseded || j.Attempts[1].Answer != jobs.VerdictAccepted {
			t.Errorf("attempts: %+v", j.Attempts)
		}
	})
}

// proves H-1, W-5, L-3: a silent worker loses its lease one TTL after its last heartbeat. If it returns before the job
// is reassigned, it keeps the job, and nothing reruns.
func TestReattachedAfterACut(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 1)
		a := f.submit("a", sleep(2*time.Minute))
		pass(2 * leaseTTL)
		f.cut()
		f.await(t, "the loss", func() bool { return !a.lostAt.IsZero() && f.job(a).Losses == 1 })
		if silence := a.lostAt.Sub(f.lastBeat); silence < leaseTTL || silence > leaseTTL+time.Second {
			t.Errorf("lost after %s of silence", silence)
		}
		f.heal()
		if j := f.awaitState(t, a, entropy.Running); j.Losses != 0 || j.Attempts[0].Reattached != 1 {
			t.Errorf("%d losses, attempts %+v", j.Losses, j.Attempts)
		}
		f.wantRanOnce(t, a)
	})
}

// proves H-1, W-5: a worker that reconnects just after a lease has expired may be assigned the job that it is still
// running. The running attempt continues, and the new one never starts.
func TestOwnJobIsAssignedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		silence   time.Duration // how long heartbeats still fail after the expiry
		ackWithin time.Duration // if set, the ACK timeout that the worker is told
		input     bool
		shortJobs int // these make the worker claim ahead
	}{
		"prompt heartbeat": {},
		"with an input":    {input: true},
		"late heartbeat":   {silence: 2 * time.Second, ackWithin: time.Second},
		"claimed ahead":    {silence: 2 * time.Second, shortJobs: 80},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				f.noGrants = true
				n, spec := f.startSleeper("w", 2), sleep(time.Minute)
				if c.input {
					spec.Inputs = []entropy.Input{{Path: "in", SHA256: f.putBlob([]byte("x")), Size: 1}}
				}
				a := f.submit("a", spec)
				pass(leaseTTL)
				var expiry time.Time
				f.do(func() {
					if expiry = f.lastBeat.Add(leaseTTL); c.ackWithin > 0 {
						a.next.edit = func(next *jobs.Assignment) { next.AckTimeout = entropy.Duration(c.ackWithin) }
					}
					f.fault = func(op string, _ int) fault {
						if op == "heartbeat" && (a.next.id == "" || time.Since(a.lostAt) < c.silence) {
							return refused
						}
						return fine
					}
				})
				pass(time.Until(expiry) - time.Second/2)
				f.submitMany("short", c.shortJobs, sleep(20*time.Millisecond))
				j := f.awaitState(t, a, entropy.Succeeded)
				if a.next.id == "" || a.next.runs > 0 || j.Attempts[0].End != entropy.EndSucceeded || j.Losses > 0 {
					t.Errorf("%d losses, attempts %+v", j.Losses, j.Attempts)
				}
				pass(time.Second)
				f.must(filepath.WalkDir(n.conf.DataDir, func(path string, _ fs.DirEntry, err error) error {
					if filepath.Base(path) == string(a.next.id) {
						t.Errorf("the revoked assignment has left %s", path)
					}
					return err
				}))
			})
		})
	}
}

// proves J-11, L-2: heartbeats keep a job with the disconnect policy "stop" running. During an outage it ends before its
// lease can expire, while a job that is allowed to continue keeps running.
func TestContractDuringOutage(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 2)
		stops, continues := f.submit("stops", stopping(sleep(time.Hour))), f.submit("continues", sleep(2*time.Minute))
		pass(3 * leaseTTL)
		cut := time.Now()
		f.cut()
		f.await(t, "the expiry", func() bool { return !stops.lostAt.IsZero() })
		f.do(func() {
			if !stops.endedAt.After(cut) || !stops.endedAt.Before(stops.lostAt) {
				t.Errorf("cut at %s, the job ended at %s and its lease at %s", cut, stops.endedAt, stops.lostAt)
			}
		})
		f.heal()
		f.wantStopped(t, stops, entropy.ReasonContract)
		if f.awaitDone(t, continues); continues.completion.Outcome != jobs.OutcomeSucceeded {
			t.Errorf("%+v", continues.completion)
		}
	})
}

// proves L-2, H-3: the worker shortens each lease renewal by HeartbeatReply.Deduct. A job that must not outlive its
// lease can therefore be stopped even while heartbeats succeed.
func TestContractByAShortAnswer(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.deduct = leaseTTL
		f.startSleeper("w", 1)
		f.wantStopped(t, f.submit("a", stopping(sleep(leaseTTL))), entropy.ReasonContract)
	})
}

// proves L-2: a heartbeat extends a lease by that lease's TTL, not by the TTL from the registration.
func TestContractByTheLeaseOfTheJob(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.stopControl()
		f.conf.LeaseTTL, f.conf.Heartbeat, f.deduct = 24*time.Hour, time.Second, leaseTTL
		f.startControl()
		f.startSleeper("w", 1)
		a := f.submitEdited("a", stopping(sleep(leaseTTL)), func(a *jobs.Assignment) { a.TTL = entropy.Duration(leaseTTL) })
		f.wantStopped(t, a, entropy.ReasonContract)
	})
}
