package fabric_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/local"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// byTest returns a context with the principal that requests actions in these tests.
func byTest(t testing.TB) context.Context {
	return core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
}

// wish requests an action on a job.
func wish(t *testing.T, c *fabric.Control, id, command, job string) {
	t.Helper()
	envelope := fmt.Sprintf(`{"id":%q,"event_type":"action.requested","attrs":{"command":%q,"args":{"job_id":%q,"force":true}}}`, id, command, job)
	if _, err := c.Service().RequestAction(byTest(t), entropy.ActionRequest{Envelope: json.RawMessage(envelope)}); err != nil {
		t.Fatal(err)
	}
}

// untilDone waits until an action has ended, and checks that an executor has carried it out.
func untilDone(t *testing.T, c *fabric.Control, id, executor string) entropy.ActionInfo {
	t.Helper()
	a, err := c.Service().WaitAction(await.Context(t, time.Minute), entropy.ActionID(id), await.Within(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if a.State != entropy.ActionSucceeded || a.Attempts[0].Executor != executor {
		t.Fatalf("action %s is %s, %s; %+v", id, a.State, a.Message, a.Attempts)
	}
	return a
}

// untilWaits waits until an action is queued for an executor, and its explanation of whom it waits for equals the given
// text.
func untilWaits(t *testing.T, c *fabric.Control, id, whom string) {
	t.Helper()
	await.Until(t, "the action "+id+" waits "+whom, func() bool {
		a, err := c.Service().Action(t.Context(), entropy.ActionID(id))
		if err != nil || a.State.Terminal() {
			t.Fatalf("%s %s %v", a.State, a.Message, err)
		}
		return a.Live() != nil && a.Waits() == whom
	})
}

// runExecutor runs an executor of restart_job until the function that it returns is called.
func runExecutor(t *testing.T, url, name, password string) (stop func()) {
	t.Helper()
	x := executor.New(executor.Config{Name: name, URL: url, User: name, Password: password, Logger: testLogger()})
	x.Handle("restart_job", func(context.Context, *executor.Task) (any, error) { return map[string]string{"by": name}, nil })
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- x.Run(ctx) }()
	stop = func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("executor: %v", err)
		}
	}
	return stop
}

// proves A-3: an external executor takes over ("claims") a built-in command if its token lists that command. Actions
// with that command then go to it, even while it is offline and after the control plane restarts, until the policy says
// otherwise or the token is revoked. Without a claim, the control plane runs the command itself, but only for jobs that
// it knows.
func TestClaims(t *testing.T) {
	t.Parallel()
	cfg := fabric.ControlConfig{DataDir: t.TempDir()}
	c, stop := runBusControl(t, cfg)
	if r, err := c.Service().Submit(byTest(t), []entropy.Submission{{ID: "known", Spec: entropy.JobSpec{Command: []string{"true"}}}}); err != nil || r[0].Error != nil {
		t.Fatal(err, r)
	}
	wish(t, c, "unclaimed", "restart_job", "known")
	untilDone(t, c, "unclaimed", "fabric")
	wish(t, c, "stranger", "restart_job", "abc123")
	untilWaits(t, c, "stranger", "for a subscriber of restart_job: there is no job abc123 here")

	made := token(t, c, auth.TokenSpec{Role: core.RoleExecutor, Name: "ops-1", Commands: []string{"restart_job"}})
	leave := runExecutor(t, c.BusURL(), "ops-1", made.Token)
	untilDone(t, c, "stranger", "ops-1")
	wish(t, c, "claimed", "restart_job", "known")
	untilDone(t, c, "claimed", "ops-1")

	leave()
	stop()
	c, _ = runBusControl(t, cfg)
	wish(t, c, "absent", "restart_job", "known")
	wish(t, c, "unknown", "restart_job", "abc123")
	for _, id := range []string{"absent", "unknown"} {
		untilWaits(t, c, id, "for ops-1, whose token names restart_job")
	}
	policy, err := c.Service().Policy(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	policy.Commands = map[string]actions.CommandPolicy{"restart_job": {Executor: actions.ByFabric}}
	if policy, err = c.Service().SetPolicy(byTest(t), policy, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	untilDone(t, c, "absent", "fabric") // this action was waiting for the subscriber
	untilWaits(t, c, "unknown", "for a subscriber of restart_job: there is no job abc123 here")

	policy.Commands = nil
	if _, err = c.Service().SetPolicy(byTest(t), policy, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	wish(t, c, "revoked", "restart_job", "known")
	untilWaits(t, c, "revoked", "for ops-1, whose token names restart_job")
	client, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: secret(t, c, fabric.AdminTokenFile)})
	if err != nil {
		t.Fatal(err)
	}
	defer client.CloseIdle()
	if _, err := client.RevokeToken(t.Context(), made.ID); err != nil {
		t.Fatal(err)
	}
	untilDone(t, c, "revoked", "fabric")
}

// proves A-6: a configured handler overrides the built-in command of the same name, and Builtin selects which of the
// others are served.
func TestBuiltinCommands(t *testing.T) {
	t.Parallel()
	cfg := fabric.ControlConfig{DataDir: t.TempDir(), Builtin: []string{"cancel_job", "restart_job"}, Executors: all.Config{Local: &local.Config{Commands: map[string]local.Command{
		"restart_job": {Argv: []string{"/bin/echo", "restarted", "{job_id}"}, Args: map[string]string{"job_id": "[a-z0-9]+", "force": "true"}}}}}}
	c, _ := runBusControl(t, cfg)
	wish(t, c, "replaced", "restart_job", "abc123")
	if a := untilDone(t, c, "replaced", "fabric"); !strings.Contains(string(a.Result), "restarted abc123") {
		t.Errorf("the result is %s", a.Result)
	}
	wish(t, c, "left-out", "retry_step", "abc123")
	untilWaits(t, c, "left-out", "") // retry_step is not in Builtin, so the action waits for any external executor
	if _, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Builtin: []string{"restart"}}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("an unknown command: %v", err)
	}
}

// proves A-6: two forced restarts of one job leave one running copy, whether they are sequential, concurrent, or the
// second targets the first copy.
func TestTwoRestartsLeaveOneCopy(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	runWorker(t, c)
	if r, err := c.Service().Submit(byTest(t), []entropy.Submission{{ID: "abc123", Spec: entropy.JobSpec{Command: []string{"sleep", "600"}}}}); err != nil || r[0].Error != nil {
		t.Fatal(err, r)
	}
	jobs := func(states ...entropy.State) int {
		page, err := c.Service().Jobs(t.Context(), entropy.JobFilter{States: states})
		if err != nil {
			t.Fatal(err)
		}
		return len(page.Jobs)
	}
	for _, together := range [][]string{{"first"}, {"second"}, {"third", "fourth"}} {
		await.Until(t, "a copy runs", func() bool { return jobs(entropy.Running) > 0 })
		for _, id := range together {
			wish(t, c, id, "restart_job", "abc123")
		}
		for _, id := range together {
			untilDone(t, c, id, "fabric")
		}
		if n := jobs(entropy.Pending, entropy.Assigned, entropy.Running); n != 1 {
			t.Errorf("after the restarts %v there are %d copies", together, n)
		}
	}
	if n := jobs(entropy.Canceled); n < 3 {
		t.Errorf("%d copies were ended", n)
	}
}
