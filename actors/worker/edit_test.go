package worker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

func (f *fabric) edit(id entropy.JobID, r entropy.EditRequest) jobs.EditResult {
	f.t.Helper()
	r.Operation.ID = entropy.NewID()
	result, err := f.sys.Edit(f.t.Context(), id, r)
	f.must(err)
	return result
}

func setSpec(spec entropy.JobSpec) entropy.EditRequest {
	return entropy.EditRequest{Change: entropy.SpecChange{Set: spec}}
}

func setTime(d time.Duration) entropy.EditRequest {
	return setSpec(entropy.JobSpec{RunTimeout: entropy.Duration(d)})
}

// submitArray submits the array "a", and returns its members' first attempts.
func (f *fabric) submitArray(array entropy.ArraySpec, spec entropy.JobSpec) (members []*attempt) {
	for i := range array.Len() {
		members = append(members, &attempt{job: entropy.MemberID("a", i)})
		f.do(func() { f.upcoming[members[i].job] = members[i] })
	}
	_, err := f.sys.Submit(f.t.Context(), []entropy.Submission{{ID: "a", Array: &array, Spec: spec}})
	f.must(err)
	return members
}

// version returns a spec that shows its version in its payload, its environment and its resources.
func version(n int) entropy.JobSpec {
	return entropy.JobSpec{Payload: fmt.Append(nil, n), Env: map[string]string{"V": strconv.Itoa(n)},
		Resources: entropy.Resources{jobs.ResourceMemory: entropy.Bytes(int64(n+1) << 20)}}
}

// proves J-14: edits race with assignments, prefetches, grants and restarts. Each attempt runs one whole version, and none
// starts with an older one after an edit has returned.
func TestEditRaces(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) { raceEdits(t, f, seed) })
		})
	}
}

func raceEdits(t *testing.T, f *fabric, seed uint64) {
	const tick = 20 * time.Millisecond // jobs end and edits begin at multiples of it, so that they collide
	rng, newest, granted := rand.New(rand.NewPCG(seed, 0)), 0, 0
	run := func(ctx context.Context, r *Run) (any, error) {
		f.do(func() {
			if v, _ := strconv.Atoi(r.Env["V"]); v < newest || string(r.Payload) != r.Env["V"] {
				t.Errorf("%s started with the variable %d and the payload %s after edit %d", r.JobID, v, r.Payload, newest)
			}
			if l := f.check.Job(r.JobID).Fold.Lease; l != nil && l.Grant.Slots > 0 {
				granted++
			}
		})
		return r.Payload, retry.Sleep(ctx, tick)
	}
	f.connect("prefetching").noGrants = true
	for _, name := range []entropy.WorkerID{"granted", "prefetching"} {
		f.startNode(Config{Name: name, Slots: 1, Handlers: map[string]Handler{"run": run}})
	}
	spec := version(0)
	spec.Handler = "run"
	members := f.submitArray(entropy.ArraySpec{Last: 99}, spec)
	for n := 1; n <= 5; n++ {
		f.await(t, "progress", func() bool { return members[n*14].id != "" })
		f.must(retry.Sleep(t.Context(), time.Duration(rng.IntN(3))*tick))
		if _, err := f.sys.Edit(t.Context(), "a", setSpec(version(n))); entropy.ErrorCode(err) != entropy.CodeConflict {
			f.must(err)
		}
		pass(0)
		if f.do(func() { newest = n }); n > 1 && rng.IntN(2) == 0 {
			f.stopControl()
			f.startControl()
		}
	}
	seen := map[string]bool{}
	for _, m := range members {
		j := f.awaitState(t, m, entropy.Succeeded)
		last := j.LastAttempt()
		ran := j.SpecOf(last)
		if seen[ran.Env["V"]] = true; string(j.Result) != ran.Env["V"] || last.Resources.String() != ran.Resources.String() {
			t.Errorf("%s ran version %s with %s, but its record says %s with %s", j.ID, j.Result, last.Resources, ran.Payload, ran.Resources)
		}
	}
	if len(seen) < 2 || granted == 0 {
		t.Errorf("nothing raced: versions %v, %d grants", seen, granted)
	}
}

// proves J-14: an edited MaxRunning counts the members that are already running, also after a restart.
func TestEditMaxRunning(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 4)
		f.submitArray(entropy.ArraySpec{Last: 39}, sleep(time.Minute))
		pass(time.Second)
		for _, step := range []struct{ limit, now, later int }{{2, 4, 2}, {3, 3, 3}, {1, 3, 1}, {0, 4, 4}} {
			f.edit("a", entropy.EditRequest{MaxRunning: &step.limit})
			for _, want := range []int{step.now, step.later} {
				pass(time.Second)
				if got := f.array().Array.States[entropy.Running]; got != int64(want) {
					t.Fatalf("%d members are running, want %d; step %+v", got, want, step)
				}
				f.stopControl()
				f.startControl()
				pass(62 * time.Second)
			}
		}
	})
}

func (f *fabric) array() *entropy.Job {
	j, err := f.sys.Job(f.t.Context(), "a")
	f.must(err)
	return j
}

