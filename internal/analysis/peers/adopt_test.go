package peers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/fisher"
)

func stuckAfter(d time.Duration) *Monitor {
	spec := entropy.JobSpec{Name: "nightly"}
	m, j := withRuns(28, spec), running("j", spec, epoch)
	j.Number = 7
	m.Job(j, epoch)
	m.Tick(epoch.Add(d))
	return m
}

func TestStuckClaimsNoMoreThanItsRunsShow(t *testing.T) {
	for minutes := 4; minutes < 60; minutes *= 2 {
		m := stuckAfter(time.Duration(minutes) * time.Minute)
		a := m.running["j"].stuck
		why := fmt.Sprintf("it has run for %dm0s on worker w; it usually takes 1m0s (28 runs)", minutes)
		if a.p != 1.0/29 || a.p < fisher.Exact(leastFailures, leastFailures, 0, 3) || a.Why != why || m.Take().Events[0].Tags["job"] != "7 (nightly)" {
			t.Errorf("%+v", a)
		}
	}
}

func TestAnAdoptedJobMayRunOn(t *testing.T) {
	for _, entity := range []string{"job:j", "jobs:nightly"} {
		m, now := stuckAfter(time.Hour), epoch.Add(2*time.Hour)
		m.Adopt(entity, "attempt", now)
		restarted := stuckAfter(0)
		restarted.Restore(m.Take().Events, now)
		for _, m := range []*Monitor{m, restarted} {
			if m.Tick(now); len(m.Alarms()) > 0 {
				t.Errorf("%s: %v", entity, m.Alarms())
			}
		}
	}
}

func TestAdoptingEndsAQuarantine(t *testing.T) {
	l := newLab()
	l.quarantine(t)
	if l.Adopt("worker:bad", "attempt@other", l.now); l.Pending() {
		t.Fatalf("for another tenant: %+v", l.Take())
	}
	l.Adopt("worker:bad", "attempt", l.now)
	if out := l.Take(); len(out.Changes) != 1 || len(out.Events) != 1 || !strings.Contains(string(out.Events[0].Attrs), `"adopted"`) {
		t.Errorf("%+v", out)
	}
	l.wantAlarm(t, noAlarm)
}

func TestAnAdoptedWorkerMayStaySlow(t *testing.T) {
	l := newLab()
	race := func(takes time.Duration) {
		for range 30 {
			l.run("good", "a", time.Second, "")
			l.run("bad", "a", takes, "")
		}
	}
	race(3 * time.Second)
	l.wantAlarm(t, "3.0 times")
	l.Adopt("worker:bad", "attempt", l.now)
	saved := l.Save()
	l = newLab()
	if err := l.Load(saved, l.now); err != nil {
		t.Fatal(err)
	}
	race(3 * time.Second)
	l.wantAlarm(t, noAlarm)
	race(9 * time.Second)
	l.wantAlarm(t, "9.0 times")
}

func TestAnAlarmThatOutlastsItsMuteIsRaisedAgain(t *testing.T) {
	m, now := stuckAfter(time.Hour), epoch.Add(time.Hour)
	m.Take()
	for _, muted := range []bool{true, true, false} {
		if m.SetMuted(map[string]bool{m.Open(now)[0].ID: muted}, now); m.Alarms()[0].Muted != muted || m.Pending() == muted {
			t.Errorf("muted %t: %+v", muted, m.Take())
		}
	}
}
