package actions_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/golden"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var actionEpoch = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

// proves A-4: every state × event pair of an action is in the table or refused
func TestActionTransitionMatrix(t *testing.T) {
	var b strings.Builder
	for _, event := range actions.ActionEventTypes {
		for _, from := range append([]actions.ActionState{""}, actions.ActionStates...) {
			fmt.Fprintf(&b, "%-23s in %-17s", event, cmp.Or(from, "(none)"))
			outcome := ""
			for _, to := range actions.ActionStates {
				if got, ok := actions.NextActionState(from, event, to); ok && got == to {
					outcome += " " + string(to)
				}
			}
			if outcome == "" {
				outcome = " refused"
			}
			b.WriteString(" →" + outcome + "\n")
		}
	}
	golden.Check(t, "testdata/action_transitions.golden", []byte(b.String()))
}

// life drives one action through its lifecycle. It applies the events that each operation produces, and checks that
// replaying them rebuilds the same action.
type life struct {
	t      *testing.T
	a      *actions.Action
	now    time.Time
	events []core.Event
	long   bool // replay only once, at the end, instead of after each step
}

func newLife(t *testing.T, attrs string) *life {
	t.Helper()
	l := &life{t: t, now: actionEpoch}
	q, err := (&actions.ActionRequest{Envelope: json.RawMessage(`{"id":"a","event_type":"action.requested","entity_id":"job:1","correlation_id":"c","attrs":` + attrs + `}`)}).Read(l.now)
	if err != nil {
		t.Fatal(err)
	}
	l.do(q.Create(nil, actions.CommandPolicy{}, "admin:asker", l.now))
	return l
}

// do takes the results of an operation on the action. It fails the test on an error, and otherwise applies the events.
func (l *life) do(events []core.Event, err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
	for _, e := range events {
		b, err := json.Marshal(e)
		if err != nil {
			l.t.Fatal(err)
		}
		var stored core.Event
		if err := json.Unmarshal(b, &stored); err != nil {
			l.t.Fatal(err)
		}
		l.events = append(l.events, stored)
	}
	next, err := l.a.Next(events)
	if err != nil {
		l.t.Fatal(err)
	}
	l.a = next
	if len(events) > 0 && !l.long {
		l.replay()
	}
}

// replay fails the test unless replaying the recorded events rebuilds the same action.
func (l *life) replay() {
	l.t.Helper()
	replayed, err := (*actions.Action)(nil).Next(l.events)
	if err != nil {
		l.t.Fatalf("replay: %v", err)
	}
	if x, y := actionText(l.t, replayed), actionText(l.t, l.a); x != y {
		l.t.Fatalf("a replay gives\n%s\nand not\n%s", x, y)
	}
}

