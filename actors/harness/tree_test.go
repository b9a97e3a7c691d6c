package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// forest models the trees of parent and child jobs in a simulation whose jobs are actors. Each attempt submits the
// job's children, sends messages to its parent, and receives messages until its children have ended.
type forest struct {
	w       *world
	scripts map[entropy.JobID]*script
	doomed  map[entropy.JobID]bool // roots that will be canceled; most of their jobs never exit

	mail  map[entropy.JobID][]string      // the bodies in the journal, by recipient
	ended map[entropy.JobID]time.Duration // when an actor was canceled or failed
}

// script is what every attempt of an actor does.
type script struct {
	children []entropy.Submission
	ids      []entropy.JobID // the children's IDs from the first reply
	detached bool            // the job succeeds without waiting for its children
}

const (
	deepest  = 3 // maximum depth of a tree
	messages = 2 // number of messages from each sender
)

func newForest(w *world) *forest {
	w.shape.jobs, w.shape.keyed, w.shape.policies = 1+w.shape.jobs/4, 0, 0 // no concurrency keys: a parent does not lend its key to a child
	w.shape.longestRun = min(w.shape.longestRun, 2*time.Second)
	return &forest{w: w, scripts: map[entropy.JobID]*script{}, doomed: map[entropy.JobID]bool{},
		mail: map[entropy.JobID][]string{}, ended: map[entropy.JobID]time.Duration{}}
}

// limit sets a policy with limits so tight that waiting parent jobs could use them up and leave no room for their
// children.
func (f *forest) limit() {
	w, slots := f.w, 0
	for _, h := range w.hosts {
		slots += h.slots
	}
	p := entropy.Policy{ReserveAfter: entropy.Duration(time.Second), MaxRetrying: w.rng.IntN(2),
		Queues:  map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: w.rng.IntN(3)}},
		Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: {Weight: 1, MaxRunning: w.rng.IntN(3)}}}
	if slots > 1 && w.chance(.5) {
		p.Gates = []service.Gate{{Slots: slots - 1, Priority: 10}}
	}
	w.note("limits: %+v %+v %+v, max-retrying %d", p.Gates, p.Queues, p.Tenants, p.MaxRetrying)
	w.client.call("policy", func(ctx context.Context, s *actors.System) (any, error) {
		return s.SetPolicy(ctx, p, entropy.Operation{ID: "limits"})
	}, func(_ any, err error) {
		if err != nil && entropy.ErrorCode(err) != entropy.CodeConflict { // a repeated request may find the policy already set
			w.fail("J-7", "the policy: %v", err)
		}
	})
}

// plant makes a client's job the root of a tree, and plans what the client does to it.
func (f *forest) plant(sub *entropy.Submission, at time.Duration) {
	w, id := f.w, sub.ID
	if sub.Spec.Actor = w.chance(.8); !sub.Spec.Actor || id == "" {
		return
	}
	if f.doomed[id] = w.chance(.4); f.doomed[id] {
		w.client.begin(at+w.between(0, w.shape.horizon), func() { w.client.cancel(id, w.name("cancel")) })
	}
	w.client.begin(at+w.between(0, 3*time.Second), func() { f.send(w.client.call, "client", id, 1, 0, func() {}) })
}

// caller repeats a request until its outcome is known.
type caller func(what string, do func(context.Context, *actors.System) (any, error), then func(any, error))

// send sends one sender's messages, starting with the nth. It sends each only after the previous one was acknowledged.
// The argument last is the number that the mailbox gave the previous message.
func (f *forest) send(call caller, from string, to entropy.JobID, n int, last uint64, then func()) {
	if n > messages {
		then()
		return
	}
	body := fmt.Sprintf(`"%s/%d"`, from, n)
	call("send to "+string(to), func(ctx context.Context, s *actors.System) (any, error) {
		return s.Send(ctx, to, jobs.Outgoing{Body: json.RawMessage(body), Key: fmt.Sprint(n)})
	}, func(v any, err error) {
		switch entropy.ErrorCode(err) {
		case "":
			number := v.(jobs.Sent).Number
			f.checkSent(to, body, number, last)
			f.send(call, from, to, n+1, number, then)
		case entropy.CodeConflict:
			f.w.check.Promised("the end of "+string(to), f.w.check.Job(to).Ended != "")
			then()
		case entropy.CodeNotFound: // its submission has not arrived yet
			f.w.client.begin(time.Second, func() { f.send(call, from, to, n, last, then) })
		default:
			f.w.fail(mailKept, "a message to %s was refused: %v", to, err)
		}
	})
}

