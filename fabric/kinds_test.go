package fabric_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
)

// kindLab has the kind "account" of the user "owner".
type kindLab struct{ *admissionLab }

func newKindLab(t *testing.T) kindLab {
	t.Parallel()
	l := kindLab{openAdmissionLab(t, 1, func(*fabric.ControlConfig) {})}
	for _, role := range admissionRoles {
		l.addUser(role)
	}
	l.must(l.define("owner"))
	return l
}

func (l kindLab) define(user string) error {
	return l.as[user].DefineKind(l.t.Context(), "account", entropy.JobSpec{Tenant: "blue", Command: []string{"true"}, Env: map[string]string{"KEY": "of-" + user}})
}

func (l kindLab) send(c *entropy.Client, name string) (entropy.JobID, error) {
	r, err := c.SendNamed(l.t.Context(), jobs.NamedMessage{Tenant: "blue", To: jobs.ActorName{Kind: "account", Name: name}, Body: []byte("1")})
	return r.JobID, err
}

// startActor starts the next job, and returns a client with its token.
func (l kindLab) startActor() (entropy.Held, *entropy.Client) {
	held := l.startJob()
	token, err := fabric.JobToken(l.control, held)
	l.must(err)
	return held, l.dial(token)
}

// runTurns commits the next loan of a runner.
func (l kindLab) runTurns(held entropy.Held, runner *entropy.Client, c jobs.TurnCommit) {
	reply, err := runner.ExchangeLoans(l.t.Context(), held.JobID, jobs.LoanRequest{Want: 1})
	l.must(err)
	l.ok(runner.ExchangeLoans(l.t.Context(), held.JobID, jobs.LoanRequest{Commits: []jobs.LoanCommit{{Loan: reply.Loans[0].ID, Commit: c}}}))
}

// sees reports whether a user finds text in the kinds, jobs or events.
func (l kindLab) sees(user, text string) bool {
	c, ctx := l.as[user], l.t.Context()
	kinds, err := c.Kinds(ctx, "")
	l.must(err)
	page, err := c.Jobs(ctx, entropy.JobFilter{})
	l.must(err)
	actors, err := c.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{jobs.LabelKind: "account"}})
	l.must(err)
	events, err := c.Events(ctx, entropy.EventFilter{Limit: 1000})
	l.must(err)
	all, err := json.Marshal([]any{kinds, page, actors, events})
	l.must(err)
	return strings.Contains(string(all), text)
}

func (l kindLab) end(held entropy.Held, c jobs.Completion) {
	c.JobID, c.AssignmentID, c.SpoolID, c.CompletionSeq = held.JobID, held.AssignmentID, "spool", l.claims
	l.ok(l.worker.Complete(l.t.Context(), jobs.CompleteRequest{Incarnation: l.incarnation, Items: []jobs.Completion{c}}))
}

// proves S-1, S-5: users of the tenant may send, and only the owner and admins may change a kind or see its variables.
func TestKindRights(t *testing.T) {
	l, ctx := newKindLab(t), t.Context()
	for _, role := range admissionRoles {
		user := role.Name
		owns := user == "owner" || user == "admin"
		if l.sees(user, "of-owner") != owns || l.sees(user, jobs.ActorKindDefined) != (user != "stranger") {
			t.Errorf("the %s sees too much or too little", user)
		}
		if err := l.define(user); (err == nil) != owns {
			t.Errorf("the %s redefines: %v", user, err)
		}
		if id, err := l.send(l.as[user], user); (err != nil) != (user == "stranger" || user == "viewer") {
			t.Errorf("the %s sends: %v", user, err)
		} else if j, _ := l.root().Job(ctx, id); err == nil && j.Principal != "person:owner" {
			t.Errorf("the %s created an actor of %s", user, j.Principal)
		}
		if err := l.as[user].DeleteKind(ctx, "blue", "account"); err == nil || (entropy.ErrorCode(err) == entropy.CodeConflict) != owns {
			t.Errorf("the %s deletes: %v", user, err)
		}
	}
	l.must(l.as["stranger"].DefineKind(ctx, "account", entropy.JobSpec{Handler: "own"}))
	for _, tenant := range []string{"", "blue"} {
		if j, err := l.as["stranger"].NamedActor(ctx, tenant, jobs.ActorName{Kind: "account", Name: "owner"}); err == nil {
			t.Errorf("the stranger finds %+v", j)
		}
	}
}

