package fabric_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric"
)

// publishBinary publishes a CloudEvent in binary mode. Attributes are NAME=VALUE.
func (p *plain) publishBinary(subject, body string, attributes ...string) {
	head := "NATS/1.0\r\nce-specversion: 1.0\r\n"
	for _, a := range attributes {
		name, value, _ := strings.Cut(a, "=")
		head += "ce-" + name + ": " + value + "\r\n"
	}
	head += "\r\n"
	p.send("HPUB %s %d %d\r\n%s%s\r\n", subject, len(head), len(head)+len(body), head, body)
}

// proves A-2, E-1: CloudEvents work as action requests and as events, in both structured and binary mode. The dead
// letter of an invalid one holds the whole event, including its id and type.
func TestCloudEventsFromTheBus(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	karma := dialPlain(t, c, "karma", token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "karma"}).Token)
	const requested, data = "io.entropy.action.requested", `{"command":"call_supplier","args":{"slot":"16:30"}}`
	karma.publish("actions.requested", `{"specversion":"1.0","id":"structured","source":"/karma?component=rules","type":"`+requested+`","subject":"slot:1","tenant":"foo","data":`+data+`}`)
	karma.publishBinary("actions.requested", data, "id=binary", "source=/karma?component=rules", "type="+requested, "subject=slot:1", "tenant=foo")
	karma.publishBinary("actions.requested", data, "id=wrong", "type="+requested)
	for _, id := range []entropy.ActionID{"structured", "binary"} {
		var a entropy.ActionInfo
		eventually(t, time.Minute, func() (ok bool) { a, _ = c.Service().Action(ctx, id); return a.ID != "" }, func() string { return fmt.Sprintf("%s is not there", id) })
		if a.Spec.Command != "call_supplier" || string(a.Spec.Args) != `{"slot":"16:30"}` || a.Target != "slot:1" || a.Tags["tenant"] != "foo" {
			t.Errorf("%s: %+v", id, a)
		}
	}
	eventually(t, time.Minute, func() bool { return len(openLetters(t, c)) == 1 }, func() string { return "no dead letter" })
	letter, err := c.Service().DeadLetter(ctx, openLetters(t, c)[0].ID)
	if err != nil || !strings.Contains(letter.Message, "it has no source") || !strings.Contains(string(letter.Raw), `"id":"wrong"`) || !strings.Contains(string(letter.Raw), requested) {
		t.Errorf("the dead letter: %v, %s, %s", err, letter.Message, letter.Raw)
	}

	shop := dialPlain(t, c, "shop", token(t, c, auth.TokenSpec{Role: core.RoleSource, Name: "shop"}).Token)
	shop.publish("events.normalized", `{"specversion":"1.0","id":"1","source":"/shop","type":"com.example.paid","subject":"order:7","data":{"sum":1}}`)
	shop.publishBinary("events.normalized.shop", `{"sum":2}`, "id=2", "source=/shop", "type=com.example.paid", "subject=order:7")
	eventually(t, time.Minute, func() bool {
		page, err := c.Ingest().Ledger(t.Context(), entropy.LedgerFilter{Entity: "order:7", Types: []string{"com.example.paid"}})
		return err == nil && len(page.Entries) == 2
	}, func() string { return "the events do not arrive" })
}

// proves A-2: requests from two sources may have the same id. Each source gets its own action, and repeating a request
// returns that source's action.
func TestSameIDFromTwoSources(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	ask := func(source, slot string) (entropy.ActionResult, error) {
		return c.Service().RequestAction(ctx, entropy.ActionRequest{Envelope: fmt.Appendf(nil,
			`{"id":"1","event_type":"action.requested","entity_id":"slot:%s","source":{"system":%q},"attrs":{"command":"call_supplier"}}`, slot, source)})
	}
	ids := map[entropy.ActionID]bool{}
	for _, r := range [][2]string{{"karma", "1"}, {"shop", "1"}, {"bank", "2"}} {
		first, err := ask(r[0], r[1])
		again, errAgain := ask(r[0], r[1])
		if err != nil || errAgain != nil || first.Duplicate || !again.Duplicate || again.Action.ID != first.Action.ID || (first.Action.ID == "1") != (r[0] == "karma") {
			t.Fatalf("%s: %+v, %v; again %+v, %v", r[0], first, err, again, errAgain)
		}
		ids[first.Action.ID] = true
		if _, err := ask(r[0], "other"); entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Errorf("%s, with other content: %v", r[0], err)
		}
	}
	if len(ids) != 3 {
		t.Errorf("the actions are %v", ids)
	}
}
