package fabric_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/local"
	"github.com/entropy-fabric/entropy/fabric"
)

// proves S-1, A-1: over HTTP and NATS, a producer may request the commands that its token lists. If it lists none, the
// producer may request only commands that neither run programs nor affect jobs. A requester cannot approve its own action.
func TestProducersCommands(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(),
		Executors: all.Config{Local: &local.Config{Commands: map[string]local.Command{"rotate": {Argv: []string{"/bin/true"}}}}}})
	client := func(commands ...string) *entropy.Client {
		cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: token(t, c, auth.TokenSpec{Role: core.RoleProducer, Commands: commands}).Token})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.CloseIdle)
		return cl
	}
	ask := func(cl *entropy.Client, attrs string) (entropy.ActionInfo, error) {
		r, err := cl.RequestAction(t.Context(), entropy.ActionRequest{Envelope: json.RawMessage(`{"id":"` + entropy.NewID() + `","event_type":"action.requested","attrs":` + attrs + `}`)})
		return r.Action, err
	}
	plain, named, every := client(), client("submit_job", "call_supplier"), client(actions.AnyCommand)
	for _, x := range []struct {
		who   *entropy.Client
		attrs string
		may   bool
	}{
		{plain, `{"command":"call_supplier"}`, true}, {plain, `{"command":"submit_job"}`, false}, {plain, `{"command":"rotate"}`, false},
		{plain, `{"command":"call_supplier","on_failure":{"command":"cancel_job"}}`, false},
		{named, `{"command":"submit_job","args":{"spec":{}}}`, true}, {named, `{"command":"call_supplier"}`, true}, {named, `{"command":"other"}`, false},
		{every, `{"command":"rotate"}`, true}, {every, `{"command":"restart_job"}`, true},
	} {
		_, err := ask(x.who, x.attrs)
		if (err == nil) != x.may || err != nil && (entropy.ErrorCode(err) != entropy.CodeForbidden || !strings.Contains(entropy.AsError(err).Hint, "--command")) {
			t.Errorf("%s: %v", x.attrs, err)
		}
	}

	p := dialPlain(t, c, "karma", token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "karma"}).Token)
	p.subscribe("_INBOX.answer")
	if a := p.asks(`{"id":"n1","event_type":"action.requested","attrs":{"command":"submit_job"}}`); a.Error == nil || a.Error.Code != entropy.CodeForbidden {
		t.Errorf("over NATS: %+v", a)
	}
	p.publish("actions.requested", `{"id":"n2","event_type":"action.requested","attrs":{"command":"restart_job"}}`)
	refused := func(d *entropy.DeadLetter) bool {
		return strings.Contains(d.Message, "does not allow the command restart_job")
	}
	eventually(t, time.Minute, func() bool { return slices.ContainsFunc(openLetters(t, c), refused) }, // earlier requests left dead letters too
		func() string { return fmt.Sprintf("the dead letters are %+v", openLetters(t, c)) })

	mine, err := ask(plain, `{"command":"call_supplier","approval":true}`)
	if err != nil || mine.State != actions.ActionAwaiting {
		t.Fatalf("%+v, %v", mine, err)
	}
	if _, err := plain.SetAction(t.Context(), mine.ID, actions.ActionApprove, entropy.Operation{ID: "op-1"}); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("it approved its own: %v", err)
	}
	if info, err := plain.WaitAction(t.Context(), mine.ID, 0); err != nil || info.Principal != mine.Principal || !strings.HasPrefix(mine.Principal, "producer:") {
		t.Errorf("it follows its own: %+v, %v", info, err)
	}
}
