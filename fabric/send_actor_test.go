package fabric_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/local"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/job"
)

// serveEcho runs a worker for the kind "echo", whose actors reply with the message, or reject one that begins with "reject".
func serveEcho(t *testing.T, c *fabric.Control) {
	serveKind(t, c, job.DefineActor[int, string]("echo").Serve(func(_ *job.Turn, _ *int, m string) (any, error) {
		if strings.HasPrefix(m, "reject") {
			return nil, job.Permanent(errors.New(m))
		}
		return m, nil
	}))
}

func serveKind(t *testing.T, c *fabric.Control, echo job.Handler) {
	conf := fabric.WorkerConfig{Name: "echo", Control: c, DataDir: t.TempDir(), Logger: testLogger()}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := fabric.Serve(ctx, conf, echo); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
}

// sendLab has a bus, and the kind "account" in the tenant "blue". Its actors run only if the test runs their turns.
type sendLab struct{ kindLab }

func newSendLab(t *testing.T, configure ...func(*fabric.ControlConfig)) sendLab {
	t.Parallel()
	l := sendLab{kindLab{openAdmissionLab(t, 1, func(c *fabric.ControlConfig) {
		c.Bus.Off = false
		for _, f := range configure {
			f(c)
		}
	})}}
	for _, role := range admissionRoles {
		l.addUser(role)
	}
	l.must(l.define("owner"))
	return l
}

func (l sendLab) addProducer(name string, commands ...string) {
	made, err := l.root().CreateToken(l.t.Context(), auth.TokenSpec{Role: core.RoleProducer, Name: name, Commands: commands})
	l.must(err)
	l.tokens[name], l.as[name] = made, l.dial(made.Token)
}

// toAccount returns the attrs of a message to an account. The argument more holds further arguments.
func toAccount(name, more string) string {
	return `"command":"send_actor","args":{"tenant":"blue","to":{"kind":"account","name":"` + name + `"},"body":1` + more + `}`
}

func forEach(attrs string) string {
	return `"command":"for_each","args":{"entities":["site:1"],"action":{` + attrs + `}}`
}

// request requests an action. The argument fields holds further fields of the envelope, each followed by a comma.
func (l sendLab) request(who, id, fields, attrs string) (entropy.ActionResult, error) {
	envelope := `{"id":"` + id + `",` + fields + `"event_type":"action.requested","attrs":{` + attrs + `}}`
	return l.as[who].RequestAction(l.t.Context(), entropy.ActionRequest{Envelope: []byte(envelope)})
}

// accepted is like request, and returns the action's ID.
func (l sendLab) accepted(who, id, fields, attrs string) entropy.ActionID {
	l.t.Helper()
	r, err := l.request(who, id, fields, attrs)
	l.must(err)
	return r.Action.ID
}

// ends waits for an action to end, and checks its state.
func (l sendLab) ends(id entropy.ActionID, want actions.ActionState) (a entropy.ActionInfo) {
	l.t.Helper()
	await.Until(l.t, "the end of action "+string(id), func() (ended bool) {
		var err error
		a, err = l.control.Service().WaitAction(l.t.Context(), id, time.Second)
		return err == nil && a.State.Terminal()
	})
	if a.State != want {
		l.t.Fatalf("action %s is %s, want %s: %s", id, a.State, want, a.Message)
	}
	return a
}

// received returns the number of messages that an account has received.
func (l sendLab) received(name string) uint64 {
	j, err := l.as["admin"].NamedActor(l.t.Context(), "blue", jobs.ActorName{Kind: "account", Name: name})
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return 0
	}
	if l.must(err); j.Principal != "person:owner" {
		l.t.Errorf("account %s belongs to %s", name, j.Principal)
	}
	return j.Mail().Last
}

// handle runs the first turn of the only waiting actor.
func (l sendLab) handle(result jobs.TurnResult) {
	held, actor := l.startActor()
	l.runTurns(held, actor, jobs.TurnCommit{Turns: []jobs.TurnResult{result}})
}

// An ask whose turn fails leaves a dead letter that does not quote the error, and its replay runs the turn again.
func TestSendActorRunsAFailedTurnAgain(t *testing.T) {
	l := newSendLab(t)
	var down atomic.Bool
	down.Store(true)
	serveKind(t, l.control, job.DefineActor[int, string]("echo").Serve(func(_ *job.Turn, _ *int, m string) (any, error) {
		if down.Load() {
			return nil, errors.New(m)
		}
		return m, nil
	}))
	l.must(job.DefineActor[int, string]("echo").Define(t.Context(), l.as["admin"]))
	id := l.accepted("admin", "ask", "", `"command":"send_actor","args":{"to":{"kind":"echo","name":"a"},"body":"private","wait":"10m"}`)
	if a := l.ends(id, actions.ActionFailed); !strings.Contains(a.Message, "had no effect") || strings.Contains(a.Message, "private") {
		t.Errorf("the action failed with %q", a.Message)
	}
	down.Store(false)
	r, err := l.as["admin"].ReplayDeadLetter(t.Context(), string(id), entropy.Operation{})
	if l.must(err); !strings.Contains(string(l.ends(r.Action.ID, entropy.ActionSucceeded).Result), `"reply":"private"`) {
		t.Error("the replay has no reply")
	}
}

