package fabric_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/project"
)

// proves S-5: a retry with changes does not make its caller the owner of code that another user edited into the array.
func TestRetryRefusesEditedCode(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	retry := func(role string, id entropy.JobID, c *entropy.RetryChanges) (entropy.JobID, error) {
		return byBulk(entropy.BulkRequest{Changes: c})(&admissionCase{ctx: ctx, client: l.as[role], id: id})
	}
	for id, spec := range map[entropy.JobID]entropy.JobSpec{
		"command": {Command: []string{"env"}}, "cwd": {Cwd: "/other"}, "payload": {Payload: []byte("1")}, "name": {Name: "harmless"},
	} {
		l.add("owner", entropy.Submission{ID: id, Array: &entropy.ArraySpec{Last: 1}, Spec: entropy.JobSpec{Command: []string{"echo", "{}"}}})
		l.ok(l.as["owner"].Cancel(ctx, id, entropy.Operation{}))
		again, err := retry("colleague", id, newSetup)
		l.must(err)
		l.ok(l.as["colleague"].Cancel(ctx, again, entropy.Operation{}))
		again, err = retry("colleague", again, &entropy.RetryChanges{Edit: &entropy.SpecChange{Set: spec}}) // this leaves nothing in Job.Edits
		l.must(err)
		l.ok(l.as["colleague"].Cancel(ctx, again, entropy.Operation{}))
		_, err = retry("owner", id, &entropy.RetryChanges{Setup: &entropy.Setup{Command: "true"}, Env: map[string]string{"TOKEN": "x"}})
		if (err == nil) != (id == "name") || err != nil && !strings.Contains(err.Error(), "colleague changed the "+string(id)) {
			t.Errorf("after an edit of the %s: %v", id, err)
		}
	}
}

func TestEditsCountAgainstTheQuota(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	c := l.as["owner"]
	limit(service.TenantPolicy{MaxDisk: 60_000 * entropy.Unit})(l)
	l.add("owner", entropy.Submission{ID: "a", Array: &entropy.ArraySpec{Last: 9}, Spec: entropy.JobSpec{Command: []string{"true"}}})
	for _, letter := range []string{"a", "b", "b", "c"} {
		_, err := c.Edit(ctx, "a", editTo(entropy.JobSpec{Command: []string{strings.Repeat(letter, 3000)}}))
		if (err != nil) != (letter == "c") || err != nil && !strings.Contains(err.Error(), "quota") {
			t.Errorf("edit %s: %v", letter, err)
		}
	}
	if u, err := c.DiskUsage(ctx, "blue"); err != nil || u.Records < 50_000 || u.Records > 60_000 {
		t.Errorf("records take %d bytes: %v", u.Records, err)
	}
	if page, err := l.root().Events(ctx, entropy.EventFilter{Entity: "array:a"}); err != nil || len(page.Events) != 3 {
		t.Errorf("the array has %d events, want its submission and two edits: %v", len(page.Events), err)
	}
}

func TestOmitEnvCoversEdits(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	c := l.as["owner"]
	l.add("owner", entropy.Submission{ID: "j", Spec: entropy.JobSpec{Command: []string{"true"}, Env: map[string]string{"A": "value-1"}}})
	r, err := c.Edit(ctx, "j", editTo(entropy.JobSpec{Env: map[string]string{"A": "value-2"}}))
	l.must(err)
	for _, f := range []entropy.JobFilter{{OmitEnv: true}, {OmitEnv: true, Number: r.Job.Number}, {}} {
		page, err := c.Jobs(ctx, f)
		if text, _ := json.Marshal(page); err != nil || len(page.Jobs) == 0 || strings.Contains(string(text), "value-") == f.OmitEnv {
			t.Errorf("%+v lists %s: %v", f, text, err)
		}
	}
}

// A fetch compares local files with the project of the attempt that wrote the results, which need not be the last.
func TestFetchAfterProjectEdit(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx, old, fixed := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context(), t.TempDir(), t.TempDir()
	service := m.control.Service()
	a := m.startJob("j", entropy.JobSpec{Project: m.uploadCode(old, "old")})
	_, err := service.Edit(ctx, "j", editTo(entropy.JobSpec{Project: m.uploadCode(fixed, "fixed")}))
	m.must(err)
	m.deliverChangesOf(a, jobs.OutcomeStopped, entropy.ReasonEvacuate)
	c := jobs.Completion{JobID: "j", AssignmentID: m.startAttempt("j").AssignmentID, Outcome: jobs.OutcomeSucceeded}
	_, err = m.worker.Complete(ctx, jobs.CompleteRequest{Incarnation: m.incarnation, Items: []jobs.Completion{c}})
	m.must(err)
	for _, dir := range []string{old, fixed} {
		_, notes, err := project.Fetch(ctx, service, "j", dir)
		if err != nil || strings.Contains(strings.Join(notes, " "), "without your latest edit of code") != (dir == fixed) {
			t.Errorf("the directory has the fix: %t; notes %q: %v", dir == fixed, notes, err)
		}
	}
}
