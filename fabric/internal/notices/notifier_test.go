package notices

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

func TestAnAddressNeedsATargetOfTheTenant(t *testing.T) {
	n := &Notifier{targets: map[string]notify.Target{
		"campus": {Kind: notify.Email, Domains: []string{"example.org"}, Tenants: []string{"lab"}},
		"ops":    {Kind: notify.Email, To: []string{"ops@example.com"}},
	}}
	for _, c := range []struct{ tenant, notify, want string }{
		{"lab", "ada@example.org", "campus"}, {"lab", "ops", "ops"}, {"other", "ops@example.com", "ops"},
		{"other", "ada@example.org", ""}, {"lab", "ada@example.com", ""},
		{"lab", "campus", ""}, // this target has no default recipients
	} {
		got, err := n.targetOf(t.Context(), &entropy.JobSpec{Tenant: c.tenant, Notify: c.notify})
		if got != c.want || (c.want == "") != (entropy.ErrorCode(err) == entropy.CodeInvalid) {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
		if err != nil && strings.Contains(err.Error(), "example.org") != (c.tenant == "lab") {
			t.Errorf("%+v: the error must list exactly the tenant's domains: %v", c, err)
		}
	}
}

func TestVariablesFromBeforeAnEditAreRedacted(t *testing.T) {
	var n Notifier
	n.conf.Secrets = func(*entropy.Job) ([]string, bool) { return nil, true }
	next := entropy.JobSpec{Env: map[string]string{"TOKEN": "private-new"}}
	hidden, _ := n.secretsOf(&entropy.Job{Submitted: &entropy.JobSpec{Env: map[string]string{"TOKEN": "private-old"}},
		Spec: next, Edits: []jobs.SpecEdit{{Change: entropy.SpecChange{Set: next}}}})
	if got := tail("private-old private-new", hidden); strings.Contains(got, "private") {
		t.Errorf("the notice shows %q", got)
	}
}

// noOutput is a service with one job, which has printed nothing.
type noOutput struct {
	entropy.Service
	job *entropy.Job
}

func (s noOutput) Jobs(_ context.Context, f entropy.JobFilter) (page entropy.JobPage, _ error) {
	if f.States[0] == s.job.State {
		page.Jobs = append(page.Jobs, s.job)
	}
	return page, nil
}

func (noOutput) Log(context.Context, entropy.LogQuery) (entropy.LogChunk, error) {
	return entropy.LogChunk{}, nil
}

func TestANoticeReportsLostWork(t *testing.T) {
	member := &entropy.Job{State: entropy.Succeeded, StartedAt: new(noon),
		Attempts: []entropy.Attempt{{Notes: []string{"it left processes running: model.bin, private", "its start was delayed by 3s"}}}}
	var n Notifier
	n.conf = Config{Service: noOutput{job: member}, Secrets: func(*entropy.Job) ([]string, bool) { return []string{"private"}, true }}
	for _, j := range []*entropy.Job{member, {State: entropy.Succeeded, Array: new(jobs.ArraySummary)}} {
		got, _, err := n.jobText(t.Context(), j)
		if !strings.Contains(got, "Warning: it left processes running: model.bin") || strings.Contains(got, "private") || strings.Contains(got, "delayed") {
			t.Errorf("the notice says %q (error: %v)", got, err)
		}
	}
}
