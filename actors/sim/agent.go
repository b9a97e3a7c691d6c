package sim

import (
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// agent simulates a worker's agent process, from one start to its exit.
type agent struct {
	wk  *worker
	w   *world
	inc uint64 // incarnation; 0 if not registered

	session  int // incremented on each registration, to invalidate earlier requests
	beatSeq  uint64
	claimSeq uint64
	claiming bool
	claimed  []entropy.AssignmentID // assignments neither started nor returned
	joining  []entropy.Held         // claimed members of multi-node jobs, waiting for the other members

	ahead    []jobs.Assignment // jobs prefetched before a slot is free
	vacated  []entropy.Held    // finished runs whose slots have not yet gone to a prefetched job
	runEnded bool              // a run has ended since the last claim

	claimSent time.Duration // when the newest claim was first sent
}

// startAgent starts the agent process.
func (wk *worker) startAgent() {
	a := &agent{wk: wk, w: wk.w}
	wk.agent = a
	for _, e := range wk.spool {
		e.sending = false
	}
	a.register()
}

// alive reports whether this agent process is still running and has not registered again since the given session began.
func (a *agent) alive(session int) bool { return a.wk.agent == a && a.session == session }

// timeout is how long an answer is awaited.
const timeout = 2 * time.Second

// call sends a request to the control plane. It invokes the callback once, with the first reply or after a timeout,
// unless the session has ended.
func (a *agent) call(body any, wait time.Duration, then func(v any, err error, answered bool)) {
	session, done := a.session, false
	finish := func(v any, err error, answered bool) {
		if done || !a.alive(session) {
			return
		}
		done = true
		if entropy.ErrorCode(err) == entropy.CodeStale && a.inc != 0 {
			a.register()
			return
		}
		then(v, err, answered)
	}
	a.w.request(&a.wk.link, body, func(v any, err error) { finish(v, err, true) })
	a.wk.after(wait, func() { finish(nil, nil, false) })
}

// later runs f after a pause, if the session still lasts.
func (a *agent) later(d time.Duration, f func()) {
	session := a.session
	a.wk.after(d, func() {
		if a.alive(session) {
			f()
		}
	})
}

// register starts a new session and retries its registration, with the same nonce, until it succeeds.
func (a *agent) register() {
	a.session++
	a.ahead = nil
	a.inc, a.beatSeq, a.claimSeq, a.claiming, a.claimed, a.joining = 0, 0, 0, false, nil, nil
	for _, e := range a.wk.spool {
		e.sending = false
	}
	a.wk.recall(math.MaxUint64)
	a.tryRegister(a.w.name("nonce"))
}

func (a *agent) tryRegister(nonce string) {
	r := &jobs.Registration{Nonce: nonce, KeyHash: "key-" + string(a.wk.id), BootID: a.wk.bootID, SpoolID: a.wk.spoolID,
		Hostname: a.wk.hostname, Origin: a.wk.origin, Slots: a.wk.slots, Labels: a.wk.labels, Resources: a.wk.resources, Inventory: a.wk.inventory()}
	a.call(r, timeout, func(v any, err error, answered bool) {
		switch {
		case entropy.ErrorCode(err) == entropy.CodeStale: // this nonce has been superseded
			a.register()
		case err != nil || !answered:
			a.later(a.w.between(100*time.Millisecond, time.Second), func() { a.tryRegister(nonce) })
		default:
			a.registered(v.(*jobs.Registered))
		}
	})
}

func (a *agent) registered(r *jobs.Registered) {
	a.w.check.Promised("registration", a.w.check.Worker(r.WorkerID).Incarnation >= r.Incarnation)
	a.inc = r.Incarnation
	a.wk.recall(0)
	for _, h := range r.Held {
		if h.Verdict == jobs.VerdictStop {
			a.wk.stop(h.AssignmentID, entropy.ReasonSuperseded)
		}
	}
	a.beat()
	a.claim()
	a.report()
}

// beat sends a heartbeat now and another after every interval.
func (a *agent) beat() {
	a.beatSeq++
	h := &jobs.Heartbeat{Incarnation: a.inc, Seq: a.beatSeq, Held: append(a.wk.inventory(), a.joining...)}
	sent := a.w.now
	a.call(h, a.w.shape.heartbeat, func(v any, err error, answered bool) {
		if !answered || err != nil {
			return
		}
		answer := v.(*jobs.HeartbeatReply)
		a.wk.recall(max(a.wk.recalled, answer.Directives.Recall))
		stops := answer.Directives.Stop
		for _, held := range h.Held {
			if r := a.wk.running(held.AssignmentID); r != nil {
				r.renew(a.w.now, sent+a.trusted()-answer.Deduct.D())
			}
		}
		for _, d := range stops {
			a.withdraw(d)
			a.wk.stop(d.AssignmentID, d.Reason)
		}
	})
	a.later(a.w.shape.heartbeat, a.beat)
}

// trusted returns how long the agent may rely on a lease, counted from when it sent the request.
func (a *agent) trusted() time.Duration { return trusted(a.w.shape.ttl) }

func trusted(ttl time.Duration) time.Duration { return ttl - time.Second - ttl/100 }

// claim asks for as much work as there is room for.
func (a *agent) claim() {
	a.fillVacatedSlots()
	want, ahead := max(0, a.free()), a.lacksAhead()
	if a.inc == 0 || a.claiming || want+ahead == 0 {
		return
	}
	a.claiming, a.runEnded, a.claimSent = true, false, a.w.now
	a.claimSeq++
	a.tryClaim(&jobs.ClaimRequest{Incarnation: a.inc, ClaimSeq: a.claimSeq, Want: want, Ahead: ahead, Grants: a.wk.acceptsGrants(),
		Wait: entropy.Duration(5 * time.Second)})
}

func (a *agent) tryClaim(r *jobs.ClaimRequest) {
	a.call(r, r.Wait.D()+timeout, func(v any, err error, answered bool) {
		if !answered {
			a.tryClaim(r) // the same claim_seq returns the same assignments
			return
		}
		a.claiming = false
		if err == nil {
			for _, item := range a.wk.grants.Add(v.(*jobs.ClaimReply).Assignments, r.ClaimSeq, a.claimSent) {
				if !item.Revoked {
					a.take(&item)
				}
			}
			a.wk.advance()
			a.ahead = append(a.ahead, v.(*jobs.ClaimReply).Ahead...)
		}
		pause := time.Millisecond
		if err != nil { // back off after a rejection
			pause = a.w.between(100*time.Millisecond, time.Second)
		}
		a.later(pause, a.claim)
	})
}

// take accepts an assignment or refuses it.
func (a *agent) take(item *jobs.Assignment) {
	a.w.check.Promised("the grant of "+string(item.AssignmentID), a.w.check.Assignment(item.JobID, item.AssignmentID) != nil)
	a.claimed = append(a.claimed, item.AssignmentID)
	switch {
	case a.wk.refuses(item.JobID):
		a.refuse(item, false)
	case !a.wk.hasRoom(item): // an attempt that is ending still holds the resources
		a.refuse(item, true)
	case item.Members > 0:
		a.joining = append(a.joining, entropy.Held{JobID: item.JobID, AssignmentID: item.AssignmentID})
		a.ack(item, nil, a.w.now)
	case a.w.mutant(StartBeforeAck):
		a.wk.start(item, a.w.now+a.trusted())
		a.ack(item, nil, a.w.now)
	default:
		a.ack(item, nil, a.w.now)
	}
}

func (a *agent) drop(id entropy.AssignmentID) {
	a.claimed = slices.DeleteFunc(a.claimed, func(o entropy.AssignmentID) bool { return o == id })
	a.joining = slices.DeleteFunc(a.joining, func(h entropy.Held) bool { return h.AssignmentID == id })
	a.claim()
}

// withdraw ends a member of a multi-node job that was told to stop before it started.
func (a *agent) withdraw(d jobs.StopDirective) {
	i := slices.IndexFunc(a.joining, func(h entropy.Held) bool { return h.AssignmentID == d.AssignmentID })
	if i >= 0 {
		r := &run{held: a.joining[i]}
		a.drop(d.AssignmentID)
		a.wk.end(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: d.Reason})
	}
}

