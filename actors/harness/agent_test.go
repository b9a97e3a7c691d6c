package harness

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// agent is one run of a host's agent process, from start to crash.
type agent struct {
	h     *host
	w     *world
	plane *plane
	inc   uint64 // incarnation, or 0 if not registered

	session  int // incremented by each registration, which invalidates earlier calls
	beatSeq  uint64
	claimSeq uint64
	claiming bool
	drain    bool
	known    uint64                 // version of the directives
	claimed  []entropy.AssignmentID // assignments neither started nor given back

	ahead   []jobs.Assignment // jobs prefetched before a slot is free
	vacated []entropy.Held    // finished runs whose slots have not yet gone to a prefetched job
	hungry  bool              // a run has ended since the last claim

	claimSent time.Duration  // when the newest claim was first sent
	returns   []jobs.Refusal // grants to return after the registration
}

// startAgent starts the agent process.
func (h *host) startAgent() {
	a := &agent{h: h, w: h.w, plane: &plane{name: string(h.id) + " agent", parent: h.plane}}
	h.agent = a
	a.register()
}

// timeout is how long a short call is awaited.
const timeout = 2 * time.Second

// call sends a request to the control plane and passes either the first answer or a timeout to the callback. The
// callback does not run if the session has ended.
func (a *agent) call(what string, wait time.Duration, do func(ctx context.Context, s *actors.System) (any, error), then func(v any, err error, answered bool)) {
	session, done := a.session, false
	finish := func(v any, err error, answered bool) {
		if done || a.session != session {
			return
		}
		done = true
		if entropy.ErrorCode(err) == entropy.CodeStale && a.inc != 0 {
			a.register()
			return
		}
		then(v, err, answered && entropy.ErrorCode(err) != entropy.CodeUnavailable)
	}
	r := &request{w: a.w, link: &a.h.link, from: a.plane, what: what, ctx: as(core.RoleWorker, string(a.h.id)), limit: wait, do: do,
		heard: func(v any, err error) { finish(v, err, true) }}
	r.send()
	a.w.after(a.plane, wait, func() { finish(nil, nil, false) })
}

// later runs f after a pause, if the session still lasts.
func (a *agent) later(d time.Duration, f func()) {
	session := a.session
	a.w.after(a.plane, d, func() {
		if a.session == session {
			f()
		}
	})
}

// register registers the agent, retrying with the same nonce until it gets an answer.
func (a *agent) register() {
	a.session++
	a.inc, a.beatSeq, a.claimSeq, a.claiming, a.claimed, a.known = 0, 0, 0, false, nil, 0
	a.ahead = nil
	for _, e := range a.h.spool {
		e.sending = false
	}
	h := a.h
	h.recall(math.MaxUint64)
	a.tryRegister(h.registration(h.inventory()))
}

func (h *host) registration(inventory []entropy.Held) jobs.Registration {
	return jobs.Registration{Nonce: h.w.name("nonce"), KeyHash: keyOf(core.RoleWorker, string(h.id)), BootID: h.bootID,
		SpoolID: h.spoolID, Hostname: string(h.id), Slots: h.slots, Labels: h.labels,
		Resources: entropy.Resources{"cpu": h.cpu}, Inventory: inventory}
}

func (a *agent) tryRegister(r jobs.Registration) {
	what := "register " + r.Nonce
	a.call(what, timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return s.Register(ctx, r)
	}, func(v any, err error, answered bool) {
		switch {
		case !answered || entropy.ErrorCode(err) == entropy.CodeUnknown:
			a.later(a.w.between(100*time.Millisecond, time.Second), func() { a.tryRegister(r) })
		case err != nil: // the next try is a new registration
			a.later(a.w.between(100*time.Millisecond, time.Second), a.register)
		default:
			a.registered(v.(jobs.Registered))
		}
	})
}

func (a *agent) registered(r jobs.Registered) {
	a.w.check.registered(a.h, &r)
	a.inc = r.Incarnation
	a.h.recall(0)
	for _, h := range r.Held {
		if h.Verdict == jobs.VerdictStop {
			a.h.stop(h.AssignmentID, entropy.ReasonSuperseded)
		}
	}
	a.beat()
	a.follow()
	a.claim()
	a.report()
}