func TestKindTakeover(t *testing.T) {
	l, ctx := newKindLab(t), t.Context()
	l.ok(l.send(l.as["owner"], "ann"))
	held, old := l.startActor()
	l.ok(l.root().RevokeToken(ctx, l.tokens["owner"].ID))
	l.addUser(auth.TokenSpec{Name: "heir", Level: core.RoleUser, Tenant: "blue"})
	if _, err := l.send(l.as["heir"], "ben"); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("a new actor for a removed owner: %v", err)
	}
	l.must(l.define("heir"))
	if _, err := old.Job(ctx, held.JobID); err == nil || l.sees("heir", "of-owner") {
		t.Errorf("the former owner's attempt or variables are still accessible: %v", err)
	}
	l.end(held, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonPreempt})
	held, current := l.startActor()
	if batch, err := current.CommitTurns(ctx, held.JobID, jobs.TurnCommit{}); err != nil || len(batch.Messages) != 1 {
		t.Errorf("the next runner gets %+v, %v", batch, err)
	}
	if page, err := l.as["heir"].Jobs(ctx, entropy.JobFilter{User: "heir", Name: "account/ann"}); err != nil || len(page.Jobs) != 1 || page.Jobs[0].Spec.Env["KEY"] != "of-heir" {
		t.Errorf("the heir's jobs: %+v, %v", page, err)
	}
}

func TestActorsAreNotQueued(t *testing.T) {
	l := newKindLab(t)
	limit(service.TenantPolicy{MaxQueued: 1})(l.admissionLab)
	for _, name := range []string{"ann", "ben", "cem"} {
		l.ok(l.send(l.root(), name))
	}
	l.startActor()
	l.stop()
	l.start()
	l.ok(entropy.Spawn(t.Context(), l.root(), entropy.JobSpec{Tenant: "blue", Command: []string{"true"}}))
}

// A runner reads the actors of its kind and their children, and nothing else.
func TestRunnerTokenReachesItsKind(t *testing.T) {
	l, ctx := newKindLab(t), t.Context()
	own, err := l.send(l.as["owner"], "ann")
	l.must(err)
	held, runner := l.startActor()
	l.runTurns(held, runner, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1,
		Effects: []jobs.TurnEffect{{Start: "child", Spec: &entropy.JobSpec{Command: []string{"true"}}}}}}})
	l.startJob()
	l.add("owner", entropy.Submission{ID: "plain", Spec: entropy.JobSpec{Command: []string{"true"}}, Hold: true})
	other, err := l.as["owner"].SendNamed(ctx, jobs.NamedMessage{To: jobs.ActorName{Kind: "other", Name: "ann"}, Body: []byte("1"),
		Define: &entropy.JobSpec{Command: []string{"true"}}})
	l.must(err)
	for id, may := range map[entropy.JobID]bool{own: true, "child": true, "plain": false, other.JobID: false} {
		if _, err := runner.Job(ctx, id); (err == nil) != may {
			t.Errorf("reading %s: %v", id, err)
		}
	}
	_, single := runner.Cancel(ctx, own, entropy.Operation{})
	_, bulk := runner.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbCancel, IDs: []entropy.JobID{own}})
	_, found := runner.NamedActor(ctx, "", jobs.ActorName{Kind: "other", Name: "ann"})
	page, err := runner.Jobs(ctx, entropy.JobFilter{Parent: own})
	if single == nil || bulk == nil || found == nil || err != nil || len(page.Jobs) != 1 {
		t.Errorf("canceling its actor: %v, %v; finding another kind's: %v; listing children: %+v, %v", single, bulk, found, page.Jobs, err)
	}
}