func actionText(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func (l *life) after(d time.Duration) *life { l.now = l.now.Add(d); return l }

func (l *life) issue(id actions.AttemptID) *life {
	l.t.Helper()
	l.do(l.a.Issue(id, l.now))
	if l.a.Live() == nil || l.a.Live().ID != id {
		l.t.Fatalf("attempt %s was not issued", id)
	}
	return l
}

// say sends an executor's report and returns the verdict.
func (l *life) say(typ string, attempt actions.AttemptID, executor, report string) actions.ActionVerdict {
	l.t.Helper()
	return l.report(typ, report, actions.ActionReport{ActionID: "a", AttemptID: attempt, Executor: executor, Error: "broken", Kind: "io", Result: json.RawMessage(`{"n":1}`)})
}

func (l *life) report(typ, id string, r actions.ActionReport) actions.ActionVerdict {
	l.t.Helper()
	events, v, err := l.a.Report(typ, id, r, l.now)
	l.do(events, err)
	if v.Report != id || r.AttemptID != "" && v.AttemptID != r.AttemptID || v.ActionID != "a" {
		l.t.Fatalf("the verdict %+v is on another report than %s", v, id)
	}
	return v
}

func (l *life) wants(state actions.ActionState) *life {
	l.t.Helper()
	if l.a.State != state {
		l.t.Fatalf("the action is %s (%s: %s), want %s", l.a.State, l.a.Reason, l.a.Message, state)
	}
	return l
}

func (l *life) verdict(got actions.ActionVerdict, want string) {
	l.t.Helper()
	if got.Verdict != want {
		l.t.Fatalf("the verdict is %+v, want %s", got, want)
	}
}

const (
	accepted  = actions.ActionAcceptedType
	started   = actions.ActionStartedType
	progress  = actions.ActionProgressType
	succeeded = actions.ActionSucceededType
	failed    = actions.ActionFailedType
	canceled  = actions.ActionCanceledType
)

// proves H-6: an attempt is bound to the first executor that accepts it, and other executors are refused. A duplicate
// result gets the same verdict.
func TestActionOneExecutor(t *testing.T) {
	l := newLife(t, `{"command":"c","ttl_sec":60}`).issue("t1")
	l.verdict(l.say(accepted, "t1", "e1", "r1"), actions.ReportAccepted)
	l.verdict(l.say(accepted, "t1", "e1", "r1"), actions.ReportAccepted)
	l.verdict(l.say(accepted, "t1", "e2", "r2"), actions.ReportSuperseded)
	l.verdict(l.say(started, "t1", "e2", "r3"), actions.ReportRefused)
	l.verdict(l.say(succeeded, "t1", "e2", "r4"), actions.ReportRefused)
	l.verdict(l.say(succeeded, "t0", "e1", "r5"), actions.ReportRefused)
	l.wants(actions.ActionAccepted)
	l.verdict(l.say(started, "t1", "e1", "r6"), actions.ReportAccepted)
	l.verdict(l.say(accepted, "t1", "e1", "r7"), actions.ReportSuperseded) // refused, because e1 has already started t1
	version := l.a.Version
	l.verdict(l.say(progress, "t1", "e1", "r8"), actions.ReportAccepted)
	if l.a.Version != version {
		t.Error("progress was journaled")
	}
	l.verdict(l.say(succeeded, "t1", "e1", "r9"), actions.ReportAccepted)
	l.wants(actions.ActionSucceeded)
	version = l.a.Version
	l.verdict(l.say(succeeded, "t1", "e1", "r9"), actions.ReportAccepted)
	l.verdict(l.say(failed, "t1", "e1", "r10"), actions.ReportSuperseded)
	l.verdict(l.say(started, "t1", "e1", "r6"), actions.ReportSuperseded)
	if l.a.Version != version || string(l.a.Result) != `{"n":1}` || l.a.Attempts[0].Executor != "e1" {
		t.Errorf("ended as %+v", l.a)
	}
}

// proves H-6: a late success from an abandoned attempt counts if the action has not ended. A late failure is recorded
// on its attempt, but does not change the action's state. Each report is evaluated once.
func TestActionLateResults(t *testing.T) {
	retried := `{"command":"c","ttl_sec":600,"timeout_sec":10,"retry":{"max":3,"initial":"1s","cap":"1s"}}`
	lost := func(t *testing.T) *life {
		l := newLife(t, retried).issue("t1")
		l.say(accepted, "t1", "e1", "r1")
		l.say(started, "t1", "e1", "r2")
		l.after(10 * time.Second)
		l.do(l.a.Wake(time.Time{}, l.now))
		l.wants(actions.ActionRetrying).after(time.Second).issue("t2")
		if l.a.Attempts[0].Outcome != actions.AttemptLost || l.a.Attempts[0].Kind != actions.KindTimeout {
			t.Errorf("the first attempt is %+v", l.a.Attempts[0])
		}
		return l
	}
	for _, second := range []string{"", "accepted", "started"} {
		l := lost(t)
		if second != "" {
			l.say(accepted, "t2", "e2", "s1")
		}
		if second == "started" {
			l.say(started, "t2", "e2", "s2")
		}
		l.verdict(l.say(succeeded, "t1", "e1", "r3"), actions.ReportAccepted)
		l.wants(actions.ActionSucceeded)
		l.verdict(l.say(succeeded, "t1", "e1", "r3"), actions.ReportAccepted)
		if a := l.a.Attempts; !a[0].Late || a[0].Outcome != actions.AttemptSucceeded || a[1].Outcome != actions.AttemptSuperseded {
			t.Errorf("attempts %+v", a)
		}
		if second != "" {
			l.verdict(l.say(succeeded, "t2", "e2", "s3"), actions.ReportSuperseded)
			l.wants(actions.ActionSucceeded)
		}
	}
	l := lost(t)
	l.verdict(l.say(failed, "t1", "e1", "r3"), actions.ReportSuperseded)
	version := l.wants(actions.ActionRetrying).a.Version
	l.verdict(l.say(failed, "t1", "e1", "r3"), actions.ReportSuperseded)
	l.verdict(l.say(succeeded, "t1", "e1", "r4"), actions.ReportSuperseded)
	if l.a.Version != version || l.a.Attempts[0].Report != "r3" || l.a.Attempts[0].Error != "broken" {
		t.Errorf("after a late failure: %+v", l.a.Attempts)
	}
}

// proves A-4: retries wait for a backoff and respect the delay that the executor suggests. The action fails on a
// non-retryable error or when no attempts remain.
func TestActionRetries(t *testing.T) {
	l := newLife(t, `{"command":"c","ttl_sec":600,"retry":{"max":2,"initial":"4s","non_retryable":["auth"]}}`).issue("t1")
	l.verdict(l.report(failed, "r1", actions.ActionReport{ActionID: "a", AttemptID: "t1", Executor: "e1", Error: "busy", RetryAfter: 60_000}), actions.ReportAccepted)
	l.wants(actions.ActionRetrying)
	if !l.a.RetryAt.Equal(l.now.Add(time.Minute)) || l.a.Ready(l.now.Add(59*time.Second)) {
		t.Errorf("it is tried again at %v", l.a.RetryAt)
	}
	l.after(time.Minute).issue("t2")
	l.say(failed, "t2", "e2", "r2")
	l.wants(actions.ActionFailed)
	if l.a.Reason != actions.FailedExhausted || l.a.Message != "broken" || l.a.DeadLetter() == nil {
		t.Errorf("failed as %s: %s", l.a.Reason, l.a.Message)
	}
	for _, r := range []actions.ActionReport{{Final: true}, {Kind: "auth"}} {
		l := newLife(t, `{"command":"c","retry":{"max":5,"non_retryable":["auth"]}}`).issue("t1")
		r.ActionID, r.AttemptID, r.Executor = "a", "t1", "e1"
		l.report(failed, "r1", r)
		if l.wants(actions.ActionFailed).a.Reason != actions.FailedFinal {
			t.Errorf("%+v failed as %s", r, l.a.Reason)
		}
	}
}

// proves H-7: the TTL counts from when the server stored the request, regardless of the producer's timestamp. No
// executor may accept the action after the TTL.
func TestActionTTL(t *testing.T) {
	for _, ts := range []string{"1999-01-01T00:00:00Z", "2099-01-01T00:00:00Z"} {
		r := actions.ActionRequest{Envelope: json.RawMessage(`{"id":"a","ts":"` + ts + `","event_type":"action.requested","attrs":{"command":"c","ttl_sec":60}}`),
			StoredAt: actionEpoch.Add(-50 * time.Second)}
		q, err := r.Read(actionEpoch)
		if err != nil {
			t.Fatal(err)
		}
		l := &life{t: t, now: actionEpoch}
		l.do(q.Create(nil, actions.CommandPolicy{}, "p", l.now))
		l.issue("t1")
		o, envelope, ok := l.a.Order(l.now.Add(4 * time.Second))
		if !ok || o.RemainingMS != 6000 || envelope.ID != "t1" || envelope.CausationID != "a" {
			t.Errorf("the order is %+v in %+v", o, envelope)
		}
		l.after(10 * time.Second)
		l.verdict(l.say(accepted, "t1", "e1", "r1"), actions.ReportSuperseded)
		l.wants(actions.ActionFailed)
		if l.a.Reason != actions.FailedExpired || l.a.Attempts[0].Outcome != actions.AttemptUntaken {
			t.Errorf("%s %+v", l.a.Reason, l.a.Attempts)
		}
	}
	l := newLife(t, `{"command":"c","ttl_sec":60}`).issue("t1")
	l.after(59 * time.Second)
	l.say(accepted, "t1", "e1", "r1")
	l.after(29 * time.Second) // the executor accepted within the TTL and now has 30 seconds to start
	l.do(l.a.Wake(time.Time{}, l.now))
	l.verdict(l.say(started, "t1", "e1", "r2"), actions.ReportAccepted)
	l.wants(actions.ActionStarted)
}

// An action with a not_before time waits until that time, and its TTL counts from then.
func TestActionNotBefore(t *testing.T) {
	at := actionEpoch.Add(24 * time.Hour)
	l := newLife(t, `{"command":"c","ttl_sec":60,"not_before":"`+at.Format(time.RFC3339)+`"}`)
	if !l.a.Deadline.Equal(at.Add(time.Minute)) || !l.a.Delayed(l.now) || l.a.Ready(l.now) {
		t.Errorf("it expires at %s, is ready: %t", l.a.Deadline, l.a.Ready(l.now))
	}
	if x := (&actions.ActionInfo{Action: *l.a}).Explain(l.now); len(x.Causes) != 1 || x.Causes[0].Code != jobs.HurdleNotBefore {
		t.Errorf("it waits for %+v", x)
	}
	l.after(24 * time.Hour).issue("t1")
	for _, bad := range []string{`"not_before":"2099-01-01T00:00:00Z"`, `"on_failure":{"command":"d","not_before":"2026-01-01T00:00:00Z"}`} {
		r := actions.ActionRequest{Envelope: json.RawMessage(`{"id":"a","event_type":"action.requested","attrs":{"command":"c",` + bad + `}}`)}
		if _, err := r.Read(actionEpoch); core.ErrorCode(err) != core.CodeInvalid || !strings.Contains(err.Error(), "not_before") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// An action's output is shown in order and without duplicates. Bytes skipped between reports are counted as missing.
func TestActionOutput(t *testing.T) {
	say := func(output string, written int64) *actions.ActionReport {
		return &actions.ActionReport{Output: output, Written: written}
	}
	var p *actions.ActionProgress
	for _, r := range []*actions.ActionReport{say("one ", 4), say("two ", 8), say("two ", 8), say("four", 16)} {
		p = p.After("t1", r, actionEpoch)
	}
	if output, missing := p.Since(8); output != "four" || missing != 4 || p.Written != 16 {
		t.Errorf("%q and %d more of %d", output, missing, p.Written)
	}
	p = p.After("t2", say(strings.Repeat("ü", actions.MaxActionOutput), 0), actionEpoch).After("t2", say("end", 0), actionEpoch)
	output, _ := p.Since(0)
	if !utf8.ValidString(output) || len(output) > actions.MaxActionOutput || !strings.HasSuffix(output, "üend") || p.Written != 2*actions.MaxActionOutput+3 {
		t.Errorf("%d bytes are kept of %d", len(output), p.Written)
	}
}

// proves A-4: an attempt is abandoned if its executor does not start it, stops reporting or exceeds the timeout.
func TestActionTimeouts(t *testing.T) {
	for kind, lives := range map[string]func(l *life) (heard time.Time){
		actions.KindNotStarted: func(l *life) time.Time { l.after(actions.ActionStartWithin); return time.Time{} },
		actions.KindNoHeartbeat: func(l *life) time.Time {
			l.say(started, "t1", "e1", "r2")
			l.after(70 * time.Second)
			return l.now.Add(-40 * time.Second)
		},
		actions.KindTimeout: func(l *life) time.Time {
			l.say(started, "t1", "e1", "r2")
			l.after(100 * time.Second)
			return l.now
		},
	} {
		l := newLife(t, `{"command":"c","timeout_sec":100,"heartbeat_sec":40}`).issue("t1")
		l.say(accepted, "t1", "e1", "r1")
		heard := lives(l)
		if early, err := l.a.Wake(heard, l.a.WakeAt(heard).Add(-time.Millisecond)); err != nil || len(early) > 0 {
			t.Errorf("%s: it is given up too early", kind)
		}
		l.do(l.a.Wake(heard, l.now))
		if l.wants(actions.ActionFailed); l.a.Attempts[0].Kind != kind {
			t.Errorf("given up for %s, want %s", l.a.Attempts[0].Kind, kind)
		}
	}
}

// proves A-4: canceling an accepted action takes effect when the executor confirms it or the attempt times out. If the
// action succeeds first, the success stands.
func TestActionCancel(t *testing.T) {
	for end, want := range map[string]actions.ActionState{canceled: actions.ActionCanceled, failed: actions.ActionCanceled, succeeded: actions.ActionSucceeded, "": actions.ActionCanceled} {
		l := newLife(t, `{"command":"c","timeout_sec":10,"retry":{"max":3}}`).issue("t1")
		l.say(accepted, "t1", "e1", "r1")
		l.say(started, "t1", "e1", "r2")
		l.do(l.a.Set(actions.ActionCancel, "admin:x", core.Operation{Reason: "stop"}, l.now))
		if v := l.wants(actions.ActionStarted).say(progress, "t1", "e1", "r3"); !v.Cancel {
			t.Error("its executor is not told")
		}
		if end == "" {
			l.after(10 * time.Second)
			l.do(l.a.Wake(l.now, l.now))
		} else {
			l.verdict(l.say(end, "t1", "e1", "r4"), actions.ReportAccepted)
		}
		l.wants(want)
	}
	l := newLife(t, `{"command":"c"}`).issue("t1")
	l.do(l.a.Set(actions.ActionCancel, "admin:x", core.Operation{}, l.now))
	l.wants(actions.ActionCanceled)
	l.verdict(l.say(accepted, "t1", "e1", "r1"), actions.ReportSuperseded)
}

// proves A-7: the approver must differ from the requester and must approve within the TTL.
func TestActionApproval(t *testing.T) {
	l := newLife(t, `{"command":"c","approval":true,"ttl_sec":60}`).wants(actions.ActionAwaiting)
	if _, err := l.a.Set(actions.ActionApprove, "admin:asker", core.Operation{}, l.now); core.ErrorCode(err) != core.CodeForbidden {
		t.Errorf("who asked approves: %v", err)
	}
	if l.a.Ready(l.now) {
		t.Error("it does not wait for approval")
	}
	if _, err := l.a.Set(actions.ActionApprove, "admin:other", core.Operation{}, l.now.Add(time.Minute)); core.ErrorCode(err) != core.CodeConflict {
		t.Errorf("approved after its TTL: %v", err)
	}
	l.do(l.a.Set(actions.ActionApprove, "admin:other", core.Operation{}, l.now))
	if l.wants(actions.ActionRequested); l.a.Approver != "admin:other" || !l.a.Ready(l.now) {
		t.Errorf("approved %+v", l.a)
	}
	l = newLife(t, `{"command":"c","approval":true,"ttl_sec":60}`)
	l.after(time.Minute)
	l.do(l.a.Wake(time.Time{}, l.now))
	if l.wants(actions.ActionFailed); l.a.Reason != actions.FailedExpired {
		t.Errorf("failed as %s", l.a.Reason)
	}
}

func TestApprovalMayTakeADay(t *testing.T) {
	approve := func(l *life) {
		l.do(l.a.Wake(time.Time{}, l.now))
		l.do(l.a.Set(actions.ActionApprove, "admin:other", core.Operation{}, l.now))
	}
	l := newLife(t, `{"command":"c","approval":true}`)
	l.after(23 * time.Hour)
	if approve(l); !l.a.Ready(l.now) || !l.a.Deadline.Equal(l.now.Add(actions.DefaultTTL)) {
		t.Errorf("the TTL must count from the approval: %+v", l.a)
	}

	start := actionEpoch.Add(48 * time.Hour)
	l = newLife(t, `{"command":"c","approval":true,"not_before":"`+start.Format(time.RFC3339)+`"}`)
	l.after(30 * time.Hour)
	if approve(l); !l.a.Deadline.Equal(start.Add(actions.DefaultTTL)) {
		t.Errorf("a delayed action expires at %v", l.a.Deadline)
	}

	l = newLife(t, `{"command":"c","approval":true}`)
	l.after(24 * time.Hour)
	l.do(l.a.Wake(time.Time{}, l.now))
	if l.wants(actions.ActionFailed); l.a.Message != "nobody approved it within 24h0m0s" {
		t.Errorf("it failed with %q", l.a.Message)
	}
}

// proves A-4: a failed action requests its compensating action once, and that action refers to the failed one.
func TestActionCompensation(t *testing.T) {
	l := newLife(t, `{"command":"c","on_failure":{"command":"undo","args":{"x":1}}}`).issue("t1")
	rule := func(string) actions.CommandPolicy { return actions.CommandPolicy{} }
	if id, _, err := l.a.Compensation(rule, l.now); id != "" || err != nil {
		t.Fatal("compensated before it failed")
	}
	l.say(failed, "t1", "e1", "r1")
	id, events, err := l.wants(actions.ActionFailed).a.Compensation(rule, l.now)
	if err != nil {
		t.Fatal(err)
	}
	c, err := (*actions.Action)(nil).Next(events)
	if err != nil || c.ID != id || c.Spec.Command != "undo" || c.Compensates != "a" || c.CausationID != "a" || c.CorrelationID != "c" || c.Target != "job:1" ||
		!c.Deadline.Equal(l.now.Add(actions.DefaultTTL)) {
		t.Errorf("the compensation is %+v, %v", c, err)
	}
	if again, _, _ := l.a.Compensation(rule, l.now); again != id {
		t.Error("it has another ID the second time")
	}
	deny := func(string) actions.CommandPolicy { return actions.CommandPolicy{Mode: actions.CommandDeny} }
	if _, _, err := l.a.Compensation(deny, l.now); core.ErrorCode(err) != core.CodeForbidden {
		t.Errorf("the policy was not asked: %v", err)
	}
}

// proves A-4: reports may use other spellings and unknown fields, but a report in another executor's name is refused.
func TestReadActionReport(t *testing.T) {
	e := core.Event{ID: "r1", Type: "ACTION.CANCEL" + "LED", Attrs: json.RawMessage(`{"action_id":"a","attempt_id":"t","executor":"e1","new":1}`)}
	typ, r, err := actions.ReadActionReport("e1", &e)
	if err != nil || typ != canceled || r.AttemptID != "t" {
		t.Errorf("%s %+v %v", typ, r, err)
	}
	for want, bad := range map[core.Code]core.Event{
		core.CodeForbidden: {ID: "r1", Type: started, Attrs: json.RawMessage(`{"action_id":"a","attempt_id":"t","executor":"e2"}`)},
		core.CodeInvalid:   {ID: "r1", Type: started, Attrs: json.RawMessage(`{"executor":"e1"}`)},
		core.CodeTooLarge:  {ID: "r1", Type: succeeded, Attrs: json.RawMessage(`{"result":"` + strings.Repeat("x", actions.MaxActionSize) + `"}`)},
	} {
		if _, _, err := actions.ReadActionReport("e1", &bad); core.ErrorCode(err) != want {
			t.Errorf("%s: %v", want, err)
		}
	}
	for _, typ := range []string{"action.requested", "action.approved", "job.started", ""} {
		e.Type = typ
		if _, _, err := actions.ReadActionReport("e1", &e); core.ErrorCode(err) != core.CodeInvalid {
			t.Errorf("%q is taken for a report: %v", typ, err)
		}
	}
}

// proves: an order, the message that tells an executor to run an action, carries every field of the request
// unchanged. The request cannot set the order's own fields, such as attempt_id.
func TestOrderHasTheRequest(t *testing.T) {
	l := newLife(t, `{"command":"c","args":{"a":1},"ttl_sec":100,"batch":[7],"attempt_id":"forged","Attempt_ID":"forged","heartbeat_m\u017f":1}`).issue("t1")
	o, e, ok := l.a.Order(l.now)
	if !ok || e.ID != "t1" || !e.TS.Equal(actionEpoch) || e.CausationID != "a" || e.CorrelationID != "c" {
		t.Fatalf("%+v", e)
	}
	var attrs map[string]any
	if err := json.Unmarshal(e.Attrs, &attrs); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{"action_id": string(l.a.ID), "attempt_id": "t1", "attempt": 1.0, "command": "c", "args": map[string]any{"a": 1.0}, "ttl_sec": 100.0, "batch": []any{7.0},
		"remaining_ms": float64(o.RemainingMS), "timeout_ms": 100000.0}
	if !reflect.DeepEqual(attrs, want) {
		t.Errorf("the order has %v, want %v", attrs, want)
	}
}

// proves A-3: an executor may skip the "accepted" report and omit the attempt ID.
func TestReportOfTheActionAlone(t *testing.T) {
	l := newLife(t, `{"command":"c","retry":{"max":2}}`)
	say := func(typ, executor, want string) {
		t.Helper()
		if v := l.say(typ, "", executor, typ+executor); v.Verdict != want {
			t.Errorf("%s by %s is %s (%s), want %s", typ, executor, v.Verdict, v.Message, want)
		}
	}
	say(succeeded, "e1", actions.ReportRefused) // no attempt has been issued yet
	l.issue("t1")
	say(started, "e1", actions.ReportAccepted)
	say(succeeded, "e2", actions.ReportRefused)
	say(failed, "e1", actions.ReportAccepted)
	l.after(time.Minute).issue("t2")
	say(succeeded, "e2", actions.ReportAccepted)
	if l.a.State != actions.ActionSucceeded || l.a.Attempts[1].Executor != "e2" || l.a.Attempts[1].ID != "t2" {
		t.Errorf("%+v", l.a)
	}
	say(succeeded, "e1", actions.ReportSuperseded)
}

// proves H-6, A-4, INV-15: for any sequence of reports, commands and delays, replay rebuilds the same action, a
// terminal state never changes, there is one outcome, and at most one attempt is live.
func TestActionProperties(t *testing.T) {
	testenv.SkipUnderRace(t)
	seen := make(map[string]int)
	for seed := range uint64(600) {
		w := &walk{life: newLife(t, []string{`{"command":"c","ttl_sec":100,"timeout_sec":30,"heartbeat_sec":10,"retry":{"max":3,"initial":"5s"}}`,
			`{"command":"c","ttl_sec":1000,"approval":true,"retry":{"max":4,"initial":"1s","non_retryable":["io"]}}`}[seed%2]), r: rand.New(rand.NewPCG(seed, 3))}
		w.long = true
		for range 60 {
			w.step()
			w.check()
		}
		w.replay()
		for _, e := range w.events {
			seen[e.Type]++
		}
	}
	for _, typ := range actions.ActionEventTypes {
		if seen[typ] < 5 {
			t.Errorf("only %d of %s were seen", seen[typ], typ)
		}
	}
}

// walk drives an action through random steps.
type walk struct {
	*life
	r     *rand.Rand
	tries int
	said  []said // the final reports sent so far
	ended string // a snapshot of the action when it ended
}

type said struct {
	id, typ string
	report  actions.ActionReport
	verdict string
}

func (w *walk) step() {
	w.t.Helper()
	switch w.r.IntN(12) {
	case 0:
		w.after(time.Duration(w.r.IntN(8000)) * time.Millisecond)
	case 1:
		if at := w.a.WakeAt(w.now); !at.IsZero() && w.r.IntN(2) == 0 {
			w.now = at
		}
		w.do(w.a.Wake(w.now.Add(-time.Duration(w.r.IntN(15))*time.Second), w.now))
	case 2, 3:
		w.tries++
		w.do(w.a.Issue(actions.AttemptID(fmt.Sprintf("t%d", w.tries)), w.now))
	case 4:
		verb := []actions.ActionVerb{actions.ActionApprove, actions.ActionApprove, actions.ActionApprove, actions.ActionReject, actions.ActionCancel}[w.r.IntN(5)]
		if events, err := w.a.Set(verb, []string{"admin:asker", "admin:b"}[w.r.IntN(2)], core.Operation{}, w.now); err == nil {
			w.do(events, nil)
		}
	case 5:
		if len(w.said) == 0 {
			return
		}
		s := w.said[w.r.IntN(len(w.said))] // resend an earlier report
		if v := w.report(s.typ, s.id, s.report); v.Verdict != s.verdict {
			w.t.Fatalf("the report %s of %s got %s, and then %s", s.id, s.typ, s.verdict, v.Verdict)
		}
	default:
		w.speak()
	}
}

func (w *walk) speak() {
	w.t.Helper()
	typ := []string{accepted, started, progress, succeeded, failed, canceled, started, accepted, accepted}[w.r.IntN(9)]
	id := fmt.Sprintf("t%d", max(w.tries-w.r.IntN(2), 0))
	if n := len(w.a.Attempts); n > 0 && w.r.IntN(4) > 0 {
		id = string(w.a.Attempts[w.r.IntN(n)].ID)
	}
	executor := []string{"e1", "e1", "e1", "e2"}[w.r.IntN(4)]
	report := fmt.Sprintf("r%d", w.r.IntN(1<<30))
	r := actions.ActionReport{ActionID: "a", AttemptID: actions.AttemptID(id), Executor: executor, Error: "x", Kind: []string{"io", "net"}[w.r.IntN(2)], Final: w.r.IntN(8) == 0,
		Result: json.RawMessage(`{"by":"` + report + `"}`)}
	before := actionText(w.t, w.a)
	bound := ""
	for _, t := range w.a.Attempts {
		if t.ID == r.AttemptID {
			bound = t.Executor
		}
	}
	v := w.report(typ, report, r)
	if bound != "" && bound != executor && (v.Verdict == actions.ReportAccepted || actionText(w.t, w.a) != before) {
		w.t.Fatalf("%s of %s was heard although %s is bound", typ, executor, bound)
	}
	if typ == succeeded || typ == failed || typ == canceled {
		w.said = append(w.said, said{report, typ, r, v.Verdict})
	}
	if typ == succeeded && v.Verdict == actions.ReportAccepted && (w.a.State != actions.ActionSucceeded || !strings.Contains(string(w.a.Result), report)) {
		w.t.Fatalf("a success was accepted and the action is %s", w.a.State)
	}
}

func (w *walk) check() {
	w.t.Helper()
	ends := 0
	for _, e := range w.events {
		if e.Type == succeeded || e.Type == failed || e.Type == canceled {
			ends++
		}
	}
	for i, t := range w.a.Attempts {
		if t.EndedAt == nil && (i != len(w.a.Attempts)-1 || w.a.State.Terminal()) {
			w.t.Fatalf("attempt %d of %d lasts in state %s", i+1, len(w.a.Attempts), w.a.State)
		}
	}
	if terminal := w.a.State.Terminal(); terminal != (ends == 1) || ends > 1 || len(w.a.Attempts) > w.a.Spec.Retry.Tries() {
		w.t.Fatalf("%d ends and %d attempts in state %s", ends, len(w.a.Attempts), w.a.State)
	} else if !terminal {
		return
	}
	end := *w.a
	end.Version, end.Attempts = 0, nil // late reports may still change these fields after the action has ended
	if text := actionText(w.t, end); w.ended == "" {
		w.ended = text
	} else if text != w.ended {
		w.t.Fatalf("it ended as\n%s\nand is now\n%s", w.ended, text)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestNoCompensationWithoutApproval(t *testing.T) {
	for approval, mode := range map[bool]actions.CommandMode{true: actions.CommandAllow, false: actions.CommandAsk} {
		l := newLife(t, `{"command":"c","on_failure":{"command":"undo"}}`)
		l.a.State, l.a.Spec.Approval = actions.ActionFailed, approval
		for _, l.a.Approver = range []string{"", "admin:a"} {
			id, _, err := l.a.Compensation(func(string) actions.CommandPolicy { return actions.CommandPolicy{Mode: mode} }, l.now)
			if err != nil || (id == "") != (l.a.Approver == "") {
				t.Errorf("mode %s, approver %q: %q, %v", mode, l.a.Approver, id, err)
			}
		}
	}
}
