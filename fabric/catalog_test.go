package fabric_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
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
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func ask(t *testing.T, c *fabric.Control, id, attrs string) error {
	t.Helper()
	_, err := c.Service().RequestAction(byTest(t), entropy.ActionRequest{Envelope: fmt.Appendf(nil, `{"id":%q,"event_type":"action.requested","attrs":%s}`, id, attrs)})
	return err
}

// proves: a for_each action runs once for each entity, survives a restart of the control plane, and collects
// all replies. The output of each child action can be read.
func TestOneActionForMany(t *testing.T) {
	testenv.Integration(t) // this test is slow
	t.Parallel()
	gate := t.TempDir()
	conf := fabric.ControlConfig{DataDir: t.TempDir(), Executors: all.Config{Local: &local.Config{Commands: map[string]local.Command{
		"greet": {Argv: []string{"/bin/sh", "-c", "echo hello $0; until [ -e " + gate + "/open ]; do sleep 0.05; done; [ $0 != eve ]", "{name}"}, Args: map[string]string{"name": "[a-z]+"}},
	}}}}
	c, stop := runBusControl(t, conf)
	greet := func(name string) string {
		return fmt.Sprintf(`{"command":"greet","args":{"name":%q},"retry":{"max":3,"initial":"1ms"}}`, name)
	}
	await.Until(t, "the commands are described", func() bool {
		return entropy.ErrorCode(ask(t, c, entropy.NewID(), greet("42"))) == entropy.CodeInvalid
	})
	if err := ask(t, c, "wrong", `{"command":"for_each","args":{"entities":["a:1"],"action":`+greet("42")+`}}`); err == nil || !strings.Contains(err.Error(), "name") {
		t.Errorf("the arguments of each are not looked at: %v", err)
	}
	for id, name := range map[string]string{"good": "ada", "bad": "eve"} {
		each := strings.ReplaceAll(`["ID:1","ID:2","ID:3"]`, "ID", id) // actions of one entity would wait for each other
		if err := ask(t, c, id, `{"command":"for_each","timeout_sec":3600,"args":{"entities":`+each+`,"at_once":2,"action":`+greet(name)+`}}`); err != nil {
			t.Fatal(err)
		}
	}
	await.Until(t, "one says hello", func() bool {
		a, err := c.Service().Action(t.Context(), actions.EachID("good", "good:1"))
		return err == nil && a.Progress != nil && a.Progress.Output == "hello ada\n"
	})
	restarted := make(chan bool)
	go func() { stop(); close(restarted) }() // stop waits for the running greet commands, which end once the file below exists
	if err := os.WriteFile(gate+"/open", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	<-restarted
	c, _ = runBusControl(t, conf)
	result := func(id entropy.ActionID) (a entropy.ActionInfo, r actions.ForEachResult) {
		a, err := c.Service().WaitAction(await.Context(t, time.Minute), id, await.Within(time.Minute))
		if err != nil || json.Unmarshal(a.Result, &r) != nil || len(r.Replies) != 3 {
			t.Fatalf("%s: %v, %+v", id, err, a)
		}
		return a, r
	}
	if a, r := result("good"); a.State != entropy.ActionSucceeded || r.Succeeded != 3 || len(a.Attempts) != 1 || !strings.Contains(string(r.Replies[2].Result), "hello ada") {
		t.Errorf("%s: %+v", a.State, r)
	}
	if a, r := result("bad"); a.State != actions.ActionFailed || r.Failed != 3 || a.Attempts[0].Kind != "partial" {
		t.Errorf("%s: %+v", a.State, r)
	}
}

// A for_each action waits for its child actions, which run in the same executor. However many for_each actions are
// waiting, the executor must have slots left for their children.
func TestGatheringLeavesRoom(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Executors: all.Config{Local: &local.Config{Commands: map[string]local.Command{"nothing": {Argv: []string{"/bin/true"}}}}}})
	const n = 20 // more than the executor has slots
	for i := range n {
		if err := ask(t, c, fmt.Sprint("many-", i), fmt.Sprintf(`{"command":"for_each","args":{"entities":["a:%d","b:%d"],"action":{"command":"nothing"}}}`, i, i)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range n {
		untilDone(t, c, fmt.Sprint("many-", i), "fabric")
	}
}

// proves: an executor announces descriptions of its commands, and invalid requests are refused even while it
// is offline. A command without a description accepts any arguments.
func TestCommandsAreDescribed(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ops := token(t, c, auth.TokenSpec{Role: core.RoleExecutor, Name: "ops-1", Commands: []string{"restart_printer", "restart_job"}})
	client, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: secret(t, c, fabric.AdminTokenFile)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.CloseIdle)
	e := executor.New(executor.Config{Name: "ops-1", URL: c.BusURL(), User: "ops-1", Password: ops.Token})
	e.Handle("restart_printer", func(context.Context, *executor.Task) (any, error) { return nil, nil }, executor.Describe("turns a printer off and on"),
		executor.Arguments[struct {
			Printer string `json:"printer" jsonschema:"its name"`
			Copies  int    `json:"copies,omitempty"`
		}]())
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- e.Run(ctx) }()
	commands := func() []actions.CommandInfo {
		all, err := client.Commands(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	await.Until(t, "the commands are described", func() bool {
		n := 0
		for _, x := range commands() {
			if x.Description != "" && (x.Name == "restart_printer" || x.Name == "submit_job") {
				n++
			}
		}
		return n == 2
	})
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	for attrs, want := range map[string]string{
		`{"command":"restart_printer","args":{"printer":"lj1","copies":2}}`: "",
		`{"command":"restart_printer","args":{"printr":"lj1"}}`:             "printr",
		`{"command":"restart_printer","args":{"printer":7}}`:                "printer",
		`{"command":"restart_printer"}`:                                     "missing",
		`{"command":"restart_job","args":{"host":"h1"}}`:                    "", // goes to ops-1, which has no schema for it
		`{"command":"cancel_job","args":{"job":"j1"}}`:                      "", // not checked, because it names no job of this control plane
		`{"command":"submit_job","args":{"spek":{}}}`:                       "spek",
		`{"command":"any","on_failure":{"command":"restart_printer"}}`:      "missing",
	} {
		err := ask(t, c, entropy.NewID(), attrs)
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", attrs, err)
		}
	}
	i := slices.IndexFunc(commands(), func(x actions.CommandInfo) bool { return x.Name == "restart_job" })
	if all := commands(); !slices.Equal(all[i].Executors, []string{"ops-1"}) || all[i].Description != "" {
		t.Errorf("what a subscriber has claimed is described as %+v", all[i])
	}
}

// A schedule can request an action, which is then listed as belonging to that schedule.
func TestScheduledActionIsAskedFor(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	spec := entropy.ScheduleSpec{Name: "yearly", Cron: "@yearly", Action: json.RawMessage(`{"attrs":{"command":"submit_job","args":{"spec":{"command":["true"]}}}}`)}
	if _, err := c.Service().CreateSchedule(byTest(t), spec, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	fired, err := c.Service().FireSchedule(byTest(t), "yearly", entropy.Operation{ID: "now"})
	if err != nil {
		t.Fatal(err)
	}
	untilDone(t, c, string(fired.ID), "fabric")
	if again, err := c.Service().FireSchedule(byTest(t), "yearly", entropy.Operation{ID: "now"}); err != nil || again.ID != fired.ID || again.Created {
		t.Errorf("fired again: %+v, %v", again, err)
	}
	info, err := c.Service().Schedule(t.Context(), "yearly", 1)
	if err != nil || info.LastJob != fired.ID || len(info.Recent) != 1 || !info.Recent[0].State.Terminal() {
		t.Errorf("%+v, %v", info, err)
	}
}
