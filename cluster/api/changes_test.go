package api

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

func TestOnlyOwnerAndAdminsSeeTheHashOfChanges(t *testing.T) {
	sum := strings.Repeat("a", 64)
	d := jobs.FileDelivery{Changes: &entropy.Tree{SHA256: sum, Files: 2}}
	person := func(name string, level core.Role) core.Principal {
		return core.Principal{Role: core.RolePerson, Name: name, Level: level}
	}
	owner, admin := person("alice", core.RoleUser), person("root", core.RoleAdmin)
	j := &entropy.Job{Principal: owner.String(), Attempts: []entropy.Attempt{{Deliveries: []jobs.FileDelivery{d}}}}
	for _, who := range []core.Principal{person("olga", core.RoleOperator), person("carol", core.RoleUser), owner, admin} {
		got := redactJob(core.WithPrincipal(t.Context(), who), nil, j).Deliveries()[0].Changes
		if (got.SHA256 == sum) != (who.Name == owner.Name || who.Name == admin.Name) || got.Files != 2 {
			t.Errorf("%s sees %+v", who, got)
		}
	}
	attrs, err := json.Marshal(entropy.JobAttrs{Delivery: &d})
	public := string(redact.Attrs(&entropy.Event{EntityID: entropy.KindJob + ":a", Attrs: attrs}))
	if err != nil || strings.Contains(public, sum) || !strings.Contains(public, `"files":2`) {
		t.Errorf("the event shows %s, %v", public, err)
	}
}

// knownJobs is a service that only looks up jobs.
type knownJobs struct {
	entropy.Service
	jobs map[entropy.JobID]*entropy.Job
}

func (k knownJobs) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	return k.jobs[id], nil
}

func TestTheEventsOfARetryShowItsChangesOnlyToItsOwner(t *testing.T) {
	alice, carol := core.Principal{Role: core.RolePerson, Name: "alice"}, core.Principal{Role: core.RolePerson, Name: "carol"}
	s := &Server{conf: Config{Service: knownJobs{jobs: map[entropy.JobID]*entropy.Job{
		"first": {Principal: alice.String()}, "retry": {Principal: carol.String(), Spec: entropy.JobSpec{RetryOf: "first"}}}}}}
	e := entropy.Event{EntityID: core.Entity(entropy.KindJob, "retry"), Type: entropy.JobEvidence, Attrs: []byte(`{"delivery":{"changes":{"tree":"hash"}}}`)}
	for _, who := range []core.Principal{alice, carol} {
		if got, _ := s.reader(core.WithPrincipal(t.Context(), who)).Event(e); strings.Contains(string(got.Attrs), "hash") != (who.Name == "carol") {
			t.Errorf("%s sees %s", who, got.Attrs)
		}
	}
}
