package fabric_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// hookPath is the secret part of the webhook's URL.
const hookPath = "/services/T0/very-secret-path"

// noticeLab is a control plane with two notification targets that share one webhook: "ops" for all tenants, and "lab" for one.
type noticeLab struct {
	*testing.T
	cfg   fabric.ControlConfig
	c     *fabric.Control
	stop  func()
	down  atomic.Bool
	texts chan string
}

func newNoticeLab(t *testing.T, noBus bool) *noticeLab {
	l := &noticeLab{T: t, texts: make(chan string, 100)}
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Text string }
		if all, _ := io.ReadAll(r.Body); l.down.Load() || json.Unmarshal(all, &body) != nil {
			http.Error(w, "cannot serve "+r.URL.Path, http.StatusServiceUnavailable)
			return
		}
		l.texts <- body.Text
	}))
	t.Cleanup(hook.Close)
	file := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(file, []byte(hook.URL+hookPath), 0o600); err != nil {
		t.Fatal(err)
	}
	url := builtin.Secret("file:" + file)
	l.cfg = fabric.ControlConfig{DataDir: t.TempDir(), Listen: testenv.FreeAddress(t), Bus: fabric.BusConfig{Off: noBus}, NoDiscovery: true}
	l.cfg.Executors.Notify = &notify.Config{Private: true, Targets: map[string]notify.Target{
		"ops": {Kind: notify.Webhook, URL: url, Alarms: true}, "lab": {Kind: notify.Webhook, URL: url, Tenants: []string{"lab"}, Alarms: true}}}
	l.c, l.stop = runBusControl(t, l.cfg)
	return l
}

func (l *noticeLab) submit(sub entropy.Submission) error {
	r, err := l.c.Service().Submit(l.Context(), []entropy.Submission{sub})
	if err == nil && r[0].Error != nil {
		return r[0].Error
	}
	return err
}

func (l *noticeLab) must(_ any, err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *noticeLab) expect(parts ...string) string {
	l.Helper()
	text := await.Value(l, "a message", l.texts)
	for _, part := range parts {
		if !strings.Contains(text, part) {
			l.Errorf("%q is not in the message:\n%s", part, text)
		}
	}
	return text
}

func (l *noticeLab) actions() []*actions.Action {
	page, err := l.c.Service().Actions(l.Context(), entropy.ActionFilter{})
	l.must(nil, err)
	return page.Actions
}

func (l *noticeLab) journalLacks(texts ...string) {
	all, err := json.Marshal(journaled(l.T, l.c))
	l.must(nil, err)
	for _, text := range texts {
		if strings.Contains(string(all), text) {
			l.Errorf("the journal contains %q", text)
		}
	}
}

func TestJobsArraysAndSchedulesAreReportedOnce(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, false)
	runWorker(t, l.c)
	spec := func(script, on string) entropy.JobSpec {
		return entropy.JobSpec{Name: "größe", Command: []string{"sh", "-c", script}, Notify: "ops", NotifyOn: on, Retry: entropy.RetryPolicy{MaxAttempts: 1}}
	}
	l.must(nil, l.submit(entropy.Submission{ID: "quiet", Spec: spec("true", "fail")}))
	l.must(l.c.Service().Wait(t.Context(), []entropy.JobID{"quiet"}, await.Within(await.Limit)))

	l.must(dialTo(t, l.c.URL(), entropy.ClientConfig{Token: secret(t, l.c, fabric.AdminTokenFile)}).SetSecret(t.Context(), "db", auth.SecretValue{Value: []byte("hunter2-first\nhunter2-second")}))
	failing := spec(`seq 20; echo "pass $DB"; echo "no $((6*7))nd file" >&2; exit 3`, "")
	failing.Secrets = map[string]string{"DB": "db"}
	l.must(nil, l.submit(entropy.Submission{Spec: failing}))
	if text := l.expect("(größe) failed after", "Cause: exited with code 3", "20\npass [secret]", "no 42nd file"); strings.Contains(text, "hunter2") || strings.Contains(text, "\n12\n") {
		t.Errorf("the message has a secret, or too many lines:\n%s", text)
	}

	l.must(nil, l.submit(entropy.Submission{Spec: spec(`echo member {}; [ {} != 4 ]`, "fail"), Array: &entropy.ArraySpec{Last: 9}}))
	l.expect("9 of 10 members succeeded, 1 failed", "member 4")

	nightly := spec("true", "")
	l.must(l.c.Service().CreateSchedule(t.Context(), entropy.ScheduleSpec{Name: "nightly", Cron: "@yearly", Job: nightly}, entropy.Operation{}))
	l.must(l.c.Service().FireSchedule(t.Context(), "nightly", entropy.Operation{}))
	l.expect("succeeded after", "Schedule: nightly")
	if n := len(l.actions()); n != 3 {
		t.Errorf("%d actions, want 3", n)
	}
	l.journalLacks("42nd", "hunter2", hookPath)
}

