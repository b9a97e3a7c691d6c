package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// actorWorker is a worker that can run actors.
func (l *lab) actorWorker(slots int) *node {
	n := l.worker("w")
	n.reg.Labels, n.reg.Slots = map[string]string{}, slots
	n.register()
	return n
}

// tokenOf returns a context for calls that the running job h makes itself, such as submitting a child. The context
// authenticates the caller as that job, with the assignment ID of its attempt as the token.
func tokenOf(h entropy.Held) context.Context {
	return core.WithPrincipal(context.Background(), core.Principal{Role: core.RoleJob, Name: string(h.JobID), Token: string(h.AssignmentID)})
}

func (l *lab) spawn(ctx context.Context, spec entropy.JobSpec) (entropy.JobID, error) {
	spec.Command = []string{"true"}
	r, err := l.sys.Submit(ctx, []entropy.Submission{{Spec: spec}})
	if err != nil {
		return "", err
	}
	return r[0].ID, r[0].Err()
}

func (l *lab) child(ctx context.Context, spec entropy.JobSpec) entropy.JobID {
	l.t.Helper()
	id, err := l.spawn(ctx, spec)
	l.wantCode(err, "")
	return id
}

func (l *lab) send(to entropy.JobID, body, key string) (uint64, error) {
	sent, err := l.sys.Send(context.Background(), to, jobs.Outgoing{Body: json.RawMessage(body), Key: key})
	return sent.Number, err
}

// A cancel reaches the descendants of a child that has succeeded, even if the control plane dies before it has canceled
// any of them.
func TestCancelDescendsAfterARestart(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		root := l.submit(entropy.JobSpec{Actor: true})
		l.child(tokenOf(w.run()), entropy.JobSpec{Actor: true})
		middle := w.run()
		leaf := l.child(tokenOf(middle), entropy.JobSpec{})
		w.complete(middle, jobs.OutcomeSucceeded)
		l.want(leaf, entropy.Pending)

		l.journal.set(func(c core.Change) error {
			if c.Entity == "job:"+string(leaf) {
				return entropy.Errorf(entropy.CodeDiskFull, "full")
			}
			return nil
		})
		_, err := l.sys.Cancel(context.Background(), root, entropy.Operation{})
		l.wantCode(err, "")
		l.want(leaf, entropy.Pending)
		l.crash()
		l.want(leaf, entropy.Canceled)
		l.want(middle.JobID, entropy.Succeeded)
	})
}

// If a job was submitted without --actor, its children record it as their parent but are not canceled with it. If such
// a child is waiting for the worker slot that its parent occupies, Explain suggests --actor.
func TestChildrenOfOrdinaryJobs(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		parent := l.submit(entropy.JobSpec{})
		h := w.run()
		child := l.child(jobs.WithSpawner(context.Background(), jobs.Spawner{JobID: parent, AssignmentID: h.AssignmentID}), entropy.JobSpec{})
		synctest.Wait()
		x, err := l.sys.Explain(context.Background(), child)
		if text := fmt.Sprint(x); err != nil || !strings.Contains(text, "deadlock") || !strings.Contains(text, "--actor") {
			t.Errorf("explain: %+v, %v", x, err)
		}
		_, err = l.sys.Cancel(context.Background(), parent, entropy.Operation{})
		l.wantCode(err, "")
		w.complete(h, jobs.OutcomeStopped)
		l.want(parent, entropy.Canceled)
		if j := l.want(child, entropy.Pending); j.Parent() != parent || j.Ancestors() != nil {
			t.Errorf("the child's lineage is %+v", j.Lineage)
		}
	})
}

func TestChildrenHaveNoMoreThanTheirParent(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		l.submit(entropy.JobSpec{Actor: true, Tenant: "blue", Priority: 5})
		token := tokenOf(w.run())
		for _, spec := range []entropy.JobSpec{{Tenant: "red"}, {Priority: 6}, {Secrets: map[string]string{"KEY": "key"}}} {
			_, err := l.spawn(token, spec)
			l.wantCode(err, entropy.CodeForbidden)
		}
		for range jobs.MaxDepth {
			if j := l.job(l.child(token, entropy.JobSpec{Actor: true})); j.TenantName() != "blue" {
				t.Fatalf("the child's tenant is %s", j.TenantName())
			}
			token = tokenOf(w.run()) //nolint:fatcontext // it is a new context, not a nested one
		}
		_, err := l.spawn(token, entropy.JobSpec{})
		l.wantCode(err, entropy.CodeTooLarge)
	})
}

