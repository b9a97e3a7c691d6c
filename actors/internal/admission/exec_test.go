package admission

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestMayExec(t *testing.T) {
	j := &entropy.Job{ID: "j", Principal: "person:alice", CreatedAt: time.Unix(100, 0),
		Spec: entropy.JobSpec{Tenant: "lab", Secrets: map[string]string{"KEY": "key"}}}
	person := func(name, tenant string, level core.Role, since int64) core.Principal {
		return core.Principal{Role: core.RolePerson, Name: name, Tenant: tenant, Level: level, Since: time.Unix(since, 0)}
	}
	for name, c := range map[string]struct {
		who core.Principal
		may bool
	}{
		"owner":                         {person("alice", "lab", core.RoleUser, 1), true},
		"admin":                         {person("ada", "ada", core.RoleAdmin, 1), true},
		"later user of that name":       {person("alice", "lab", core.RoleUser, 200), false},
		"owner who became a viewer":     {person("alice", "lab", core.RoleViewer, 1), false},
		"owner who has lost the secret": {person("alice", "ops", core.RoleOperator, 1), false},
		"the job's token":               {core.Principal{Role: core.RoleJob, Name: "j", Tenant: "lab"}, false},
	} {
		if err := new(Gate).MayExec(core.WithPrincipal(t.Context(), c.who), j); (err == nil) != c.may {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An attempt keeps the secrets that it started with, whatever an edit gives the next one.
func TestChecksUseTheRunningSpec(t *testing.T) {
	secret, plain := entropy.JobSpec{Tenant: "lab", Secrets: map[string]string{"KEY": "key"}}, entropy.JobSpec{Tenant: "lab"}
	who := core.Principal{Role: core.RolePerson, Name: "alice", Tenant: "ops", Level: core.RoleOperator}
	for has, specs := range map[bool][2]entropy.JobSpec{true: {secret, plain}, false: {plain, secret}} {
		j := &entropy.Job{ID: "j", Principal: "person:alice", CreatedAt: time.Unix(100, 0), Submitted: &specs[0], Spec: specs[1],
			Edits: make([]jobs.SpecEdit, 1), Lease: &jobs.Lease{AssignmentID: "a"}, Attempts: []entropy.Attempt{{AssignmentID: "a"}}}
		if err := new(Gate).MayExec(core.WithPrincipal(t.Context(), who), j); (err != nil) != has {
			t.Errorf("the attempt has the secret: %t; exec by an owner without it: %v", has, err)
		}
		r := Request{actor: j, lineage: new(jobs.Lineage)}
		if err := r.inherit(&entropy.Submission{Spec: secret}); (err == nil) != has {
			t.Errorf("the attempt has the secret: %t; a child with it: %v", has, err)
		}
	}
}
