package supervisor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

func TestAResultWaitsForTheShutdownSignal(t *testing.T) {
	for name, c := range map[string]struct {
		end       jobs.Completion
		ran, term time.Duration
		want      bool
	}{
		"killed":            {jobs.Completion{Signal: "SIGTERM"}, 0, 900 * time.Millisecond, true},
		"its child killed":  {jobs.Completion{ExitCode: new(143)}, 0, 900 * time.Millisecond, true},
		"trapped":           {jobs.Completion{ExitCode: new(0)}, time.Hour, 100 * time.Millisecond, true},
		"short":             {jobs.Completion{ExitCode: new(0)}, 500 * time.Millisecond, time.Millisecond, false},
		"finished before":   {jobs.Completion{ExitCode: new(0)}, time.Hour, 2 * time.Second, false},
		"killed by another": {jobs.Completion{Signal: "SIGTERM"}, time.Hour, 2 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := &Engine{init: initState{at: time.Now()}}
			e.stopping, e.beginStop = context.WithTimeout(t.Context(), c.term)
			if got := e.shutdownReason(&c.end, c.ran, true); (got == entropy.ReasonContract) != c.want {
				t.Errorf("%s: got %v", name, got)
			}
		})
	}
}

func TestAFailureAtAShutdownIsHandedBack(t *testing.T) {
	for name, c := range map[string]struct {
		outcome                   jobs.Outcome
		stopping, asked, mayRerun bool
		want                      entropy.Reason
	}{
		"systemd stops":   {jobs.OutcomeFailed, true, false, true, entropy.ReasonEvacuate},
		"another init":    {jobs.OutcomeFailed, false, true, true, entropy.ReasonEvacuate},
		"no shutdown":     {jobs.OutcomeFailed, false, false, true, ""},
		"no retry":        {jobs.OutcomeFailed, true, true, false, ""},
		"it has finished": {jobs.OutcomeSucceeded, true, true, true, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := &Engine{stopping: t.Context(), requests: evacuation.Dir(t.TempDir()), init: initState{at: time.Now(), stopping: c.stopping}}
			if c.asked {
				if err := e.requests.Ask(evacuation.Shutdown, evacuation.Request{ID: "a"}); err != nil {
					t.Fatal(err)
				}
			}
			if got := e.shutdownReason(&jobs.Completion{Outcome: c.outcome}, time.Millisecond, c.mayRerun); got != c.want {
				t.Errorf("%s: got %q", name, got)
			}
		})
	}
}

func TestKernelOptionsDisableMemory(t *testing.T) {
	for options, want := range map[string]bool{"quiet": false, "cgroup_disable=cpu": false, "rw cgroup_disable=cpu,memory\n": true,
		"cgroup_disable=memory rw cgroup_enable=memory": false} {
		if got := disablesMemory(options); got != want {
			t.Errorf("%q: got %v", options, got)
		}
	}
}