// Messages arrive in order, whether they were sent while the job was held, queued or disconnected. An attempt may start
// reading at any message that is not marked as done, and a superseded attempt changes nothing.
func TestMailOutlivesAttempts(t *testing.T) {
	inLab(t, func(l *lab) {
		w, ctx := l.actorWorker(1), context.Background()
		id := l.submit(entropy.JobSpec{Actor: true})
		send := func(n uint64) {
			t.Helper()
			if got, err := l.send(id, fmt.Sprint(n), fmt.Sprint("key ", n)); got != n || err != nil {
				t.Fatalf("message %d got the number %d, %v", n, got, err)
			}
		}
		_, err := l.sys.Hold(ctx, id, entropy.Operation{})
		l.wantCode(err, "")
		send(1)
		_, err = l.sys.Release(ctx, id, entropy.Operation{})
		l.wantCode(err, "")
		send(2)
		first := tokenOf(w.run())
		l.pass(time.Minute)
		send(3)
		_, err = l.spawn(first, entropy.JobSpec{})
		l.wantCode(err, entropy.CodeUnavailable) // its worker may still return

		l.crash()
		send(2) // a repeat
		_, err = l.send(id, "99", "key 2")
		l.wantCode(err, entropy.CodeConflict)
		w.held = nil
		w.register()
		second := tokenOf(w.run())
		for after, want := range []string{"123", "23", "3", ""} {
			page, err := l.sys.Receive(second, jobs.MailQuery{JobID: id, After: new(uint64(after))})
			got := ""
			for _, m := range page.Messages {
				got += string(m.Body)
			}
			if got != want || err != nil {
				t.Errorf("after message %d come %q, %v; want %q", after, got, err, want)
			}
		}

		version := l.job(id).Version
		_, err = l.spawn(first, entropy.JobSpec{})
		l.wantCode(err, entropy.CodeSuperseded)
		l.wantCode(l.sys.Reply(first, id, 1, jobs.MailReply{Body: json.RawMessage("0")}), entropy.CodeSuperseded)
		l.wantCode(l.sys.DoneWithMail(first, id, jobs.MailDone{Through: 3}), entropy.CodeSuperseded)
		if l.job(id).Version != version {
			t.Error("a superseded attempt changed the job")
		}

		for _, body := range []string{`"first"`, `"second"`} {
			l.wantCode(l.sys.Reply(second, id, 3, jobs.MailReply{Body: json.RawMessage(body)}), "")
		}
		if reply, err := l.sys.AwaitReply(ctx, id, 3, 0); string(reply.Body) != `"first"` {
			t.Errorf("the reply is %s, %v", reply.Body, err)
		}
		l.wantCode(l.sys.DoneWithMail(second, id, jobs.MailDone{Through: 2}), "")
		_, err = l.sys.Receive(second, jobs.MailQuery{JobID: id, After: new(uint64(1))})
		l.wantCode(err, entropy.CodeConflict)
	})
}

func TestMailboxLimits(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		id := l.submit(entropy.JobSpec{Actor: true})
		h := w.run()
		_, err := l.send(l.submit(entropy.JobSpec{}), "1", "")
		l.wantCode(err, entropy.CodeInvalid)
		for body, code := range map[string]entropy.Code{"": entropy.CodeInvalid, "1 2": entropy.CodeInvalid, "\"\xff\"": entropy.CodeInvalid,
			`"` + strings.Repeat("x", jobs.MaxMailBody-1) + `"`: entropy.CodeTooLarge} {
			_, err = l.send(id, body, "")
			l.wantCode(err, code)
		}
		for range jobs.MaxMailbox {
			_, err = l.send(id, "1", "")
			l.wantCode(err, "")
		}
		l.crash()
		_, err = l.send(id, "1", "")
		l.wantCode(err, entropy.CodeConflict)
		l.wantCode(l.sys.DoneWithMail(tokenOf(h), id, jobs.MailDone{Through: 1}), "")
		if number, err := l.send(id, "1", ""); number != jobs.MaxMailbox+1 {
			t.Errorf("after room was made: message %d, %v", number, err)
		}
	})
}

// A job's actor caches "not found" when a message arrives before the job exists. The job must still start if it is then
// created by an atomic submission, which bypasses that actor.
func TestJobStartsAfterAnEarlyMessage(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		_, err := l.send("first", "1", "")
		l.wantCode(err, entropy.CodeNotFound)
		l.all(entropy.Submission{ID: "first", Spec: once()}, entropy.Submission{ID: "second", Spec: once("first")})
		if h := w.run(); h.JobID != "first" {
			t.Errorf("job %s started", h.JobID)
		}
	})
}

// A repeated signal order cannot signal a job twice: a worker must answer the order before it sends the signal, and
// only the first answer is accepted.
func TestRepeatedSignalOrder(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		id := l.submit(entropy.JobSpec{})
		signal := func() error { return l.sys.Signal(context.Background(), id, jobs.SignalRequest{Signal: "usr1"}) }
		l.wantCode(signal(), entropy.CodeConflict) // a signal for a job that is not running is refused, not queued
		w.run()
		done := make(chan error)
		go func() { done <- signal() }()
		reply, err := l.sys.TunnelOrders(w.ctx, jobs.TunnelPoll{Wait: entropy.Duration(time.Second)})
		if err != nil || len(reply.Orders) != 1 || reply.Orders[0].Signal != "SIGUSR1" {
			t.Fatalf("the orders are %+v, %v", reply, err)
		}
		conn, err := l.sys.AnswerTunnel(w.ctx, reply.Orders[0].ID)
		l.wantCode(err, "")
		defer conn.Close()
		_, err = l.sys.AnswerTunnel(w.ctx, reply.Orders[0].ID)
		l.wantCode(err, entropy.CodeNotFound)
		fmt.Fprintln(conn, "null")
		l.wantCode(<-done, "")
	})
}
