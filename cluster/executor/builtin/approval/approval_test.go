package approval

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/entropytest"
)

// world holds an Asker, an in-memory control plane, and the approval requests that a test server has received.
type world struct {
	*Asker
	t      *testing.T
	bodies map[string][]map[string]any // by path
	fail   int                         // number of initial requests to answer with 503
	memory *entropytest.Memory
}

func (w *world) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	var body map[string]any
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		w.t.Errorf("%s: %v", r.URL, err)
	}
	if w.fail > 0 {
		w.fail--
		rw.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.bodies[r.URL.Path] = append(w.bodies[r.URL.Path], body)
	_, _ = io.WriteString(rw, "ok")
}

func start(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, bodies: map[string][]map[string]any{}, memory: entropytest.NewMemory()}
	srv := httptest.NewServer(w)
	t.Cleanup(srv.Close)
	t.Setenv("APPROVAL_SLACK", srv.URL+"/slack")
	t.Setenv("APPROVAL_PAGER", srv.URL+"/pager")
	t.Setenv("APPROVAL_SECRET", "8f742231b10e8888abcd99yyyzzz85a5")
	targets := notify.Config{Private: true, Targets: map[string]notify.Target{
		"ops": {Kind: notify.SlackWebhook, URL: "env:APPROVAL_SLACK"}, "pager": {Kind: notify.Webhook, URL: "env:APPROVAL_PAGER"}}}
	var err error
	w.Asker, err = New(Config{Ask: []string{"ops", "pager"}, URL: "https://control:7600/", SigningSecret: "env:APPROVAL_SECRET",
		Users: map[string]string{"U1": "ann", "U2": "admin:t1"}}, targets, w.memory, []byte("a key of at least 16 bytes"), func(p string) string { return p }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// request asks for an action as an admin and returns its events.
func (w *world) request(id, more string) []entropy.Event {
	w.t.Helper()
	ctx := core.WithPrincipal(w.t.Context(), core.Principal{Role: core.RoleAdmin, Name: "t1"})
	if _, err := w.memory.RequestAction(ctx, entropy.ActionRequest{Envelope: json.RawMessage(
		`{"id":"` + id + `","event_type":"action.requested","entity_id":"app:<a>","attrs":{"command":"deploy","args":{"v":7}` + more + `}}`)}); err != nil {
		w.t.Fatal(err)
	}
	page, err := w.memory.Events(ctx, entropy.EventFilter{Entity: "action:" + id})
	if err != nil {
		w.t.Fatal(err)
	}
	return page.Events
}

// proves A-5: an approver is notified once, only failed notifications are retried, and actions that need no approval
// cause none. A webhook's receiver can answer with the key that it was sent.
func TestAskAndAnswer(t *testing.T) {
	w := start(t)
	events := append(w.request("a1", `,"approval":true`), w.request("a2", "")...)
	w.fail = 1
	if err := w.Deliver(t.Context(), events); err == nil {
		t.Error("a failure of one target is no error")
	}
	if err := w.Deliver(t.Context(), events); err != nil || len(w.bodies["/slack"]) != 1 || len(w.bodies["/pager"]) != 1 {
		t.Fatalf("%v: %v", err, w.bodies)
	}
	blocks, _ := json.Marshal(w.bodies["/slack"][0]["blocks"])
	if !strings.Contains(string(blocks), `*deploy for app:\u0026lt;a\u0026gt;*`) || !strings.Contains(string(blocks), `"action_id":"approve"`) {
		t.Errorf("Slack got %s", blocks)
	}
	fields := w.bodies["/pager"][0]["fields"].(map[string]any)
	at, err := url.Parse(fields["approve"].(string))
	if err != nil || at.Path != "/v1/approvals/pager/a1/approve" || fields["asked_by"] != "admin:t1" {
		t.Fatalf("the pager got %v", fields)
	}
	for _, key := range []string{"", "x", w.sign("a2", "pager"), w.sign("a1", "ops")} {
		if _, err := w.Answer(t.Context(), "pager", "a1", actions.ActionApprove, key, entropy.Operation{}); entropy.ErrorCode(err) != entropy.CodeUnauthorized {
			t.Errorf("with the key %q: %v", key, err)
		}
	}
	info, err := w.Answer(t.Context(), "pager", "a1", actions.ActionApprove, at.Query().Get("key"), entropy.Operation{})
	if err != nil || info.State != actions.ActionRequested || info.Approver != "webhook:pager" {
		t.Errorf("%+v, %v", info, err)
	}
	if err := w.Deliver(t.Context(), events); err != nil || len(w.bodies["/slack"]) != 1 {
		t.Errorf("it is asked again when it is approved: %v", err)
	}
}

// press simulates the request that Slack sends when a user presses a button.
func (w *world) press(user, verb, id string) error {
	payload, _ := json.Marshal(map[string]any{"type": "block_actions", "user": map[string]any{"id": user}, "response_url": w.answers(),
		"actions": []any{map[string]any{"action_id": verb, "value": id}}})
	body := []byte(url.Values{"payload": {string(payload)}}.Encode())
	return w.Slack(context.Background(), w.header(body, time.Now()), body)
}

func (w *world) answers() string {
	at, _ := builtin.Secret("env:APPROVAL_SLACK").Read()
	return at + "/response"
}

func (w *world) header(body []byte, at time.Time) http.Header {
	sec := strconv.FormatInt(at.Unix(), 10)
	return http.Header{"X-Slack-Request-Timestamp": {sec}, "X-Slack-Signature": {signature("8f742231b10e8888abcd99yyyzzz85a5", sec, body)}}
}

// proves A-5: only the configured approvers can answer with a Slack button, and not for an action that they requested.
func TestButtons(t *testing.T) {
	w := start(t)
	w.request("a1", `,"approval":true`)
	for _, c := range []struct{ user, verb, says string }{
		{"U3", "approve", "You are not allowed to approve"}, {"U2", "approve", "cannot approve it"}, {"U1", "approve", "deploy: approved by <@U1>."}, {"U1", "reject", "is requested"},
	} {
		if err := w.press(c.user, c.verb, "a1"); err != nil {
			t.Fatal(err)
		}
		all := w.bodies["/slack/response"]
		if said := all[len(all)-1]["text"].(string); !strings.Contains(said, c.says) {
			t.Errorf("%v: %q", c, said)
		}
	}
	info, err := w.memory.Action(t.Context(), "a1")
	if err != nil || info.Approver != "slack:ann" {
		t.Errorf("%+v, %v", info, err)
	}
	if err := w.press("U1", "cancel", "a1"); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("another button: %v", err)
	}
	body := []byte("payload={}")
	for name, h := range map[string]http.Header{"none": {}, "old": w.header(body, time.Now().Add(-time.Hour)), "another body": w.header([]byte("x"), time.Now())} {
		if err := w.Slack(t.Context(), h, body); entropy.ErrorCode(err) != entropy.CodeUnauthorized {
			t.Errorf("a signature that is %s: %v", name, err)
		}
	}
}