func TestTokenReachesItsOwnersActors(t *testing.T) {
	l, ctx := newKindLab(t), t.Context()
	spec := entropy.JobSpec{Command: []string{"true"}, Actor: true}
	for _, user := range []string{"owner", "colleague", "stranger"} {
		l.add(user, entropy.Submission{ID: entropy.JobID(user), Spec: spec, Hold: true})
	}
	for _, spec.Persistent = range []bool{true, false} {
		l.add("owner", entropy.Submission{Spec: spec})
		_, actor := l.startActor()
		for _, to := range []entropy.JobID{"owner", "colleague", "stranger"} {
			_, sendErr := actor.Send(ctx, to, jobs.Outgoing{Body: []byte("1")})
			_, askErr := actor.AwaitReply(ctx, to, 1, 0)
			_, readErr := actor.Job(ctx, to)
			if may := to == "owner"; (sendErr == nil) != may || (askErr == nil) != may || readErr == nil {
				t.Errorf("persistent=%t, to %s: %v, %v, %v", spec.Persistent, to, sendErr, askErr, readErr)
			}
		}
		child := entropy.Submission{Spec: entropy.JobSpec{Command: spec.Command, Persistent: true}, Hold: true}
		results, err := actor.Submit(ctx, []entropy.Submission{child})
		if (err == nil && results[0].Err() == nil) != spec.Persistent {
			t.Errorf("persistent=%t, a persistent child: %v, %v", spec.Persistent, results, err)
		}
		if spec.Persistent { // a send starts a runner, which startActor would take for the next actor
			continue
		}
		if _, err := l.send(actor, "ann"); err != nil {
			t.Errorf("persistent=%t, to a kind: %v", spec.Persistent, err)
		}
	}
}

func TestTurnDataIsHiddenFromViewers(t *testing.T) {
	l := newKindLab(t)
	l.ok(l.send(l.as["owner"], "ann"))
	l.ok(l.send(l.as["owner"], "ann"))
	held, runner := l.startActor()
	l.runTurns(held, runner, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reply: []byte(`"confidential"`)}},
		Error: "confidential", RetryAfter: new(entropy.Duration(time.Hour))})
	for user, want := range map[string]bool{"owner": true, "viewer": false, "stranger": false} {
		j, _ := l.as[user].NamedActor(t.Context(), "blue", jobs.ActorName{Kind: "account", Name: "ann"})
		if l.sees(user, "confidential") && !want || (j != nil && (j.Actor.LastError != "" || j.Actor.Turns != nil)) != want {
			t.Errorf("the %s sees too much or too little", user)
		}
	}
}

// A key expires without a retention rule, but only once it is old and its message is handled.
func TestMessageKeysExpire(t *testing.T) {
	l, ctx := newKindLab(t), t.Context()
	sendAfter := func(days int, want uint64) {
		t.Helper()
		l.ok(fabric.PruneAt(ctx, l.control, time.Now().Add(time.Duration(days)*oneDay), false))
		r, err := l.as["owner"].SendNamed(ctx, jobs.NamedMessage{To: jobs.ActorName{Kind: "account", Name: "ann"}, Body: []byte("1"), Key: "key"})
		if err != nil || r.Number != want {
			t.Fatalf("got message %d, want %d; error %v", r.Number, want, err)
		}
	}
	l.changeRetention(func(r *service.Retention) { *r = service.Retention{} })
	sendAfter(0, 1)
	sendAfter(31, 1)
	held, actor := l.startActor()
	l.runTurns(held, actor, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1}}})
	sendAfter(29, 1)
	sendAfter(31, 2)
}
