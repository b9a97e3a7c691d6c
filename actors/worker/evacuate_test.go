package worker

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestEvacuationPlan(t *testing.T) {
	const s = time.Second
	saves, plain := supervisor.Terms{Saves: true}, supervisor.Terms{}
	percent := func(n int64) *jobs.Progress { return &jobs.Progress{Done: n, Total: 100} }
	for what, c := range map[string]struct { // in every case, the evacuation allows 120 s in total and the job has run for 100 s
		terms    supervisor.Terms
		progress *jobs.Progress
		left     time.Duration
		grace    time.Duration // 0 means that the job keeps running
	}{
		"saves at once":                 {saves, nil, 120 * s, 60 * s},
		"keeps its own grace":           {supervisor.Terms{Saves: true, Grace: 10 * s}, nil, 120 * s, 10 * s},
		"leaves time for the upload":    {supervisor.Terms{Saves: true, Grace: time.Hour}, nil, 120 * s, 90 * s},
		"may save after the deadline":   {saves, nil, -10 * s, 5 * s},
		"is nearly done":                {saves, percent(90), 120 * s, 0},
		"stays at 100 percent":          {saves, percent(100), 60 * s, 30 * s},
		"ends by its run timeout":       {supervisor.Terms{Saves: true, RunTimeout: 130 * s}, nil, 120 * s, 0},
		"cannot save, and waits":        {plain, nil, 8 * s, 0},
		"cannot save, and time is up":   {plain, nil, 7 * s, 5 * s},
		"cannot save, and is far off":   {plain, percent(1), 120 * s, 5 * s},
		"cannot save, has a long limit": {supervisor.Terms{RunTimeout: time.Hour}, nil, 120 * s, 0},
	} {
		p := prospect{Terms: c.terms, ran: 100 * s, progress: c.progress, halfway: c.left - 60*s, left: c.left}
		var grace time.Duration
		if !p.mayFinish() {
			grace = p.grace()
		}
		if grace != c.grace {
			t.Errorf("%s: grace %s, want %s", what, grace, c.grace)
		}
	}
}

func TestTriggersAreIndependent(t *testing.T) {
	now, all := time.Unix(1000, 0), newTriggers()
	all.obey(1, jobs.Directives{Version: 5, Evacuate: &jobs.EvacuationOrder{Deadline: now.Add(-time.Hour), Left: entropy.Duration(time.Hour)}}, now)
	all.setLocal("ups", demand{id: "a", reason: "on battery", since: now, deadline: now.Add(time.Minute)}, "")
	if d := all.combined(); !d.deadline.Equal(now.Add(time.Minute)) || d.local != "on battery" {
		t.Errorf("with both: %+v", d)
	}
	all.setLocal("ups", demand{}, "")
	all.obey(1, jobs.Directives{Version: 4}, now) // an outdated reply that arrives late
	if d := all.combined(); !d.deadline.Equal(now.Add(time.Hour)) || d.local != "" {
		t.Errorf("with the operator's alone: %+v", d)
	}
	if all.obey(1, jobs.Directives{Version: 6}, now); all.active() {
		t.Error("the evacuation outlasts its reasons")
	}
}