// proves J-14: a running attempt ends at its new time limit, or the edit says why not.
func TestEditTimeLimit(t *testing.T) {
	for name, c := range map[string]struct {
		limit, want time.Duration
		problem     string
	}{
		"longer":      {3 * time.Minute, 3 * time.Minute, ""},
		"shorter":     {40 * time.Second, 40 * time.Second, ""},
		"unreachable": {3 * time.Minute, 3 * time.Minute, "has not confirmed"},
		"allowlist":   {3 * time.Minute, time.Minute, "permits at most 2m"},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				conf, spec := Config{Handlers: sleepers}, sleep(time.Hour)
				if name == "allowlist" {
					conf.Allow = t.TempDir() + "/allow.yaml"
					f.must(os.WriteFile(conf.Allow, []byte("max_time: 2m\n"), 0o600))
				}
				f.startNode(conf)
				spec.RunTimeout = entropy.Duration(time.Minute)
				a := f.submit("j", spec)
				if pass(21 * time.Second); name == "unreachable" {
					f.cut()
				}
				if got := strings.Join(f.edit("j", setTime(c.limit)).Problems, ""); !strings.Contains(got, c.problem) || (got == "") != (c.problem == "") {
					t.Errorf("the edit reported %q, want %q", got, c.problem)
				}
				f.stopControl()
				f.heal()
				f.startControl()
				j := f.awaitState(t, a, entropy.Failed)
				if last := j.LastAttempt(); last.Usage.Wall.D() != c.want || j.SpecOf(last).RunTimeout.D() != c.want {
					t.Errorf("it ran for %s, and its record has the limit %s; want %s", last.Usage.Wall, j.SpecOf(last).RunTimeout, c.want)
				}
			})
		})
	}
}

// startBuggy starts an array of 12 members with MaxFailures 3. Those whose index is below bad fail.
func (f *fabric) startBuggy(bad, attempts int) []*attempt {
	f.startNode(Config{Slots: 2, Handlers: map[string]Handler{"run": func(ctx context.Context, r *Run) (any, error) {
		index, _ := strconv.Atoi(r.Env[jobs.EnvIndex])
		err := retry.Sleep(ctx, time.Duration(10+index)*time.Second)
		if index < bad && r.Env["FIXED"] == "" {
			err = errors.New("bug")
		}
		return nil, err
	}}})
	return f.submitArray(entropy.ArraySpec{Last: 11, MaxFailures: 3}, entropy.JobSpec{Handler: "run", Retry: entropy.RetryPolicy{MaxAttempts: attempts}})
}

// proves J-14: MaxFailures holds an array, across a restart. After an edit and a release every member succeeds, including
// one that was still running the old code.
func TestMaxFailuresStops(t *testing.T) {
	for _, c := range []struct {
		attempts int
		pause    time.Duration
	}{{1, 0}, {1, 5 * time.Minute}, {3, 5 * time.Minute}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				members := f.startBuggy(12, c.attempts)
				f.await(t, "the stop", func() bool { return f.check.Job("a.11").Held })
				f.stopControl()
				f.startControl()
				pass(c.pause)
				// Four members have started by the third failure. Any other can get the free slot while they are being held.
				unstarted := slices.DeleteFunc(slices.Clone(members), func(m *attempt) bool { return f.job(m).StartedAt != nil })
				if !f.array().Stopped || f.array().Array.Held != 12 || len(unstarted) < 7 {
					t.Fatalf("the array did not stop: %+v; %d members have not started", f.array().Array, len(unstarted))
				}
				f.edit("a", setSpec(entropy.JobSpec{Env: map[string]string{"FIXED": "yes"}}))
				_, err := f.sys.Release(t.Context(), "a", entropy.Operation{})
				f.must(err)
				for _, m := range members {
					f.awaitState(t, m, entropy.Succeeded)
				}
			})
		})
	}
}

// proves J-14: below MaxFailures, failing members fail when the others have ended.
func TestMaxFailuresNotReached(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		members := f.startBuggy(2, 2)
		f.awaitState(t, members[8], entropy.Succeeded)
		if j := f.job(members[0]); !j.Held || j.State.Terminal() || f.array().Stopped {
			t.Errorf("the failing member is %s, held: %t", j.State, j.Held)
		}
		f.stopControl()
		f.startControl()
		for _, m := range members[:2] {
			if j := f.awaitState(t, m, entropy.Failed); j.Message != "bug" || j.Reason != entropy.ReasonExit || *j.ExitCode != 1 || j.Failures != 2 || j.Held {
				t.Errorf("the member ended as %+v", j)
			}
		}
		if n := f.array().Array.States[entropy.Succeeded]; n != 10 {
			t.Errorf("%d members succeeded, want 10", n)
		}
	})
}

// proves J-14: without its limit, a stopped array waits visibly for its release. In another, the spent members fail.
func TestMaxFailuresRemoved(t *testing.T) {
	for _, bad := range []int{2, 3} {
		t.Run(fmt.Sprint(bad), func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				members := f.startBuggy(bad, 1)
				pass(40 * time.Second)
				f.edit("a", entropy.EditRequest{MaxFailures: new(0)})
				if bad == 3 {
					f.stopControl()
					f.startControl()
					if !f.array().Stopped {
						t.Error("the array no longer says that it is stopped")
					}
					_, err := f.sys.Release(t.Context(), "a", entropy.Operation{})
					f.must(err)
				}
				f.awaitState(t, members[0], entropy.Failed)
				f.awaitState(t, members[11], entropy.Succeeded)
			})
		})
	}
}

// proves J-7: the members of a stopped array hold no retry slots.
func TestMaxFailuresFreesRetrySlots(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		members := f.startBuggy(12, 3)
		f.await(t, "a pending retry", func() bool { j := f.check.Job("a.0").Fold; return j.Retried() && j.State == entropy.Pending })
		f.edit("a", entropy.EditRequest{MaxFailures: new(1)})
		pass(time.Minute)
		for _, m := range members {
			if j := f.job(m); !j.Stopped || j.Retried() {
				t.Errorf("%s is %s, stopped: %t", j.ID, j.State, j.Stopped)
			}
		}
	})
}