// ack accepts an assignment, which may start only after the reply. The lease counts from the first try, because the
// control plane renews it on whichever try arrives first. For a member of a multi-node job, each try renews the lease,
// since the other members may take a long time.
func (a *agent) ack(item *jobs.Assignment, ended []entropy.Held, first time.Duration) {
	session, decided := a.session, false
	r := &jobs.AckRequest{Incarnation: a.inc, Items: []entropy.Held{{JobID: item.JobID, AssignmentID: item.AssignmentID}}, Ended: ended}
	if item.Members > 0 {
		first = a.w.now
		r.Items[0].Place = &jobs.MemberPlace{Address: string(a.wk.id), Port: 1 + item.Rank}
	}
	a.w.request(&a.wk.link, r, func(v any, err error) {
		switch {
		case !a.alive(session):
			return
		case entropy.ErrorCode(err) == entropy.CodeStale:
			a.register()
			return
		case err != nil && retryable(err):
			return // leave it to the retry
		case err == nil && v.(*jobs.ItemResult).Error == nil: // check every duplicate of the reply too
			acked := a.w.check.Assignment(item.JobID, item.AssignmentID)
			a.w.check.Promised("the ACK of "+string(item.AssignmentID), acked != nil && acked.Lead().Acked)
			// Ignore this reply if a duplicate of it was handled first.
			if slices.Contains(a.claimed, item.AssignmentID) || a.w.mutant(StartTwice) {
				a.wk.start(item, first+a.trusted())
			}
		}
		if !decided {
			decided = true
			a.drop(item.AssignmentID)
		}
	})
	a.later(timeout, func() {
		if !decided {
			decided = true
			a.ack(item, ended, first)
		}
	})
}

