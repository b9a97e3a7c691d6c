package fabric_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

func withoutTenant(attrs string) string { return strings.Replace(attrs, `"tenant":"blue",`, "", 1) }

// proves A-1: a producer's requests for one entity are accepted in order, although it awaits no answer.
func TestAsksOnOneEntityKeepTheirOrder(t *testing.T) {
	l := newSendLab(t)
	l.addProducer("gateway")
	p := dialPlain(t, l.control, "gateway", l.tokens["gateway"].Token)
	p.subscribe("_INBOX.answer")
	const requests = 50
	for i := range requests {
		body := fmt.Sprintf(`{"id":"r%d","event_type":"action.requested","entity_id":"device:1","attrs":{"command":"paint"}}`, i)
		p.send("PUB actions.ask _INBOX.answer %d\r\n%s\r\n", len(body), body)
	}
	for i := range requests {
		if _, answer, _ := p.next(); !strings.Contains(answer, fmt.Sprintf(`"action_id":"r%d"`, i)) {
			t.Fatalf("answer %d is %s", i, answer)
		}
	}
}

// proves S-1: a message without a tenant goes to its requester's, however it is requested.
func TestSendActorDefaultsToTheRequestersTenant(t *testing.T) {
	l := newSendLab(t)
	l.addProducer("shop", "send_actor:blue/account", "send_actor:red/other", "for_each", "paint")
	l.addProducer("both", "send_actor:blue/account", "send_actor:red/account")
	for _, who := range []string{"owner", "shop"} {
		send := withoutTenant(toAccount(who, ""))
		const fails = `"command":"paint","ttl_sec":1,"on_failure":`
		for i, attrs := range []string{send, forEach(send), fails + `{` + send + `}`, fails + `{` + forEach(send) + `}`} {
			l.accepted(who, fmt.Sprint(who, i), "", attrs)
		}
	}
	await.Until(t, "all messages", func() bool { return l.received("owner") == 4 && l.received("shop") == 4 })
	for who, want := range map[string]string{"both": "one of: blue, red", "stranger": "tenant red has no kind", "operator": "tenant default has no kind"} {
		_, err := l.request(who, who, "", withoutTenant(toAccount("a", "")))
		if e := entropy.AsError(err); err == nil || e.Code != entropy.CodeInvalid || !strings.Contains(e.Message+e.Hint, want) {
			t.Errorf("%s: %v", who, err)
		}
	}
}

// proves A-1: each requester has its own keys, and a producer keeps them when its token is rotated or replaced.
func TestSendActorKeysBelongToTheRequester(t *testing.T) {
	l, ctx := newSendLab(t), t.Context()
	l.addProducer("shop", "send_actor:blue/account")
	l.addProducer("rival", "send_actor:blue/account")
	send := func(who, id, fields string, duplicate bool) {
		t.Helper()
		r, err := l.request(who, id, fields, toAccount("ann", ""))
		if err != nil || r.Duplicate != duplicate {
			t.Fatalf("%s with %s%s: duplicate is %v, %v", who, id, fields, r.Duplicate, err)
		}
		l.ends(r.Action.ID, entropy.ActionSucceeded)
	}
	both := func(who string, duplicate bool) {
		t.Helper()
		send(who, "", `"idempotency_key":"k",`, duplicate)
		send(who, "n1", `"source":{"system":"till"},`, duplicate)
	}
	l.accepted("admin", "", `"idempotency_key":"k",`, `"command":"paint"`)
	for _, who := range []string{"shop", "rival", "owner"} {
		both(who, false)
		both(who, true)
	}
	send("colleague", "", `"idempotency_key":"k",`, false)
	rotated, err := l.root().RotateToken(ctx, l.tokens["shop"].ID, auth.TokenRotation{})
	l.must(err)
	l.as["shop"] = l.dial(rotated.Token)
	both("shop", true)
	l.ok(l.root().RevokeToken(ctx, rotated.ID))
	l.addProducer("shop", "send_actor:blue/account")
	both("shop", true)
	if _, err := l.request("shop", "", `"idempotency_key":"k",`, toAccount("ben", "")); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a key with other content: %v", err)
	}
	if n := l.received("ann"); n != 7 {
		t.Errorf("%d messages are stored", n)
	}
}

// proves A-1: a repeat reports what has become of a failed action's message, and stores nothing.
func TestSendActorRepeatGetsALateReply(t *testing.T) {
	l, ctx := newSendLab(t), t.Context()
	l.addProducer("shop", "send_actor:blue/account")
	repeat := func(id, attrs string) entropy.ActionInfo {
		r, err := l.request("shop", id, "", attrs)
		l.must(err)
		return r.Action
	}
	ask := toAccount("ann", `,"wait":"10ms"`)
	for _, a := range []entropy.ActionInfo{l.ends(l.accepted("shop", "ask", "", ask), actions.ActionFailed), repeat("ask", ask)} {
		if a.State != actions.ActionFailed || !strings.Contains(a.Message, "message 1 is stored") || !strings.Contains(a.Message, "do not use a new key") {
			t.Errorf("an ask without a reply is %s: %s", a.State, a.Message)
		}
	}
	l.handle(jobs.TurnResult{Number: 1, Reply: []byte(`"late"`)})
	await.Until(t, "the reply", func() bool {
		a := repeat("ask", ask)
		return a.State == entropy.ActionSucceeded && strings.Contains(string(a.Result), `"reply":"late"`)
	})

	unapproved := toAccount("ben", "") + `,"approval":true,"ttl_sec":1`
	l.ends(l.accepted("shop", "send", "", unapproved), actions.ActionFailed)
	if a := repeat("send", unapproved); a.State != actions.ActionFailed || l.received("ben") != 0 {
		t.Errorf("the repeat of an expired send is %s", a.State)
	}

	// A refused request is replayed in its producer's name, so it shares its key with the producer's repeat.
	later := strings.Replace(withoutTenant(toAccount("a", "")), "account", "later", 1)
	l.addProducer("early", "send_actor:blue/later")
	dialPlain(t, l.control, "early", l.tokens["early"].Token).publish("actions.requested", `{"id":"e","event_type":"action.requested","attrs":{`+later+`}}`)
	var letter string
	await.Until(t, "the dead letter", func() bool {
		page, err := l.as["operator"].DeadLetters(ctx, entropy.DeadLetterFilter{})
		for _, d := range page.Letters {
			if d.Reason == actions.Unprocessable {
				letter = d.ID
			}
		}
		return err == nil && letter != ""
	})
	l.must(l.as["owner"].DefineKind(ctx, "later", entropy.JobSpec{Command: []string{"true"}}))
	replay, err := l.as["operator"].ReplayDeadLetter(ctx, letter, entropy.Operation{})
	if l.must(err); !strings.Contains(string(replay.Action.Spec.Args), `"body":"(hidden)"`) {
		t.Errorf("the operator sees %s", replay.Action.Spec.Args)
	}
	if id := l.accepted("early", "e", "", later); l.ends(id, entropy.ActionSucceeded).ID != replay.Action.ID {
		t.Error("the producer's repeat is a second action")
	}
}
