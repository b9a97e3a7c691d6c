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
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func openLetters(t *testing.T, c *fabric.Control) []*entropy.DeadLetter {
	t.Helper()
	page, err := c.Service().DeadLetters(t.Context(), entropy.DeadLetterFilter{Limit: 1000})
	if err != nil {
		t.Fatal(err)
	}
	return page.Letters
}

// proves A-4, E-1: a malformed message becomes one dead letter with its bytes and the reason, however often it is sent.
// Valid messages are still processed, and the status counts the dead letters.
func TestRubbishOnTheBus(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	rubbish := map[string]string{ // maps each message to the expected error text
		`{"ts": `: "JSON",
		`{"id":"b1","event_type":"action.requested","attrs":{"args":{}}}`:                                                   "command is missing",
		`{"id":"b2","event_type":"action.requested","attrs":{"command":"x.>"}}`:                                             "letters, digits",
		`{"id":"b3","event_type":"action.requested","attrs":{"command":"x\r\nPUB actions.result 2"}}`:                       "letters, digits",
		`{"event_type":"action.requested","attrs":{"command":"x"}}`:                                                         "idempotency_key",
		`{"id":"b4","event_type":"action.succeeded","attrs":{"command":"x"}}`:                                               "event_type",
		`{"id":"b5","event_type":"action.requested","attrs":{"command":"x","args":"` + strings.Repeat("a", 300<<10) + `"}}`: "bytes",
		`{"id":"b6","event_type":"action.requested","attrs":{"command":"x","ttl_sec":-1}}`:                                  "ttl_sec",
		`[1,2]`: "it is a JSON array, not an object",
		`{"id":"b7","event_type":"action.requested","attrs":{"command":"x","ttl_sec":"soon"}}`: "ttl_sec may not be a JSON string",
		`{"id":"b8","ts":"yesterday","event_type":"action.requested","attrs":{"command":"x"}}`: "the time",
	}
	karma := dialPlain(t, c, "karma", token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "karma"}).Token)
	for range 3 {
		for raw := range rubbish {
			karma.publish("actions.requested", raw)
		}
	}
	karma.publish("actions.requested", `{"id":"good","ts":"1999-01-01T00:00:00Z","event_type":"action.requested","entity_id":"t:1","attrs":{"command":"nobody_does_this","ttl_sec":1}}`)
	x := token(t, c, auth.TokenSpec{Role: core.RoleExecutor, Name: "e1", Commands: []string{"x"}})
	e1 := dialPlain(t, c, "e1", x.Token)
	e1.publish("actions.result.e1", `{"id":"half`)

	// An old ts is not an error. The action without an executor expires, which adds one dead letter.
	want := len(rubbish) + 2
	eventually(t, time.Minute, func() bool { return len(openLetters(t, c)) >= want }, func() string { return fmt.Sprintf("%d of %d dead letters", len(openLetters(t, c)), want) })
	for _, d := range openLetters(t, c) {
		full, err := c.Service().DeadLetter(ctx, d.ID)
		if err != nil {
			t.Fatal(err)
		}
		switch says, known := rubbish[string(full.Raw)]; {
		case d.ID == "good" && d.Reason == string(actions.FailedExpired):
		case known && strings.Contains(d.Message, says) && d.Subject == "actions.requested":
		case full.Size > len(full.Raw) && strings.HasPrefix(string(full.Raw), `{"id":"b5"`) && strings.Contains(d.Message, "bytes"):
		case d.Subject == "actions.result.e1":
			if _, err := c.Service().ReplayDeadLetter(ctx, d.ID, entropy.Operation{ID: "r"}); entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), "is not an action request") {
				t.Errorf("a report was replayed: %v", err)
			}
		default:
			t.Errorf("%+v", full)
		}
	}
	st, err := c.Service().Status(ctx)
	if err != nil || st.DeadLetters != int64(want) || len(openLetters(t, c)) != want {
		t.Errorf("the status counts %d, there are %d, want %d: %v", st.DeadLetters, len(openLetters(t, c)), want, err)
	}
	if _, err := c.Service().DropDeadLetter(ctx, "good", entropy.Operation{ID: "d"}); err != nil {
		t.Fatal(err)
	}
	if st, err := c.Service().Status(ctx); err != nil || st.DeadLetters != int64(want-1) {
		t.Errorf("after a drop the status counts %d: %v", st.DeadLetters, err)
	}
}