// proves S-1: send_actor reaches only the actors that its requester may send to, however it is requested.
func TestSendActorRights(t *testing.T) {
	l, ctx := newSendLab(t), t.Context()
	l.addProducer("granted", "send_actor:blue/account", "for_each", "paint")
	l.addProducer("star", "*")
	l.addProducer("plain")
	l.addProducer("named", "send_actor", "for_each", "paint")
	l.addProducer("elsewhere", "send_actor:red/account", "send_actor:blue/other", "for_each", "paint")
	for who := range l.as {
		may := strings.Contains("owner colleague operator admin granted", who)
		for way, attrs := range map[string]string{"direct": toAccount(who, ""), "each": forEach(toAccount(who, "")),
			"after": `"command":"paint","ttl_sec":1,"on_failure":{` + toAccount(who, "") + `}`} {
			if _, err := l.request(who, who+way, "", attrs); (err == nil) != may || !may && entropy.ErrorCode(err) != entropy.CodeForbidden {
				t.Errorf("%s by %s: %v", way, who, err)
			}
		}
	}
	for _, who := range strings.Fields("owner colleague operator admin granted") {
		await.Until(t, "three messages from "+who, func() bool { return l.received(who) == 3 })
	}
	if _, err := l.request("granted", "default", "", strings.Replace(toAccount("a", ""), "blue", "default", 1)); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("a message to the default tenant: %v", err)
	}
	for _, grant := range []string{"send_actor:blue", "send_actor:*/account", "send_actor:blue/*", "send_actor:blue/account/ann"} {
		if _, err := l.root().CreateToken(ctx, auth.TokenSpec{Role: core.RoleProducer, Commands: []string{grant}}); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("the grant %s: %v", grant, err)
		}
	}
	_, l.as["actor"] = l.startActor()
	if _, err := l.request("actor", "by-actor", "", toAccount("a", "")); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("an actor's token: %v", err)
	}

	// The right is checked again when the action runs.
	for _, who := range []string{"granted", "colleague"} {
		id := l.accepted(who, "late-"+who, "", toAccount("late", "")+`,"approval":true`)
		l.ok(l.root().RevokeToken(ctx, l.tokens[who].ID))
		l.ok(l.as["admin"].SetAction(ctx, id, actions.ActionApprove, entropy.Operation{}))
		l.ends(id, actions.ActionFailed)
	}
	l.ok(l.request("owner", "dry", "", toAccount("late", "")+`,"dry_run":true`))
	if l.ends("dry", entropy.ActionSucceeded); l.received("late") != 0 {
		t.Error("a refused action or a dry run has sent its message")
	}
}

// proves A-1: replays, of replays and of a for_each too, store no second message and get the first one's reply.
func TestSendActorReplayKeepsItsKey(t *testing.T) {
	l, ctx := newSendLab(t), t.Context()
	l.addProducer("shop", "send_actor:blue/account", "for_each")
	l.addProducer("rival", "send_actor:blue/account")
	replay := func(id entropy.ActionID, want actions.ActionState) entropy.ActionInfo {
		r, err := l.as["operator"].ReplayDeadLetter(ctx, string(id), entropy.Operation{})
		l.must(err)
		return l.ends(r.Action.ID, want)
	}
	ask := toAccount("ann", `,"wait":"10ms"`)
	first := l.ends(l.accepted("shop", "ask", "", ask), actions.ActionFailed).ID
	second := replay(replay(first, actions.ActionFailed).ID, actions.ActionFailed)
	each := l.ends(l.accepted("shop", "each", "", forEach(ask)), actions.ActionFailed).ID
	again := replay(replay(each, actions.ActionFailed).ID, actions.ActionFailed)
	replay(actions.EachID(again.ID, "site:1"), actions.ActionFailed)
	if n := l.received("ann"); n != 2 {
		t.Errorf("two actions and their replays stored %d messages", n)
	}

	l.handle(jobs.TurnResult{Number: 1, Reply: []byte(`"private"`)})
	await.Until(t, "the turn", func() bool {
		j, err := l.as["admin"].NamedActor(ctx, "blue", jobs.ActorName{Kind: "account", Name: "ann"})
		return err == nil && j.Mail().Done == 1
	})
	last := replay(second.ID, entropy.ActionSucceeded)
	if !strings.Contains(string(last.Result), `"number":1,"reply":"private"`) {
		t.Errorf("the last replay has the result %s", last.Result)
	}
	for who, sees := range map[string]bool{"operator": false, "admin": true} {
		if a, err := l.as[who].Action(ctx, last.ID); err != nil || strings.Contains(string(a.Result), "private") != sees {
			t.Errorf("%s sees %s, %v", who, a.Result, err)
		}
	}
	claim := l.accepted("rival", "claim", `"entropy_replay_of":"`+string(first)+`",`, ask)
	if a := l.ends(claim, actions.ActionFailed); !strings.Contains(string(a.Result), `"number":3`) {
		t.Errorf("a producer that names another action gets %s", a.Result)
	}
	if r, err := l.request("rival", string(last.ID), "", ask); err != nil || r.Duplicate {
		t.Errorf("a producer that uses another's ID gets %s, %v", r.Action.Result, err)
	}
}

