package worker

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/pace"
)

// pacerWithJob returns a pacer, which decides when jobs are asked to save a checkpoint. It has no history of host
// failures, and one assignment, "a", that started at time 0.
func pacerWithJob(members, rank int) *pacer {
	p := newPacer()
	p.resume(pacerState{}, "boot-1", 0, true)
	p.begin(&jobs.Assignment{AssignmentID: "a", Members: members, Rank: rank, Spec: entropy.JobSpec{Checkpoint: &entropy.CheckpointPolicy{Signal: "usr1"}}}, 0)
	return p
}

func TestPacerLearnsTheCost(t *testing.T) {
	p := pacerWithJob(0, 0)
	first := pace.Interval(pace.PriorCost, pace.PriorMTBF)
	if p.due("a", first-1) || !p.due("a", first) {
		t.Errorf("the first request is not due at %s", first)
	}
	p.asked("a", first, time.Time{}, false)
	if !p.schedule("a").NoHandler || p.due("a", first) || !p.due("a", first+handlerRetry) {
		t.Errorf("a missing handler is not reported and tried again: %+v", p.schedule("a"))
	}
	p.asked("a", time.Hour, time.Time{}, true)
	done := time.Hour + 3*time.Second
	p.saved("a", done)
	if s := p.schedule("a"); s.Interval.D() != 6*time.Minute || s.Saves != 1 || s.NoHandler || p.due("a", done+6*time.Minute-1) || !p.due("a", done+6*time.Minute) {
		t.Errorf("after a save of 3s: %+v", s)
	}
}

func TestPacerAsksOnlyMemberZero(t *testing.T) {
	if s := pacerWithJob(4, 0).schedule("a"); s.MTBF.D() != pace.PriorMTBF/4 {
		t.Errorf("member 0 of 4: %+v", s)
	}
	if pacerWithJob(4, 1).due("a", 24*time.Hour) {
		t.Error("member 1 is asked to save")
	}
}

func TestPacerHistorySurvivesRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		boot                         string
		crashed, newSupervisor, lost bool
	}{
		"agent restarted":            {"boot-1", false, false, false},
		"agent crashed":              {"boot-1", true, false, false},
		"idle worker restarted":      {"boot-1", false, true, false},
		"agent and supervisor died":  {"boot-1", true, true, true},
		"host rebooted when stopped": {"boot-2", false, true, true},
	} {
		p := pacerWithJob(0, 0)
		p.lost(time.Hour)
		p.lost(time.Hour + time.Second) // a second lost job counts as part of the same failure
		var old pacerState
		b, err := p.encode(2*time.Hour, c.crashed)
		if err == nil {
			err = json.Unmarshal(b, &old)
		}
		if err != nil {
			t.Fatal(err)
		}
		p = newPacer()
		p.resume(old, c.boot, 2*time.Hour, c.newSupervisor)
		want := 8 * time.Hour / 2
		if c.lost {
			want = 8 * time.Hour / 3
		}
		if _, kept := p.lookUp("a"); kept == c.lost || (p.state.History.MTBF()-want).Abs() > time.Minute {
			t.Errorf("%s: job kept %t, MTBF %s, want %s", name, kept, p.state.History.MTBF(), want)
		}
	}
}

// proves J-13: a Go handler is told when to save, and its saves are measured.
func TestHandlerIsAskedToSave(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startNode(Config{Handlers: map[string]Handler{"save": func(ctx context.Context, r *Run) (any, error) {
			select {
			case <-r.SaveRequests():
				r.Saved()
			case <-ctx.Done():
			}
			return r.h.pacer.schedule(r.AssignmentID).Saves, nil
		}}})
		j := f.submit("a", entropy.JobSpec{Handler: "save", Checkpoint: &entropy.CheckpointPolicy{Interval: entropy.Duration(time.Minute)}})
		f.awaitDone(t, j)
		f.do(func() {
			if saves := string(j.completion.Result); saves == "" || saves == "0" {
				t.Errorf("no save was measured: %+v", j.completion)
			}
		})
	})
}
