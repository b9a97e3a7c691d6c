package fabric_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func editTo(spec entropy.JobSpec, cleared ...string) entropy.EditRequest {
	return entropy.EditRequest{Change: entropy.SpecChange{Set: spec, Clear: cleared}}
}

// proves S-1, S-5: only the owner and admins may edit, and an edit passes the checks of a submission.
func TestEditAdmission(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	sub := entropy.Submission{ID: "mine", Hold: true, Array: &entropy.ArraySpec{Last: 1},
		Spec: entropy.JobSpec{Command: []string{"true"}, Env: map[string]string{"KEY": "private-0"}}}
	l.add("owner", sub)
	for _, role := range admissionRoles {
		_, err := l.as[role.Name].Edit(ctx, "mine", editTo(entropy.JobSpec{Env: map[string]string{"KEY": "private-" + role.Name}}))
		if (err == nil) != (role.Name == "owner" || role.Name == "admin") {
			t.Errorf("an edit by the %s: %v", role.Name, err)
		}
	}
	l.ok(l.as["owner"].Edit(ctx, "mine", editTo(entropy.JobSpec{}, "env.KEY")))
	l.add("owner", sub) // still a repeat
	limit(service.TenantPolicy{MaxPriority: new(1), MaxDisk: entropy.Unit})(l)
	for message, r := range map[string]entropy.EditRequest{
		`"tenant"`:              editTo(entropy.JobSpec{Tenant: "red"}),
		`"after"`:               editTo(entropy.JobSpec{}, "after"),
		`"array"`:               editTo(entropy.JobSpec{Array: &entropy.ArrayMember{Of: "reds"}}),
		"command is required":   editTo(entropy.JobSpec{}, "command"),
		"secret":                editTo(entropy.JobSpec{Secrets: map[string]string{"S": "missing"}}),
		"has not been uploaded": editTo(entropy.JobSpec{Project: &entropy.Tree{SHA256: strings.Repeat("a", 64)}}),
		"priority":              editTo(entropy.JobSpec{Priority: 5}),
		"quota":                 editTo(entropy.JobSpec{Command: []string{strings.Repeat("x", 9000)}}),
		"negative":              {MaxRunning: new(-1)},
	} {
		if _, err := l.as["owner"].Edit(ctx, "mine", r); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("got %v, want an error with %s", err, message)
		}
	}
	for _, role := range []string{"owner", "operator"} {
		j, err := l.as[role].Job(ctx, "mine.1")
		l.must(err)
		if len(j.Edits) != 3 || j.Principal != "person:owner" {
			t.Errorf("the job of %s has %d edits, want 3", j.Principal, len(j.Edits))
		}
		events, err := l.as[role].Events(ctx, entropy.EventFilter{Limit: 1000})
		if role == "operator" {
			l.must(err)
		}
		if text, _ := json.Marshal([]any{j, events}); strings.Contains(string(text), "private-") != (role == "owner") {
			t.Errorf("the %s sees %s", role, text)
		}
	}
}

// proves J-14: an edit of an array reaches the members that do not exist yet, and unfinished retries.
func TestEditLargeArray(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	c := l.as["owner"]
	l.add("owner", entropy.Submission{ID: "big", Array: &entropy.ArraySpec{Last: 19_999}, Spec: entropy.JobSpec{Command: []string{"old", "{}"}}})
	l.ok(c.Cancel(ctx, "big.3", entropy.Operation{}))
	again, err := c.Retry(ctx, "big.3", entropy.Operation{})
	l.must(err)
	// Over HTTP, a slow machine could exceed the server's write timeout.
	asAdmin := core.WithPrincipal(ctx, core.Principal{Role: core.RoleAdmin, Name: "admin"})
	r, err := l.control.Service().Edit(asAdmin, "big", editTo(entropy.JobSpec{Command: []string{"new", "{}"}}))
	if err != nil || r.Changed != 20_000 {
		t.Errorf("%d jobs changed: %v", r.Changed, err)
	}
	for id, want := range map[entropy.JobID]string{"big": "new {}", "big.3": "old 3", again.ID: "new 3", "big.1500": "new 1500", "big.19999": "new 19999"} {
		j, err := c.Job(ctx, id)
		if l.must(err); strings.Join(j.Spec.Command, " ") != want {
			t.Errorf("%s runs %q, want %q", id, j.Spec.Command, want)
		}
	}
}

// proves J-14: the retry of a member gets the edits that its array had after the member ended, but only once.
func TestRetryOfEditedArray(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	c := l.as["owner"]
	retry := func(id, suffix entropy.JobID, want string) entropy.JobID {
		again, err := c.Retry(ctx, id, entropy.Operation{})
		l.must(err)
		j, err := c.Job(ctx, again.ID+suffix)
		if l.must(err); strings.Join(j.Spec.Command, " ") != want {
			t.Errorf("the retry of %s runs %q, want %q", id+suffix, j.Spec.Command, want)
		}
		return again.ID
	}
	l.add("owner", entropy.Submission{ID: "a", Array: &entropy.ArraySpec{Last: 2}, Spec: entropy.JobSpec{Command: []string{"old", "{}"}}})
	l.ok(c.Cancel(ctx, "a.0", entropy.Operation{}))
	l.ok(c.Cancel(ctx, "a.1", entropy.Operation{}))
	l.ok(c.Edit(ctx, "a", editTo(entropy.JobSpec{Command: []string{"new", "{}"}})))
	one := retry("a.0", "", "new 0")
	l.ok(c.Edit(ctx, one, editTo(entropy.JobSpec{Command: []string{"own"}})))
	l.ok(c.Cancel(ctx, one, entropy.Operation{}))
	l.ok(c.Cancel(ctx, "a", entropy.Operation{}))
	retry("a", ".1", "new 1")
	retry(one, "", "own")
}

func TestEachStopIsReportedOnce(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newNoticeLab(t, true)
	runWorker(t, l.c)
	l.must(nil, l.submit(entropy.Submission{ID: "a", Array: &entropy.ArraySpec{Last: 2, MaxFailures: 3}, Spec: entropy.JobSpec{
		Command: []string{"sh", "-c", "echo no model >&2; exit 3"}, Notify: "ops", NotifyOn: "fail", Retry: entropy.RetryPolicy{MaxAttempts: 1}}}))
	l.expect("held by --max-failures 3", "exited with code 3", "no model")
	l.must(l.c.Service().Release(t.Context(), "a", entropy.Operation{}))
	l.expect("held by --max-failures 3", "attempt 2")
	if n := len(l.actions()); n != 2 {
		t.Errorf("%d actions, want 2", n)
	}
}