// proves: asks that wait for one actor delay no other action, outlast a restart, and report to their producer.
func TestSendActorWaitsApart(t *testing.T) {
	l := newSendLab(t)
	l.addProducer("shop", "send_actor:blue/account")
	const asks = 70 // more than the slots of any other command
	var ids [asks]entropy.ActionID
	for i := range asks {
		ids[i] = l.accepted("shop", fmt.Sprint("ask", i), fmt.Sprintf(`"entity_id":"device:%d",`, i), toAccount("ann", `,"wait":"10m"`))
		await.Until(t, "the ask is stored", func() bool { return i > 0 && i < asks-1 || l.received("ann") == uint64(i+1) })
	}
	l.stop()
	l.start()
	l.register()
	for who, made := range l.tokens {
		l.as[who] = l.dial(made.Token)
	}
	p := dialPlain(t, l.control, "shop", l.tokens["shop"].Token)
	p.subscribe("actions.result")
	p.ready(2)
	l.handle(jobs.TurnResult{Number: 1, Reject: "no funds"})
	if _, event, _ := p.next(); !strings.Contains(event, `"rejected":"no funds"`) || !strings.Contains(event, `"kind":"actor_rejected"`) {
		t.Errorf("the producer is told %s", event)
	}
	l.ends(ids[0], actions.ActionFailed)
	if _, err := l.as["admin"].DeadLetter(t.Context(), string(ids[0])); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("a rejection has a dead letter: %v", err)
	}
	for id, attrs := range map[string]string{"other-actor": toAccount("ben", ""), "other-command": `"command":"submit_job","args":{"spec":{"command":["true"]}}`} {
		l.ok(l.request("admin", id, `"entity_id":"device:1",`, attrs))
		l.ends(entropy.ActionID(id), entropy.ActionSucceeded)
	}
	if n := l.received("ann"); n != asks {
		t.Errorf("%d asks stored %d messages", asks, n)
	}
}

// proves A-6: a user's own send_actor keeps its executor, its arguments and its permissions.
func TestOwnCommandNamedSendActor(t *testing.T) {
	const own = `"command":"send_actor","args":{"to":"stage","body":"lines"}`
	check := func(l sendLab, allowed, by string) {
		l.addProducer("star", "*")
		l.addProducer("named", "send_actor")
		l.addProducer("plain")
		l.addProducer("granted", "send_actor:blue/account")
		for _, who := range []string{"star", "named", "plain", "granted", "stranger"} {
			if _, err := l.request(who, who, "", own); (err == nil) != strings.Contains(allowed, who) {
				l.t.Errorf("%s: %v", who, err)
			} else if err == nil && l.ends(entropy.ActionID(who), entropy.ActionSucceeded).Attempts[0].Executor != by {
				l.t.Errorf("the action of %s was not run by %s", who, by)
			}
		}
		if a, err := l.as["viewer"].Action(l.t.Context(), "star"); err != nil || !strings.Contains(string(a.Spec.Args), "lines") {
			l.t.Errorf("a viewer sees %s, %v", a.Spec.Args, err)
		}
	}
	t.Run("local", func(t *testing.T) {
		check(newSendLab(t, func(c *fabric.ControlConfig) {
			c.Executors.Local = &local.Config{Commands: map[string]local.Command{"send_actor": {Argv: []string{"/bin/echo", "{to}", "{body}"},
				Args: map[string]string{"to": "[a-z]+", "body": "[a-z]+"}}}}
		}), "star named", "fabric")
	})
	t.Run("external", func(t *testing.T) {
		l := newSendLab(t)
		made := token(t, l.control, auth.TokenSpec{Role: core.RoleExecutor, Name: "agency", Commands: []string{"send_actor"}})
		x := executor.New(executor.Config{Name: "agency", URL: l.control.BusURL(), User: "agency", Password: made.Token, Logger: testLogger()})
		x.Handle("send_actor", func(context.Context, *executor.Task) (any, error) { return "sent", nil })
		var running sync.WaitGroup
		running.Go(func() { _ = x.Run(t.Context()) }) // the actions show whether it has run
		t.Cleanup(running.Wait)
		check(l, "star named plain stranger", "agency")
	})
}

// proves A-1: a cancel ends the wait of an ask, and says that its message is stored.
func TestSendActorCancelEndsTheWait(t *testing.T) {
	l := newSendLab(t)
	id := l.accepted("owner", "ask", "", toAccount("ann", `,"wait":"10m"`)+`,"heartbeat_sec":6`)
	await.Until(t, "the ask is stored", func() bool { return l.received("ann") == 1 })
	l.ok(l.as["owner"].SetAction(t.Context(), id, actions.ActionCancel, entropy.Operation{}))
	if a := l.ends(id, actions.ActionCanceled); !strings.Contains(a.Message, "message 1 is stored") {
		t.Errorf("the canceled ask says %q", a.Message)
	}
}