// proves that request signatures match the example in Slack's documentation.
func TestSignature(t *testing.T) {
	const body = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar&user_id=U2CERLKJA&user_name=roadrunner" +
		"&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c"
	if got := signature("8f742231b10e8888abcd99yyyzzz85a5", "1531420618", []byte(body)); got != "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503" {
		t.Error(got)
	}
}

// proves that settings that would notify no one, or let anyone approve, are rejected at startup.
func TestSettings(t *testing.T) {
	targets := notify.Config{Targets: map[string]notify.Target{"ops": {Kind: notify.SlackWebhook, URL: "env:X"}, "pager": {Kind: notify.Webhook, URL: "env:X"}}}
	for want, c := range map[string]Config{"ask must list": {}, `no target "x"`: {Ask: []string{"x"}}, "url must be the address": {Ask: []string{"pager"}},
		"slack_signing_secret": {Ask: []string{"ops"}, Users: map[string]string{"U": "u"}}, "slack_users": {Ask: []string{"ops"}, SigningSecret: "env:X"}} {
		if err := c.Validate(targets); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
}

// An e-mail target needs no Slack settings, and is told how to approve.
func TestAskByEmail(t *testing.T) {
	w := start(t)
	w.conf, w.targets = Config{Ask: []string{"mail"}}, map[string]notify.Target{"mail": {Kind: notify.Email, To: []string{"a@example.org"}}}
	if err := w.conf.Validate(notify.Config{Targets: w.targets}); err != nil {
		t.Error(err)
	}
	var sent string
	w.notify = func(_ context.Context, task *executor.Task) (any, error) {
		sent = string(task.Order.Args)
		return "sent", nil
	}
	err := w.Deliver(t.Context(), w.request("a1", `,"approval":true,"on_failure":{"command":"undo"}`))
	if err != nil || !strings.Contains(sent, "undo") || !strings.Contains(sent, "entropy actions approve a1") || strings.Contains(sent, "blocks") {
		t.Errorf("%s, %v", sent, err)
	}
}

func TestAskOnlyTheTenantsTargets(t *testing.T) {
	w := start(t)
	for name, tenant := range map[string]string{"ops": jobs.DefaultTenant, "pager": "other"} {
		target := w.targets[name]
		target.Tenants = []string{tenant}
		w.targets[name] = target
	}
	if err := w.Deliver(t.Context(), w.request("a1", `,"approval":true`)); err != nil || len(w.bodies["/slack"]) != 1 || len(w.bodies["/pager"]) != 0 {
		t.Errorf("%v, %v", w.bodies, err)
	}
}

// A request that cannot be sent is an alarm for as long as its action waits, except for other tenants.
func TestRefusedRequestIsAnAlarm(t *testing.T) {
	w := start(t)
	w.notify = func(_ context.Context, task *executor.Task) (any, error) {
		if strings.Contains(string(task.Order.Args), `"to":"pager"`) {
			return nil, executor.Invalidf("revoked")
		}
		return nil, nil
	}
	if err := w.Deliver(t.Context(), append(w.request("a1", `,"approval":true`), w.request("a2", `,"approval":true`)...)); err != nil {
		t.Fatal(err)
	}
	if got := w.Alarms(core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleJob, Name: "j", Tenant: "other"})); len(got) != 0 {
		t.Errorf("another tenant sees %+v", got)
	}
	for _, id := range []entropy.ActionID{"a1", "a2"} {
		got := w.Alarms(t.Context())
		if len(got) != 1 || !strings.Contains(got[0].Text, "for action "+string(id)+" to pager: ") || !strings.HasSuffix(got[0].Text, "revoked") {
			t.Fatalf("while %s waits: %+v", id, got)
		}
		if _, err := w.Answer(t.Context(), "ops", id, actions.ActionReject, w.sign(id, "ops"), entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
	}
	if got := w.Alarms(t.Context()); len(got) != 0 {
		t.Errorf("after the answers: %+v", got)
	}
}