func (a *agent) refuse(item *jobs.Assignment, transient bool) {
	r := &jobs.RefuseRequest{Incarnation: a.inc,
		Items: []jobs.Refusal{{JobID: item.JobID, AssignmentID: item.AssignmentID, Message: "policy", Transient: transient}}}
	a.call(r, timeout, func(v any, err error, answered bool) {
		if !answered || err != nil && retryable(err) {
			a.later(100*time.Millisecond, func() { a.refuse(item, transient) })
			return
		}
		a.drop(item.AssignmentID)
	})
}

// report sends the spooled results that have been synced to disk.
func (a *agent) report() {
	if a.inc == 0 {
		return
	}
	for _, e := range slices.Clone(a.wk.spool) {
		if !e.sending && (e.durable || a.w.mutant(ReportBeforeSync)) {
			a.send(e)
		}
	}
}

func (a *agent) send(e *entry) {
	e.sending = true
	a.w.check.Reported(&e.completion, e.durable)
	if e.agent != a {
		a.w.tally[SpoolReplayed]++
	}
	if a.w.mutant(SpoolForgetsEarly) {
		a.wk.forget(e)
	}
	r := &jobs.CompleteRequest{Incarnation: a.inc, Items: []jobs.Completion{e.completion}}
	a.call(r, timeout, func(v any, err error, answered bool) {
		if answered && err == nil {
			switch verdict := v.(*jobs.CompletionReply).Verdict; verdict {
			case jobs.VerdictAccepted, jobs.VerdictSuperseded, jobs.VerdictRefused:
				a.wk.forget(e)
				a.w.check.Completed(a.wk.id, &e.completion, verdict)
				return
			case jobs.VerdictNotFound:
				a.w.fail(Durability, "the control plane knows nothing of %s", e.completion.AssignmentID)
			}
		}
		if !answered && a.w.mutant(SpoolStuck) {
			return
		}
		a.later(a.w.between(100*time.Millisecond, 2*time.Second), func() {
			e.sending = false
			a.report()
		})
	})
}