func (f *forest) scriptOf(j *entropy.Job) *script {
	if s := f.scripts[j.ID]; s != nil {
		return s
	}
	w, s := f.w, &script{detached: j.Parent() != "" && f.w.chance(.3)}
	if len(j.Ancestors()) < deepest {
		for i := range 1 + w.rng.IntN(2) {
			spec := w.drawSpec()
			spec.Actor, spec.Priority = w.chance(.6), min(spec.Priority, j.Spec.Priority)
			s.children = append(s.children, entropy.Submission{Spec: spec, IdempotencyKey: fmt.Sprint(j.ID, "/", i)})
		}
	}
	f.scripts[j.ID] = s
	return s
}

// attempt is one run of a job of a tree.
type attempt struct {
	*forest
	h    *host
	r    *run
	job  *entropy.Job
	exit func() // ends the run
}

// start runs a job's script, and then lets it exit.
func (f *forest) start(h *host, r *run, exit func()) {
	a := &attempt{forest: f, h: h, r: r, job: f.w.check.Job(r.held.JobID).Fold, exit: exit}
	if !a.job.Spec.Actor {
		a.end()
		return
	}
	a.spawn(f.scriptOf(a.job))
}

// end finishes the attempt's script. The run sometimes snoozes, and otherwise exits. In a tree that will be canceled,
// it keeps running instead of exiting, unless its script is detached.
func (a *attempt) end() {
	switch {
	case a.w.chance(.1):
		a.w.tally[Snoozed]++
		a.h.finish(a.r, jobs.Completion{Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonExit, Snooze: true, RetryAfter: entropy.Duration(time.Second)})
	case !a.doomed[a.job.Root()] || a.job.Spec.Actor && a.scriptOf(a.job).detached:
		a.exit()
	}
}

// call repeats a request with the attempt's token. A superseded attempt exits.
func (a *attempt) call(what string, do func(context.Context, *actors.System) (any, error), then func(any, error)) {
	who := core.Principal{Role: core.RoleJob, Name: string(a.job.ID), Token: string(a.r.held.AssignmentID)}
	answered := false
	r := &request{w: a.w, link: &a.h.link, from: a.h.plane, what: what, ctx: core.WithPrincipal(context.Background(), who), limit: 20 * time.Second, do: do,
		heard: func(v any, err error) {
			if answered || a.r.over || !known(err) {
				return
			}
			if answered = true; entropy.ErrorCode(err) == entropy.CodeSuperseded {
				a.h.stop(a.r.held.AssignmentID, entropy.ReasonSuperseded)
				return
			}
			then(v, err)
		}}
	var try func()
	try = func() {
		if !answered && !a.r.over {
			r.send()
			a.w.after(a.h.plane, a.w.between(500*time.Millisecond, 3*time.Second), try)
		}
	}
	try()
}

func (a *attempt) spawn(s *script) {
	if len(s.children) == 0 {
		a.report(s)
		return
	}
	a.call("spawn", func(ctx context.Context, sys *actors.System) (any, error) {
		results, err := sys.Submit(ctx, s.children)
		for _, r := range results {
			if err == nil {
				err = r.Err()
			}
		}
		return results, err
	}, func(v any, err error) {
		if err != nil {
			j := a.w.check.Job(a.job.ID) // its worker will be told to stop it
			a.w.check.Promised(fmt.Sprintf("the cancellation of %s (%v)", j.ID, err), j.CancelAsked)
			return
		}
		a.checkChildren(a.job, s, v.([]entropy.SubmitResult))
		a.report(s)
	})
}

// report sends the attempt's messages to its parent job, and then starts receiving.
func (a *attempt) report(s *script) {
	next := func() { a.receive(0) }
	if s.detached {
		next = a.end
	}
	if a.job.Parent() == "" {
		next()
		return
	}
	a.send(a.call, string(a.job.ID), a.job.Parent(), 1, 0, next)
}

func (a *attempt) receive(after uint64) {
	a.call("receive", func(ctx context.Context, s *actors.System) (any, error) {
		return s.Receive(ctx, jobs.MailQuery{JobID: a.job.ID, After: &after, Limit: 3})
	}, func(v any, err error) {
		if err != nil {
			a.w.fail(mailKept, "%s cannot receive after message %d: %v", a.job.ID, after, err)
			return
		}
		page := v.(jobs.MailPage)
		a.checkPage(a.job.ID, after, page)
		if len(page.Messages) == 0 && page.Children == 0 {
			a.end()
			return
		}
		a.w.after(a.h.plane, time.Second, func() { a.receive(after + uint64(len(page.Messages))) })
	})
}