// proves A-4: the bus stops redelivering a message whose handler keeps failing. The message becomes an ordinary dead
// letter, which is journaled once and published on actions.dlq.
func TestGivenUpByTheBus(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{Sources: []string{"plc"}}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 2)
	for _, durable := range []string{"stumbling", "other"} {
		go func() {
			ended <- c.Bus().Consume(ctx, bus.StreamEventsIn, durable, "events.normalized.plc.>", func(context.Context, bus.Message) bus.Disposition {
				if durable == "stumbling" {
					panic("it stumbles")
				}
				return bus.Dead("twice the same message")
			})
		}()
	}
	plc := dialPlain(t, c, "plc", token(t, c, auth.TokenSpec{Role: core.RoleSource, Name: "plc"}).Token)
	plc.publish("events.normalized.plc.line3.motor", `{"id":"m1","ts":"2026-01-31T16:42:00Z","event_type":"a","entity_id":"k:1"}`)
	eventually(t, time.Minute, func() bool {
		all, err := c.Bus().Read(t.Context(), bus.StreamDeadLetters, 0, 10)
		return err == nil && len(all) == 1 && strings.Contains(string(all[0].Data), actions.DeadLetterAdded)
	}, func() string { return "it is not on actions.dlq" })
	cancel()
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	letters := openLetters(t, c)
	if len(letters) != 1 || letters[0].Subject != "events.normalized.plc.line3.motor" || letters[0].Reason != actions.Unprocessable {
		t.Fatalf("%d letters: %+v", len(letters), letters)
	}
	eventually(t, time.Minute, func() bool {
		page, err := c.Ingest().Ledger(t.Context(), entropy.LedgerFilter{Entity: "k:1"})
		return err == nil && len(page.Entries) == 1
	}, func() string { return "the inbox does not take the event of a source" })
}

// proves O-4: the status reports the bus's address, since when it has been connected, and how many events wait to be
// published. It has an alarm if the bus is unreachable.
func TestStatusOfTheBus(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	submitTo(t, c, 5)
	untilPublished(t, c)
	began := time.Now()
	client, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: secret(t, c, fabric.AdminTokenFile)})
	if err != nil {
		t.Fatal(err)
	}
	defer client.CloseIdle()
	var st entropy.Status
	eventually(t, time.Minute, func() bool { // the status waits only briefly for the streams
		st, err = client.Status(t.Context())
		return err == nil && (st.Bus == nil || !strings.Contains(st.Bus.Problem, "look up the stream"))
	}, func() string { return fmt.Sprintf("the bus is %+v, %v", st.Bus, err) })
	if b := st.Bus; b == nil || !b.Connected || !b.Embedded || b.Problem != "" || b.Address == "" || len(b.Streams) == 0 || b.Since.After(began) || b.Since.Before(began.Add(-time.Hour)) {
		t.Errorf("the bus is %+v", st.Bus)
	}
	if len(st.Relays) != 2 || len(st.Alarms) != 0 {
		t.Errorf("relays %+v, alarms %v", st.Relays, st.Alarms)
	}

	away, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{URL: "nats://127.0.0.1:1"}})
	submitTo(t, away, 5)
	eventually(t, 20*time.Second, func() bool {
		st, err = away.Service().Status(t.Context())
		return err == nil && st.Relays[0].Sink == "bus" && st.Relays[0].Lag >= 5 && st.Relays[0].Problem != ""
	}, func() string { return fmt.Sprintf("the status is %+v, %v", st, err) })
	if b := st.Bus; b.Connected || b.Embedded || b.Problem == "" || b.Address != "nats://127.0.0.1:1" || len(st.Alarms) != 1 || !strings.Contains(st.Alarms[0], "bus") {
		t.Errorf("the bus is %+v, alarms %v", b, st.Alarms)
	}
	off, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{Off: true}})
	if st, err := off.Service().Status(t.Context()); err != nil || st.Bus != nil || len(st.Relays) != 1 {
		t.Errorf("without a bus: %+v %v", st, err)
	}
}

// proves A-4 (bad input): valid messages are still processed after malformed ones have reached the limit on stored dead
// letters. Further malformed messages are published on actions.dlq, with their original bytes.
func TestRubbishWithoutEnd(t *testing.T) {
	testenv.Release(t, "storms")
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	if err := fabric.FillDeadLetters(c); err != nil {
		t.Fatal(err)
	}
	karma := dialPlain(t, c, "karma", token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "karma"}).Token)
	const more = 400 // exceeds the limit on pending messages
	for i := range more {
		karma.publish("actions.requested", fmt.Sprintf("rubbish %d", i))
	}
	karma.publish("actions.requested", `{"id":"good","event_type":"action.requested","attrs":{"command":"nobody"}}`)
	eventually(t, time.Minute, func() bool {
		_, err := c.Service().Action(t.Context(), "good")
		return err == nil
	}, func() string { return "a good request is kept up" })
	found := map[string]bool{}
	var read uint64 // the last sequence number that was read
	eventually(t, 2*time.Minute, func() bool {
		all, err := c.Bus().Read(t.Context(), bus.StreamDeadLetters, read, 1<<20)
		for _, m := range all {
			read = m.Seq
			var e struct{ Attrs bus.DeadLetter }
			if json.Unmarshal(m.Data, &e) == nil && strings.HasPrefix(string(e.Attrs.Data), "rubbish ") && strings.Contains(e.Attrs.Reason, "too many unprocessable messages") {
				found[string(e.Attrs.Data)] = true
			}
		}
		return err == nil && len(found) == more
	}, func() string { return fmt.Sprintf("%d of %d are on actions.dlq", len(found), more) })
}