// beat sends a heartbeat now and another after every interval.
func (a *agent) beat() {
	a.beatSeq++
	b := jobs.Heartbeat{Incarnation: a.inc, Seq: a.beatSeq, Held: a.h.inventory()}
	sent := a.w.now()
	a.call("heartbeat", a.w.shape.heartbeat, func(ctx context.Context, s *actors.System) (any, error) {
		return a.w.heartbeat(ctx, s, a.h, b)
	}, func(v any, err error, answered bool) {
		if answered && entropy.ErrorCode(err) == entropy.CodeDiskFull {
			a.w.fail("H-3", "a heartbeat of %s is not answered: %v", a.h.id, err)
		}
		if !answered || err != nil {
			return
		}
		reply := v.(jobs.HeartbeatReply)
		d := reply.Directives
		for _, held := range b.Held {
			stopped := slices.ContainsFunc(d.Stop, func(s jobs.StopDirective) bool { return s.AssignmentID == held.AssignmentID })
			if r := a.h.running(held.AssignmentID); r != nil && !stopped {
				r.trust = max(r.trust, sent+a.trusted()-reply.Deduct.D())
			}
		}
		a.obey(d)
	})
	a.later(a.w.shape.heartbeat, a.beat)
}

// trusted returns how long the agent may rely on a lease, counted from when it sent the request.
func (a *agent) trusted() time.Duration { return a.w.shape.ttl - time.Second - a.w.shape.ttl/100 }

// follow polls for changes to the directives in an endless loop.
func (a *agent) follow() {
	q := jobs.DirectivesRequest{Incarnation: a.inc, Known: a.known, Wait: entropy.Duration(5 * time.Second)}
	a.call("directives", q.Wait.D()+timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return s.Directives(ctx, q)
	}, func(v any, err error, answered bool) {
		if answered && err == nil {
			d := v.(jobs.Directives)
			a.known = d.Version
			a.obey(d)
		}
		a.later(a.w.between(time.Millisecond, 200*time.Millisecond), a.follow)
	})
}

// obey carries out directives. Doing so twice is harmless.
func (a *agent) obey(d jobs.Directives) {
	resumed := a.drain && !d.Drain
	a.drain = d.Drain
	if d.Recall > a.h.recalled {
		a.w.tally[tally.GrantsRecalled]++
		a.h.recall(d.Recall)
	}
	for _, s := range d.Stop {
		a.h.stop(s.AssignmentID, s.Reason)
	}
	if resumed {
		a.claim()
	}
}

// claim asks for as much work as there is room for.
func (a *agent) claim() {
	a.succeed()
	want, ahead := max(0, a.free()), a.lacksAhead()
	if a.inc == 0 || a.claiming || a.drain || want+ahead == 0 {
		return
	}
	a.claiming, a.hungry, a.claimSent = true, false, a.w.now()
	a.claimSeq++
	a.tryClaim(jobs.ClaimRequest{Incarnation: a.inc, ClaimSeq: a.claimSeq, Want: want, Ahead: ahead, Grants: a.h.acceptsGrants(),
		Wait: entropy.Duration(5 * time.Second)})
}

func (a *agent) tryClaim(r jobs.ClaimRequest) {
	a.call("claim", r.Wait.D()+timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return a.w.claim(ctx, s, a.h, r)
	}, func(v any, err error, answered bool) {
		if !answered || err != nil {
			a.later(a.w.between(time.Millisecond, 500*time.Millisecond), func() { a.tryClaim(r) }) // the same claim_seq returns the same assignments
			return
		}
		a.claiming = false
		var mine []jobs.Assignment
		for _, item := range v.(jobs.ClaimReply).Assignments {
			if !item.Revoked {
				mine = append(mine, item)
			}
		}
		a.take(a.takeGrants(mine))
		a.ahead = append(a.ahead, v.(jobs.ClaimReply).Ahead...)
		a.later(time.Millisecond, a.claim)
	})
}

// take accepts assignments or refuses them.
func (a *agent) take(items []jobs.Assignment) {
	var accepted []jobs.Assignment
	var refused []jobs.Refusal
	for _, item := range items {
		a.w.check.granted(&item)
		a.claimed = append(a.claimed, item.AssignmentID)
		switch {
		case a.h.refuses(item.JobID):
			refused = append(refused, jobs.Refusal{JobID: item.JobID, AssignmentID: item.AssignmentID, Message: "policy"})
		case a.w.mutant == StartBeforeAck:
			a.h.start(&item, a.w.now()+a.trusted())
			fallthrough
		default:
			accepted = append(accepted, item)
		}
	}
	if len(refused) > 0 {
		a.refuse(refused)
	}
	if len(accepted) > 0 {
		a.ack(accepted, nil, a.w.now())
	}
}

func (a *agent) drop(id entropy.AssignmentID) {
	a.claimed = slices.DeleteFunc(a.claimed, func(o entropy.AssignmentID) bool { return o == id })
}

