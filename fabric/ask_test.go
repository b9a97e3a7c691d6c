package fabric_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// ready sends a PING and reads the given number of PONGs, which shows that the server has processed everything sent so
// far. Pass 2 if the reply to the PING from dialPlain has not been read yet.
func (p *plain) ready(pongs int) {
	p.t.Helper()
	p.send("PING\r\n")
	for ; pongs > 0; pongs-- {
		for p.line() != "PONG" {
		}
	}
}

// asks sends a request for an action, and returns the answer.
func (p *plain) asks(body string) (a struct {
	ActionID  entropy.ActionID `json:"action_id"`
	State     string           `json:"state"`
	Duplicate bool             `json:"duplicate"`
	Result    string           `json:"result"`
	Error     *entropy.Error   `json:"error"`
}) {
	p.t.Helper()
	p.send("PUB actions.ask _INBOX.answer %d\r\n%s\r\n", len(body), body)
	subject, answer, refused := p.next()
	if err := json.Unmarshal([]byte(answer), &a); err != nil || subject != "_INBOX.answer" {
		p.t.Fatalf("the answer on %s is %q, %s: %v", subject, answer, refused, err)
	}
	return a
}

// proves: with one credential, a producer can request an action and receive its ID (or the reason for
// refusal), progress and result. It receives nothing about other producers' actions. The requester is recorded.
func TestAskAndHear(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ops := token(t, c, auth.TokenSpec{Role: core.RoleExecutor, Name: "ops", Commands: []string{"copy"}})
	ann := token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "ann"})
	bob := token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "bob"})
	worker := dialPlain(t, c, "ops", ops.Token)
	var attempt struct {
		ActionID  string `json:"action_id"`
		AttemptID string `json:"attempt_id"`
	}
	report := func(typ, more string) {
		subject := map[bool]string{true: "actions.result.ops", false: "actions.progress.ops"}[typ == "action.succeeded"]
		worker.publish(subject, fmt.Sprintf(`{"id":"r-%s","event_type":%q,"attrs":{"action_id":%q,"attempt_id":%q,"executor":"ops"%s}}`, typ, typ, attempt.ActionID, attempt.AttemptID, more))
	}

	other := dialPlain(t, c, "bob", bob.Token)
	other.subscribe("actions.progress")
	other.subscribe("actions.result")
	other.subscribe("_INBOX.answer")
	other.ready(2)
	p := dialPlain(t, c, "ann", ann.Token)
	p.subscribe("_INBOX.answer")
	if a := p.asks(`{"event_type":"action.requested","attrs":{"command":"copy it"}}`); a.Error == nil || a.Error.Code != entropy.CodeInvalid || a.ActionID != "" {
		t.Errorf("a request that is none is answered %+v", a)
	}
	p.subscribe("actions.progress")
	p.subscribe("actions.result")
	p.ready(1)
	const wish = `{"event_type":"action.requested","entity_id":"file:1","idempotency_key":"copy-1","attrs":{"command":"copy"}}`
	p.send("PUB actions.requested %d\r\n%s\r\n", len(wish), wish)
	var told []string
	var id string
	for len(told) == 0 || told[len(told)-1] != "action.succeeded" {
		subject, body, refused := p.next()
		var e entropy.Event
		if err := json.Unmarshal([]byte(body), &e); err != nil {
			t.Fatalf("%s %s: %v", body, refused, err)
		}
		_, id = entropy.SplitEntity(e.EntityID)
		if want := map[bool]string{true: "actions.result", false: "actions.progress"}[e.Type == "action.succeeded"]; subject != want {
			t.Errorf("%s is on %s", e.Type, subject)
		}
		switch e.Type {
		case actions.ActionIssuedType:
			if err := json.Unmarshal(e.Attrs, &attempt); err != nil {
				t.Fatal(err)
			}
			report("action.accepted", "")
			report("action.started", "")
			report("action.progress", `,"percent":40,"message":"four of ten"`)
		case actions.ActionProgressType:
			if !strings.Contains(string(e.Attrs), `"percent":40,"message":"four of ten"`) {
				t.Errorf("the progress is %s", e.Attrs)
			}
			report("action.succeeded", `,"result":"done"`)
		}
		told = append(told, e.Type)
	}
	if want := []string{"action.requested", "action.issued", "action.accepted", "action.started", "action.progress", "action.succeeded"}; !slices.Equal(told, want) {
		t.Errorf("ann hears %v, want %v", told, want)
	}
	if a := p.asks(wish); a.Error != nil || a.ActionID != entropy.ActionID(id) || !a.Duplicate || a.State != "succeeded" || a.Result != "done" {
		t.Errorf("the same again is answered %+v", a)
	}
	if a, err := c.Service().Action(t.Context(), entropy.ActionID(id)); err != nil || a.Principal != "producer:"+ann.ID {
		t.Errorf("asked for by %s, %v", a.Principal, err)
	}
	if a := other.asks(wish); a.ActionID != entropy.ActionID(id) || a.Result != "" { // a leaked message would have arrived before this answer
		t.Errorf("bob is answered %+v", a)
	}
}

// proves A-1: a request that arrives between OpenControl and Run is answered.
func TestAskBeforeRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, stop := runBusControl(t, fabric.ControlConfig{DataDir: dir})
	ann := token(t, first, auth.TokenSpec{Role: core.RoleProducer, Name: "ann"})
	stop()
	c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", NoDiscovery: true, Gossip: fabric.GossipConfig{Off: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	p := dialPlain(t, c, "ann", ann.Token)
	p.subscribe("_INBOX.answer")
	const wish = `{"event_type":"action.requested","idempotency_key":"copy-1","attrs":{"command":"copy"}}`
	p.send("PUB actions.ask _INBOX.answer %d\r\n%s\r\n", len(wish), wish)
	p.ready(2) // if the control plane had not subscribed yet, the server would have sent "no responders" by now
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := c.Run(t.Context()); err != nil {
			t.Errorf("run: %v", err)
		}
	})
	if _, answer, refused := p.next(); !strings.Contains(answer, `"action_id":"act-`) {
		t.Errorf("the answer is %q %s", answer, refused)
	}
}

// proves: the script in docs/actions/nats.md works with the official NATS CLI. A producer gets its action's
// ID, and a viewer that connects later can read the past events.
func TestShellAsksAndHears(t *testing.T) {
	testenv.Release(t, "services")
	needNATS(t)
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	dir := t.TempDir()
	for _, spec := range []auth.TokenSpec{{Role: core.RoleProducer, Name: "karma", Commands: []string{"restart_job"}}, {Role: core.RoleViewer, Name: "screen"}} {
		if err := os.WriteFile(filepath.Join(dir, spec.Name+".token"), []byte(token(t, c, spec).Token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	doc, err := os.ReadFile("../docs/actions/nats.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(doc), "```sh\n")
	script, _, _ := strings.Cut(rest, "```")
	said := shell(t, dir, strings.ReplaceAll(script, "nats://127.0.0.1:4222", c.BusURL()))
	for _, want := range []string{`{"action_id":"act-`, `"event_type":"action.requested"`, `"event_type":"action.issued"`, "Item: ACTIONS_PROGRESS#1"} {
		if !strings.Contains(said, want) {
			t.Errorf("%s is not in what it prints:\n%s", want, said)
		}
	}
}
