package held

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestOneAlarmForEachKindAndTenant(t *testing.T) {
	var x Index
	now := time.Now()
	add := func(tenant string, name *jobs.ActorName) *entropy.Job {
		j := &entropy.Job{ID: entropy.JobID(fmt.Sprint(len(x.actors))), State: entropy.Running, Attempts: []entropy.Attempt{{StartedAt: &now}},
			Spec: entropy.JobSpec{Tenant: tenant, Named: name}}
		if name != nil {
			j.State, j.Attempts = entropy.Retrying, nil
		}
		if err := json.Unmarshal([]byte(`{"held_since":"2026-01-01T00:00:00Z"}`), &j.Actor); err != nil {
			t.Fatal(err)
		}
		x.Changed(nil, j)
		return j
	}
	for range 20 {
		add("a", &jobs.ActorName{Kind: "account"})
		add("a", nil)
	}
	other := add("b", &jobs.ActorName{Kind: "account"})
	if own, all := x.Alarms("a", now), x.Alarms("", now); len(own) != 2 || len(all) != 3 {
		t.Errorf("tenant a sees %v of %v", own, all)
	}
	x.Changed(other, &entropy.Job{ID: other.ID})
	if all := x.Alarms("", now.Add(time.Hour)); len(all) != 1 || !strings.Contains(all[0].Text, "a has 20 held actors of kind account") {
		t.Errorf("after the others have recovered: %v", all)
	}
}