// ack accepts assignments. An assignment may start only after its ACK is answered. The lease is counted from the first
// try, because the control plane renews it at whichever try arrives first.
func (a *agent) ack(items []jobs.Assignment, ended []entropy.Held, first time.Duration) {
	r := jobs.AckRequest{Incarnation: a.inc, Ended: ended}
	for _, item := range items {
		r.Items = append(r.Items, entropy.Held{JobID: item.JobID, AssignmentID: item.AssignmentID})
	}
	a.call("ack", timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return s.Ack(ctx, r)
	}, func(v any, err error, answered bool) {
		if !answered || err != nil {
			a.later(a.w.between(0, 300*time.Millisecond), func() { a.ack(items, ended, first) })
			return
		}
		var again []jobs.Assignment
		for i, result := range v.([]jobs.ItemResult) {
			switch {
			case result.Error == nil:
				a.w.check.acked(&items[i])
				a.h.start(&items[i], first+a.trusted())
			case undecided(result.Error):
				again = append(again, items[i])
				continue
			}
			a.countAhead(ended, result.Error)
			a.drop(items[i].AssignmentID)
		}
		if len(again) > 0 {
			a.later(a.w.between(0, 300*time.Millisecond), func() { a.ack(again, ended, first) })
		}
		a.claim()
	})
}

// undecided reports whether an item's error means that the request must be retried.
func undecided(e *entropy.Error) bool {
	switch e.Code {
	case entropy.CodeUnknown, entropy.CodeUnavailable, entropy.CodeDiskFull, entropy.CodeOverloaded:
		return true
	}
	return false
}

func (a *agent) refuse(items []jobs.Refusal) {
	r := jobs.RefuseRequest{Incarnation: a.inc, Items: items}
	a.call("refuse", timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return s.Refuse(ctx, r)
	}, func(_ any, err error, answered bool) {
		if !answered || err != nil {
			a.later(a.w.between(0, 300*time.Millisecond), func() { a.refuse(items) })
			return
		}
		for _, item := range items { // if a refusal failed, the control plane reclaims the assignment after a timeout
			a.drop(item.AssignmentID)
		}
		a.claim()
	})
}

// report sends the spooled results that are synced to disk. Results with artifacts are sent individually after staging,
// and the others in one batch.
func (a *agent) report() {
	if a.inc == 0 {
		return
	}
	var batch []*entry
	for _, e := range a.h.spool {
		if e.sending || !e.durable && a.w.mutant != ReportBeforeSync {
			continue
		}
		e.sending = true
		if len(e.completion.Artifacts) == 0 {
			batch = append(batch, e)
		} else if e.staged {
			a.complete([]*entry{e})
		} else if a.w.shape.ahead && !e.attached {
			e.attached = true
			batch = append(batch, e)
		} else {
			a.stage(e)
		}
	}
	if len(batch) > 0 {
		a.complete(batch)
	}
}

// retry reports the given spooled results again after a pause.
func (a *agent) retry(entries []*entry) {
	a.later(a.w.between(100*time.Millisecond, 2*time.Second), func() {
		for _, e := range entries {
			e.sending = false
		}
		a.report()
	})
}

func (a *agent) stage(e *entry) {
	c := &e.completion
	content := contentOf(c.JobID)
	u := jobs.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID, SHA256: c.Artifacts[0].SHA256, Size: int64(len(content))}
	a.call("stage", timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return s.StageArtifact(ctx, u, bytes.NewReader(content))
	}, func(_ any, err error, answered bool) {
		code := entropy.ErrorCode(err)
		if answered && (err == nil || code == entropy.CodeSuperseded || code == entropy.CodeNotFound) { // the completion gets any such error too
			e.staged = true
			a.complete([]*entry{e})
			return
		}
		a.retry([]*entry{e})
	})
}

func (a *agent) complete(entries []*entry) {
	r := jobs.CompleteRequest{Incarnation: a.inc}
	for _, e := range entries {
		a.w.check.Reported(&e.completion, e.durable)
		if e.agent != a {
			a.w.tally[tally.SpoolReplayed]++
		}
		r.Items = append(r.Items, e.completion)
		r.Items[len(r.Items)-1].Attached = a.attachment(e)
		if a.w.mutant == SpoolForgetsEarly {
			a.h.forget(e)
		}
	}
	a.call("complete", timeout, func(ctx context.Context, s *actors.System) (any, error) {
		return a.w.complete(ctx, s, a.h, r)
	}, func(v any, err error, answered bool) {
		if !answered || err != nil {
			a.retry(entries)
			return
		}
		var again []*entry
		for i, reply := range v.([]jobs.CompletionReply) {
			switch reply.Verdict {
			case jobs.VerdictAccepted, jobs.VerdictSuperseded, jobs.VerdictRefused:
				a.h.forget(entries[i])
				continue
			case jobs.VerdictNotFound:
				a.w.fail("INV-1", "the control plane knows nothing of %s", reply.AssignmentID)
			case jobs.VerdictReupload:
				a.w.tally[Reuploaded]++
				entries[i].staged, entries[i].detached = false, true
			}
			again = append(again, entries[i])
		}
		if len(again) > 0 {
			a.retry(again)
		}
	})
}
