package api_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/entropytest"
)

func (r *recorder) RequestAction(_ context.Context, q entropy.ActionRequest) (out entropy.ActionResult, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Action(_ context.Context, id entropy.ActionID) (out entropy.ActionInfo, err error) {
	r.call(&out, id)
	return out, nil
}

func (r *recorder) Actions(_ context.Context, f entropy.ActionFilter) (out entropy.ActionPage, err error) {
	r.call(&out, f)
	return out, nil
}

func (r *recorder) WaitAction(_ context.Context, id entropy.ActionID, limit time.Duration) (out entropy.ActionInfo, err error) {
	r.call(&out, id, limit > 50*time.Second)
	return out, nil
}

func (r *recorder) ExplainAction(_ context.Context, id entropy.ActionID) (out entropy.ActionExplanation, err error) {
	r.call(&out, id)
	return out, nil
}

func (r *recorder) SetAction(_ context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (out entropy.ActionInfo, err error) {
	r.call(&out, id, verb, op)
	return out, nil
}

func (r *recorder) DeadLetters(_ context.Context, f entropy.DeadLetterFilter) (out entropy.DeadLetterPage, err error) {
	r.call(&out, f)
	return out, nil
}

func (r *recorder) DeadLetter(_ context.Context, id string) (*entropy.DeadLetter, error) {
	out := new(entropy.DeadLetter)
	r.call(out, id)
	return out, nil
}

func (r *recorder) ReplayDeadLetter(_ context.Context, id string, op entropy.Operation) (out entropy.ActionResult, err error) {
	r.call(&out, id, op)
	return out, nil
}

func (r *recorder) DropDeadLetter(_ context.Context, id string, op entropy.Operation) (*entropy.DeadLetter, error) {
	out := new(entropy.DeadLetter)
	r.call(out, id, op)
	return out, nil
}

// proves I-3, A-5: every field of every action method survives the round trip over HTTP.
func TestActionServiceCarriesEveryField(t *testing.T) {
	c := newTrip(t)
	check, answer, ctx := c.check, c.answer, t.Context()
	s := c.w.adminClient()
	op := entropy.Operation{ID: "op-1", Reason: "because"}

	envelope := entropy.ActionRequest{Envelope: json.RawMessage(`{"id":"a","x":{"y":[1]}}`)}
	result, err := s.RequestAction(ctx, envelope)
	check("RequestAction", err, result, answer(new(entropy.ActionResult)), envelope)
	info, err := s.Action(ctx, "a")
	check("Action", err, info, answer(new(entropy.ActionInfo)), entropy.ActionID("a"))
	info, err = s.WaitAction(ctx, "a", time.Minute)
	check("WaitAction", err, info, answer(new(entropy.ActionInfo)), entropy.ActionID("a"), true)
	f := filled[entropy.ActionFilter]()
	f.Limit = 7
	page, err := s.Actions(ctx, f)
	check("Actions", err, page, answer(new(entropy.ActionPage)), f)
	x, err := s.ExplainAction(ctx, "a")
	check("ExplainAction", err, x, answer(new(entropy.ActionExplanation)), entropy.ActionID("a"))
	for _, verb := range []entropy.ActionVerb{actions.ActionApprove, actions.ActionReject, actions.ActionCancel} {
		info, err = s.SetAction(ctx, "a", verb, op)
		check("SetAction", err, info, answer(new(entropy.ActionInfo)), entropy.ActionID("a"), verb, op)
	}
	g := entropy.DeadLetterFilter{All: true, Command: "c", Limit: 3, Cursor: "x"}
	letters, err := s.DeadLetters(ctx, g)
	check("DeadLetters", err, letters, answer(new(entropy.DeadLetterPage)), g)
	d, err := s.DeadLetter(ctx, "d")
	check("DeadLetter", err, *d, answer(new(entropy.DeadLetter)), "d")
	result, err = s.ReplayDeadLetter(ctx, "d", op)
	check("ReplayDeadLetter", err, result, answer(new(entropy.ActionResult)), "d", op)
	d, err = s.DropDeadLetter(ctx, "d", op)
	check("DropDeadLetter", err, *d, answer(new(entropy.DeadLetter)), "d", op)
}

// proves A-5: one call can request an action and wait for it, and an action's event stream ends when the action does.
func TestActionWaitAndStream(t *testing.T) {
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, nil)
	envelope := `{"id":"a","event_type":"action.requested","attrs":{"command":"c","ttl_sec":1}}`
	_, got := w.want(request{method: "POST", path: "/v1/actions?wait=30s", token: w.admin, body: envelope}, 200)
	if !strings.Contains(got, `"reason":"expired"`) || !strings.Contains(got, `"duplicate":false`) {
		t.Errorf("after the wait: %s", got)
	}
	_, got = w.want(request{method: "GET", path: "/v1/actions/a", token: w.admin, header: map[string]string{"Accept": "text/event-stream"}}, 200)
	if !strings.Contains(got, "action.requested") || !strings.Contains(got, "action.failed") {
		t.Errorf("the stream: %s", got)
	}
	w.want(request{method: "GET", path: "/v1/actions/nobody", token: w.admin, header: map[string]string{"Accept": "text/event-stream"}}, 404)
	w.want(request{method: "POST", path: "/v1/actions/a/explode", token: w.admin}, 404)
	w.want(request{method: "POST", path: "/v1/actions", token: w.admin, body: `{"a":1,"a":2}`}, 400)
	w.want(request{method: "GET", path: "/v1/actions?state=cancel" + "led,failed", token: w.admin}, 200)
	w.want(request{method: "GET", path: "/v1/actions?state=odd", token: w.admin}, 400)
}

// proves S-1, A-1: a producer can request actions over HTTP and follow its own. It cannot see or change other actions,
// or approve any.
func TestProducer(t *testing.T) {
	w, _ := memoryWorld(t)
	secret, tok := newToken(t, core.RoleProducer)
	w.auth.Add(tok)
	ask := func(id, token string) {
		t.Helper()
		w.want(request{method: "POST", path: "/v1/actions", token: token, body: `{"id":"` + id + `","event_type":"action.requested","attrs":{"command":"x","approval":true}}`}, 200, `"principal":"`)
	}
	ask("mine", secret)
	ask("other", w.admin)
	for _, c := range []struct {
		method, path string
		status       int
	}{
		{"GET", "/v1/actions/mine", 200}, {"GET", "/v1/actions/mine?wait=1ms", 200}, {"GET", "/v1/events?entity=action:mine", 200},
		{"GET", "/v1/actions/other", 404}, {"GET", "/v1/actions/other/explain", 404}, {"GET", "/v1/events?entity=action:other", 404}, {"GET", "/v1/actions/none", 404},
		{"GET", "/v1/events?entity=job:a", 403}, {"GET", "/v1/events", 403}, {"GET", "/v1/actions", 403}, {"GET", "/v1/status", 403},
		{"POST", "/v1/actions/mine/approve", 403}, {"POST", "/v1/actions/other/cancel", 404}, {"POST", "/v1/actions/mine/cancel", 200},
	} {
		r := request{method: c.method, path: c.path, token: secret}
		if c.method == "POST" {
			r.body = "{}"
		}
		w.want(r, c.status)
	}
}