// hand is an executor that the test drives directly over a raw socket.
type hand struct {
	*plain
	name string
	n    int
}

func newHand(t *testing.T, c *fabric.Control, name, command string) *hand {
	h := &hand{plain: dialPlain(t, c, name, token(t, c, auth.TokenSpec{Role: core.RoleExecutor, Name: name, Commands: []string{command}}).Token), name: name}
	h.subscribe("actions.verdict." + name)
	return h
}

// order fetches the next order (the message that tells an executor to run an action) for a command.
func (h *hand) order(command string) actions.ActionOrder {
	h.t.Helper()
	inbox := "_INBOX_" + h.name + ".pull"
	h.subscribe(inbox)
	request := `{"batch":1,"expires":30000000000}`
	h.send("PUB $JS.API.CONSUMER.MSG.NEXT.ACTIONS_ORDERS.exec-%s %s %d\r\n%s\r\n", command, inbox, len(request), request)
	_, body, refused := h.next()
	var e struct{ Attrs actions.ActionOrder }
	if err := json.Unmarshal([]byte(body), &e); err != nil || refused != "" {
		h.t.Fatalf("no order: %s %s %v", refused, body, err)
	}
	return e.Attrs
}

// says publishes a report of type "action."+typ about the order o, under the executor name in the parameter "as". It
// returns the control plane's verdict on the report, with its message or the NATS server's error.
func (h *hand) says(o actions.ActionOrder, subject, as, typ string) (verdict, message string) {
	h.t.Helper()
	h.n++
	attrs, err := json.Marshal(actions.ActionReport{ActionID: o.ActionID, AttemptID: o.AttemptID, Executor: as, Result: json.RawMessage(`{"by":"` + h.name + `"}`)})
	if err != nil {
		h.t.Fatal(err)
	}
	h.publish(subject, fmt.Sprintf(`{"id":"%s-%d","event_type":"action.%s","attrs":%s}`, h.name, h.n, typ, attrs))
	_, body, refused := h.next()
	var v actions.ActionVerdict
	if refused == "" {
		if err := json.Unmarshal([]byte(body), &v); err != nil {
			h.t.Fatalf("%q: %v", body, err)
		}
	}
	return v.Verdict, v.Message + refused
}

// proves A-1, H-6, S-1: knowing an action's IDs is not enough to end it. A report is refused, and not recorded, if its
// sender:
//   - is an executor of another command, whether or not the action has been accepted yet;
//   - uses another executor's name;
//   - serves the right command, but another executor has already accepted the action.
func TestForgedReports(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	honest, evil, peer := newHand(t, c, "honest", "work"), newHand(t, c, "evil", "other"), newHand(t, c, "peer", "work")
	admin := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	if _, err := c.Service().RequestAction(admin, entropy.ActionRequest{Envelope: []byte(`{"id":"a1","event_type":"action.requested","attrs":{"command":"work"}}`)}); err != nil {
		t.Fatal(err)
	}
	o := honest.order("work")
	forged := func(when string) {
		t.Helper()
		for _, try := range []struct{ subject, as, typ, says string }{
			{"actions.result.evil", "evil", "succeeded", "does not allow the command"},
			{"actions.progress.evil", "evil", "accepted", "does not allow the command"},
			{"actions.result.evil", "honest", "succeeded", "evil sent a report under the name"},
			{"actions.result.honest", "honest", "succeeded", "Permissions Violation"},
		} {
			if verdict, message := evil.says(o, try.subject, try.as, try.typ); verdict != actions.ReportRefused && verdict != "" || !strings.Contains(message, try.says) {
				t.Errorf("%s, %s of %s on %s: %q %q", when, try.typ, try.as, try.subject, verdict, message)
			}
		}
	}
	forged("before it is accepted")
	for _, typ := range []string{"accepted", "started"} {
		if verdict, message := honest.says(o, "actions.progress.honest", "honest", typ); verdict != actions.ReportAccepted {
			t.Fatalf("%s: %s %s", typ, verdict, message)
		}
	}
	forged("while it runs")
	if verdict, message := peer.says(o, "actions.result.peer", "peer", "succeeded"); verdict != actions.ReportRefused {
		t.Errorf("one of the same command: %s %s", verdict, message)
	}
	if verdict, message := honest.says(o, "actions.result.honest", "honest", "succeeded"); verdict != actions.ReportAccepted {
		t.Errorf("the honest one: %s %s", verdict, message)
	}
	forged("after its end")
	a, err := c.Service().Action(admin, "a1")
	if err != nil || a.State != entropy.ActionSucceeded || string(a.Result) != `{"by":"honest"}` || len(a.Attempts) != 1 || a.Attempts[0].Executor != "honest" {
		t.Errorf("%+v %v", a, err)
	}
	for _, e := range journaled(t, c) {
		if strings.Contains(string(e.Attrs), `"evil"`) && e.EntityID == "action:a1" {
			t.Errorf("it is recorded: %s", e.Attrs)
		}
	}
	if letters := openLetters(t, c); len(letters) != 0 {
		t.Errorf("%d dead letters", len(letters))
	}
}