func TestATargetMustExistForTheTenant(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, true)
	for _, c := range []struct {
		tenant, target, refusal string
	}{{"", "lab", ": ops"}, {"lab", "https://hooks.example/secret", ": lab, ops"}, {"lab", "lab", ""}} {
		err := l.submit(entropy.Submission{Spec: entropy.JobSpec{Command: []string{"true"}, Tenant: c.tenant, Notify: c.target}})
		if (err == nil) != (c.refusal == "") || err != nil && (!strings.HasSuffix(err.Error(), c.refusal) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if l.submit(entropy.Submission{Spec: entropy.JobSpec{Command: []string{"true"}, Env: map[string]string{schedules.EnvSchedule: "x"}, Notify: "nosuch"}}) == nil {
		t.Error("the variable of a schedule skips the check")
	}

	l.must(l.c.Service().CreateSchedule(t.Context(), entropy.ScheduleSpec{Name: "nightly", Cron: "@yearly", Job: entropy.JobSpec{Command: []string{"true"}, Notify: "ops"}}, entropy.Operation{}))
	l.stop()
	l.cfg.Executors.Notify = nil
	l.c, l.stop = runBusControl(t, l.cfg)
	l.must(l.c.Service().FireSchedule(t.Context(), "nightly", entropy.Operation{})) // it still fires, although the notification target is gone
}

func TestANotificationSurvivesAnOutageAndARestart(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, true)
	cancel := func(id entropy.JobID) {
		l.must(nil, l.submit(entropy.Submission{ID: id, Spec: entropy.JobSpec{Command: []string{"true"}, Notify: "ops"}}))
		l.must(l.c.Service().Cancel(t.Context(), id, entropy.Operation{}))
	}
	l.down.Store(true)
	cancel("first")
	await.Until(t, "a failed attempt", func() bool {
		all := l.actions()
		return len(all) == 1 && len(all[0].Attempts) > 0 && (all[0].State == actions.ActionRetrying || all[0].Attempts[0].Number > 1 || len(all[0].Attempts) > 1)
	})
	cancel("second") // the control plane usually stops before it requests this notification
	l.stop()
	l.down.Store(false)
	l.c, l.stop = runBusControl(t, l.cfg)
	if both := l.expect("was canceled") + l.expect("was canceled"); !strings.Contains(both, "job first") || !strings.Contains(both, "job second") {
		t.Errorf("the messages:\n%s", both)
	}
	if n := len(l.actions()); n != 2 {
		t.Errorf("%d actions, want 2", n)
	}
	l.journalLacks(hookPath)
}

func TestAlarmsReachOnlyTheTargetsOfTheirTenant(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, true)
	runWorker(t, l.c)
	system := l.c.Service().(interface {
		Restrict(ctx context.Context, id entropy.WorkerID, r entropy.Restriction, isNew bool) error
	})
	await.Until(t, "the worker", func() bool { workers, _ := l.c.Service().Workers(t.Context()); return len(workers) == 1 })
	for _, tenant := range []string{"other", "lab"} {
		l.must(nil, system.Restrict(t.Context(), "w", entropy.Restriction{Kind: jobs.RestrictSlow, Tenant: tenant, Reason: "evidence", Since: time.Now(), Probation: 3}, true))
		l.expect("Remedy: worker w is slow for tenant " + tenant + ": evidence")
	}
	l.expect("for tenant lab")
	if n := len(l.actions()); n != 3 {
		t.Errorf("%d messages, want two for ops and one for lab", n)
	}
	if got := scrape(t, l.c, `entropy_healing_restrictions{kind="slow"}`); !strings.HasSuffix(got, " 2") {
		t.Errorf("the metric is %q", got)
	}
	for _, name := range []string{`entropy_fabric_occurrences_total{kind="job.started"}`, `entropy_healing_remedies_total{command="restart_stuck_job"}`} {
		if got := scrape(t, l.c, name); got != name+" 0" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestTheAlarmOfAFailingWorkerQuotesTheError(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, true)
	runNamedWorker(t, l.c, "good")
	runNamedWorker(t, l.c, "bad")
	await.Until(t, "the workers", func() bool { workers, _ := l.c.Service().Workers(t.Context()); return len(workers) == 2 })
	script := `case $PWD in */bad/*) echo "no $((6*7))nd library" >&2; exit 127;; esac; sleep 0.1`
	l.must(nil, l.submit(entropy.Submission{Spec: entropy.JobSpec{Command: []string{"sh", "-c", script}}, Array: &entropy.ArraySpec{Last: 29}}))
	l.expect("worker bad is failing", "exited with code 127", "no 42nd library")
	l.journalLacks("42nd")

	// A stop saves the incident, without the job's output or the target's address.
	l.stop()
	saved, err := os.ReadFile(filepath.Join(l.cfg.DataDir, "incidents.json"))
	if text := string(saved); !strings.Contains(text, "worker bad was failing") || strings.Contains(text, "42nd") || strings.Contains(text, hookPath) {
		t.Errorf("saved %s: %v", saved, err)
	}
}

func TestAFrozenTargetDelaysNoOther(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, noBus := range []bool{false, true} {
		var calls atomic.Int32
		thaw := make(chan struct{})
		frozen := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1); <-thaw }))
		t.Cleanup(func() { close(thaw); frozen.Close() })
		l, file := newNoticeLab(t, noBus), filepath.Join(t.TempDir(), "url")
		l.stop()
		l.must(nil, os.WriteFile(file, []byte(frozen.URL), 0o600))
		l.cfg.Executors.Notify = &notify.Config{Private: true, Timeout: entropy.Duration(time.Hour), Targets: map[string]notify.Target{
			"lab": l.cfg.Executors.Notify.Targets["lab"], "frozen": {Kind: notify.Webhook, URL: builtin.Secret("file:" + file)}}}
		l.c, l.stop = runBusControl(t, l.cfg)
		cancel := func(target string) {
			id := entropy.JobID(entropy.NewID())
			l.must(nil, l.submit(entropy.Submission{ID: id, Spec: entropy.JobSpec{Command: []string{"true"}, Tenant: "lab", Notify: target}}))
			l.must(l.c.Service().Cancel(t.Context(), id, entropy.Operation{}))
		}
		for range 20 {
			cancel("frozen")
		}
		await.Until(t, "the backlog", func() bool { return calls.Load() >= 8 })
		cancel("lab")
		l.expect("was canceled")
		l.stop()
	}
}
