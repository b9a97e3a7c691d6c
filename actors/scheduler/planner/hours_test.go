package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// proves that weeks begin on Monday at midnight, UTC, in every time zone
func TestWeekOf(t *testing.T) {
	monday := time.Date(2026, 12, 21, 0, 0, 0, 0, time.UTC)
	for _, at := range []time.Time{monday, monday.Add(7*24*time.Hour - 1), monday.Add(36 * time.Hour).In(time.FixedZone("", 14*3600))} {
		if got := service.WeekOf(at); !got.Equal(monday) {
			t.Errorf("%v is of the week of %v", at, got)
		}
	}
}

// proves J-8: a tenant that has used up its GPU hours starts no GPU job until Monday. Its running jobs, its other jobs
// and other tenants are unaffected.
func TestGPUHours(t *testing.T) {
	gpu := entropy.Resources{jobs.ResourceGPU: entropy.Unit}
	l := newLab(t, entropy.Policy{Tenants: map[string]service.TenantPolicy{"a": {GPUHours: 10 * entropy.Unit}}}) // it is Thursday, 2026-01-01
	l.worker("w", 20, entropy.Resources{jobs.ResourceGPU: 8 * entropy.Unit})
	for i := range 3 {
		l.submit(fmt.Sprint("g", i), 1000*time.Hour, entropy.JobSpec{Tenant: "a", Resources: gpu})
	}
	if got := l.claim("w", 2); len(got) != 2 {
		t.Fatalf("at first: %v", got)
	}
	l.p.Spent("a", time.Hour) // usage from before a restart
	at := func(d time.Duration, want ...string) {
		t.Helper()
		l.now = epoch.Add(d)
		if got := l.claim("w", 10); !slices.Equal(got, want) {
			t.Fatalf("after %v: %v, want %v", d, got, want)
		}
	}
	l.now = epoch.Add(4 * time.Hour) // 2 GPUs × 4 h, plus the earlier hour, makes 9 GPU hours
	l.change("g0", func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
	if use := l.p.Uses(l.now)["a"]; use.GPUHours != 9*entropy.Unit || use.GPUs != entropy.Unit || use.Running != 1 {
		t.Errorf("after 4 h it has %+v", use)
	}
	l.submit("g3", time.Hour, entropy.JobSpec{Tenant: "a", Resources: gpu})
	l.change("g2", func(j *entropy.Job) { j.State = entropy.Canceled })
	l.now = epoch.Add(5 * time.Hour) // all 10 GPU hours are used
	l.submit("c", time.Hour, entropy.JobSpec{Tenant: "a"})
	l.submit("other", time.Hour, entropy.JobSpec{Resources: gpu})
	if got := l.claim("w", 10); len(got) != 2 || slices.Contains(got, "g3") {
		t.Fatalf("with its hours spent: %v", got)
	}
	hurdles, never := l.p.Explain("g3", l.now)
	if never || len(hurdles) == 0 || hurdles[0].Code != TenantLimit || !strings.Contains(hurdles[0].Text, "weekly quota of 10 GPU hours") || !strings.Contains(hurdles[0].Text, "Monday 2026-01-05 00:00 UTC") {
		t.Errorf("%+v %v", hurdles, never)
	}
	at(4*24*time.Hour - time.Second)
	l.p.Reserve(l.now.Add(time.Second))
	if !l.p.Worthwhile("w") {
		t.Error("on Monday nobody is told that there are hours again")
	}
	at(4*24*time.Hour+time.Hour, "g3")
	if use := l.p.Uses(l.now)["a"]; use.GPUHours != entropy.Unit { // only g1's hour since midnight counts
		t.Errorf("on Monday it has %+v", use)
	}
	l.p.SetPolicy(&entropy.Policy{}, l.now)
	l.check()
}
