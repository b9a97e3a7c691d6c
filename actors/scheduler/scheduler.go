package scheduler

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/dirwait"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// claim is a worker's request for jobs that has not been answered yet.
type claim struct {
	Claim
	number  uint64
	reply   es.Reply
	offered map[entropy.JobID]bool // offers without an answer yet
	rank    map[entropy.JobID]int  // the order in which jobs were chosen
	got     []*entropy.Job
	ahead   []planner.Earmark
	closed  bool // takes no more offers
}

// Actor owns the plan and the waiting claims.
type Actor struct {
	cfg     Config
	plan    *planner.Planner
	claims  map[uint64]*claim
	waiting []*claim            // claims that want more jobs and have no offer pending, in order of arrival
	joint   map[uint64][]uint64 // for each offer to a multi-node job, the claims that it serves
	last    uint64
	noClaim uint64 // claim number used in offers to prefetched jobs, which belong to no claim
	broken  error  // why the plan is not loaded

	unanswered map[entropy.JobID]time.Duration // unanswered offers to prefetched jobs, with their age
}

// New returns the actor. Claim numbers start at a random value, so that the answer to an offer made before a
// crash cannot match a later claim.
func New(cfg Config) *Actor {
	start := rand.Uint64()
	return &Actor{cfg: cfg, claims: make(map[uint64]*claim), joint: make(map[uint64][]uint64),
		last: start, noClaim: start, unanswered: make(map[entropy.JobID]time.Duration), plan: planner.New(new(entropy.Policy), cfg.Now())}
}

// Receive handles one message.
func (a *Actor) Receive(c *es.Context) {
	a.updateBrakes()
	switch m := c.Message().(type) {
	case es.Started:
		a.load(c)
		c.After(roundInterval, round{})
	case reload:
		a.load(c)
	case *Commit:
		a.onCommit(c, m)
	case *Claim:
		a.onClaim(c, m)
	case *Answer:
		a.onAnswers(c, m)
	case *Confirm:
		a.onConfirm(c, m)
	case Unsuited:
		a.plan.Unsuited(m.Worker, a.cfg.Now())
		a.match(c)
	case dirwait.Problems:
		a.plan.SetDirectory(m)
		a.match(c)
	case Park:
		a.plan.Park(m.Worker, m.Attempt)
		a.match(c)
	case closeClaim:
		if cl := a.claims[m.number]; cl != nil {
			a.close(c, cl)
		}
	case abandon:
		if cl := a.claims[m.number]; cl != nil {
			a.abandon(c, cl)
		}
	case rereadJob:
		c.Go(func() any {
			j, err := a.cfg.Jobs.Look(context.Background(), m.id)
			return &rereadResult{m.id, j, err}
		})
	case *rereadResult:
		a.onLooked(c, m)
	case round:
		a.onRound(c)
	case Withdraw:
		a.onWithdraw(c, m)
	case Explain:
		hurdles, never := a.plan.Explain(m.ID, a.cfg.Now())
		c.Reply(&Explained{hurdles, never}, a.broken)
	case Blockers:
		c.Reply(a.plan.Blockers(m.ID, m.Hurdle), a.broken)
	case Rivals:
		c.Reply(a.plan.Rivals(a.cfg.Now()), a.broken)
	case Waits:
		c.Reply(a.plan.Waits(a.cfg.Now()), a.broken)
	case Uses:
		c.Reply(a.plan.Uses(a.cfg.Now()), a.broken)
	case Depth:
		c.Reply(a.plan.Len(), a.broken)
	}
}

func (a *Actor) updateBrakes() {
	if a.cfg.Brakes != nil {
		a.plan.SetBrakes(a.cfg.Brakes())
	}
}

// load rebuilds the plan from the journal. Messages still in flight may duplicate the loaded state or be out of date.
// That is safe, because a job's own actor decides whether it takes a lease.
func (a *Actor) load(c *es.Context) {
	s, err := a.cfg.Load()
	if err == nil {
		now := a.cfg.Now()
		a.plan = planner.New(s.Policy, now)
		for _, w := range s.Workers {
			a.plan.SetWorker(w)
		}
		a.updateBrakes()
		for tenant, d := range s.GPUTime {
			a.plan.Spent(tenant, d)
		}
		for _, id := range s.Lenders {
			a.plan.SetLending(id, true)
		}
		err = s.Each(func(j *entropy.Job) { a.plan.Sync(j, now) })
	}
	if a.broken = err; err != nil {
		a.cfg.Logger.Error("cannot load the queued jobs", "error", err)
		c.After(reloadDelay, reload{})
		return
	}
	a.match(c)
}

func (a *Actor) onCommit(c *es.Context, m *Commit) {
	now := a.cfg.Now()
	if m.Policy != nil {
		a.plan.SetPolicy(m.Policy, now)
	}
	for _, w := range m.Workers {
		a.plan.SetWorker(w)
	}
	for _, l := range m.Loans {
		a.plan.SetLending(l.Actor, l.Lends)
	}
	for _, j := range m.Jobs {
		a.plan.Sync(j, now)
	}
	a.match(c)
}

// onRound runs the periodic work: reservations, preemptions and the growth of elastic jobs.
func (a *Actor) onRound(c *es.Context) {
	c.After(roundInterval, round{})
	a.abandonUnanswered(c)
	now := a.cfg.Now()
	a.plan.Reserve(now)
	a.plan.Note(now)
	for _, p := range a.plan.Preemptions(now) {
		a.cfg.Logger.Info("a job is asked to make room", "job", p.Job, "worker", p.Worker, "for", p.For)
		a.cfg.Jobs.Preempt(p.Job, jobs.Preempt{AssignmentID: p.Assignment, Message: "to make room for job " + string(p.For)})
	}
	for _, p := range a.plan.Growths(now) {
		a.cfg.Logger.Info("a job goes on with more hosts", "job", p.Job)
		a.cfg.Jobs.Preempt(p.Job, jobs.Preempt{AssignmentID: p.Assignment, Message: "to continue on more hosts", Grow: true})
	}
	a.match(c)
}

func (a *Actor) onClaim(c *es.Context, m *Claim) {
	a.last++
	cl := &claim{Claim: *m, number: a.last, reply: c.Defer(), offered: make(map[entropy.JobID]bool), rank: make(map[entropy.JobID]int)}
	a.claims[cl.number] = cl
	a.plan.SetGrants(m.Worker, m.Grants && a.cfg.Recall != nil && a.cfg.LeaseTTL >= minGrantTTL)
	if !m.Idle {
		a.offer(c, cl)
		a.grant(c, cl)
	}
	offered := len(cl.offered) > 0
	if !m.Idle && m.Ahead > 0 {
		cl.ahead = a.plan.Earmark(m.Worker, m.Ahead, newAssignment, a.cfg.Now())
	}
	if !offered && (len(cl.ahead) > 0 || m.Want == 0) {
		a.finish(cl)
		return
	}
	c.After(m.Wait, closeClaim{cl.number})
	if !m.Idle && !offered {
		a.waiting = append(a.waiting, cl)
		a.offerMultiNode(c)
		a.recall()
	}
}

func newAssignment() entropy.AssignmentID { return entropy.AssignmentID(entropy.NewID()) }

// onConfirm starts jobs that a worker has prefetched. Their leases get no claim number, so that they are not included
// when the answer to a claim is sent again.
func (a *Actor) onConfirm(c *es.Context, m *Confirm) {
	now := a.cfg.Now()
	a.plan.Vacate(m.Worker, m.Ended)
	for _, h := range m.Items {
		if x, ok := a.plan.Confirm(m.Worker, h, now); ok {
			a.unanswered[x.ID] = 0
			a.cfg.Jobs.Offer(x.ID, jobs.Assign{AssignmentID: h.AssignmentID, WorkerID: m.Worker, Incarnation: m.Incarnation,
				TTL: a.cfg.LeaseTTL, Resources: x.Resources, Waited: x.Waited, Acked: true, Edits: x.Edits}, a.noClaim, c.Self())
		}
	}
	c.Reply(nil, nil)
	a.match(c)
}

// match offers queued jobs to the waiting claims in order, skipping workers for which nothing has changed.
func (a *Actor) match(c *es.Context) {
	a.offerMultiNode(c)
	a.preferCached()
	var served []*claim
	a.waiting = slices.DeleteFunc(a.waiting, func(cl *claim) bool {
		if !cl.reply.Waiting() {
			delete(a.claims, cl.number) // the caller has gone, and a waiting claim has no pending offers to undo
			return true
		}
		if a.plan.Worthwhile(cl.Worker) {
			a.offer(c, cl)
			served = append(served, cl)
		}
		return false
	})
	for _, cl := range served { // queue jobs at workers only after all free slots are filled
		a.grant(c, cl)
	}
	a.waiting = slices.DeleteFunc(a.waiting, func(cl *claim) bool { return len(cl.offered) > 0 })
	a.recall()
	a.plan.Settled()
}

// preferCached moves the claims of workers that have the new jobs' data to the front.
func (a *Actor) preferCached() {
	if !a.plan.WantsData() {
		return
	}
	cached := make(map[*claim]int, len(a.waiting))
	for _, cl := range a.waiting {
		cached[cl] = a.plan.Cached(cl.Worker)
	}
	slices.SortStableFunc(a.waiting, func(x, y *claim) int { return cached[y] - cached[x] })
}

// offer offers jobs to a claim and reports whether any fitted.
func (a *Actor) offer(c *es.Context, cl *claim) bool {
	chosen := a.plan.Pick(cl.Worker, cl.Want-len(cl.got), a.cfg.Now())
	a.send(c, cl, chosen)
	return len(chosen) > 0
}

// send offers leases to the jobs that were chosen for a claim.
func (a *Actor) send(c *es.Context, cl *claim, chosen []planner.Choice) {
	for _, x := range chosen {
		cl.offered[x.ID], cl.rank[x.ID] = true, len(cl.rank)
		a.cfg.Jobs.Offer(x.ID, jobs.Assign{AssignmentID: newAssignment(), WorkerID: cl.Worker, Incarnation: cl.Incarnation,
			ClaimSeq: cl.Seq, TTL: a.cfg.LeaseTTL, Resources: x.Resources, GPUs: x.GPUs, Waited: x.Waited, Grant: x.Grant, Edits: x.Edits}, cl.number, c.Self())
	}
}

func (a *Actor) onAnswer(c *es.Context, m *Answer) {
	if m.Claim == a.noClaim {
		delete(a.unanswered, m.ID)
		if m.Err != nil { // only failures need handling; a Commit message reports a success
			a.refused(c, m)
			a.match(c)
		}
	}
	cl := a.claims[m.Claim]
	if cl == nil || !cl.offered[m.ID] {
		return // the claim was abandoned or lost in a crash; any lease expires for lack of an ACK
	}
	delete(cl.offered, m.ID)
	if m.Err == nil {
		cl.got = append(cl.got, m.Job)
		a.plan.Sync(m.Job, a.cfg.Now())
	} else {
		a.refused(c, m)
	}
	if len(cl.offered) > 0 {
		return
	}
	if len(cl.got)+len(cl.ahead) > 0 || cl.closed {
		a.finish(cl)
		return
	}
	if !a.offer(c, cl) { // all offers were refused and no other job fits, so keep waiting
		a.waiting = append(a.waiting, cl)
	}
}

// refused handles a rejected offer. After a conflict, the plan is updated from the job state in the answer. After
// any other error, such as a full journal, the job is reread later and keeps its capacity until then.
func (a *Actor) refused(c *es.Context, m *Answer) {
	if entropy.ErrorCode(m.Err) == entropy.CodeConflict && m.Job != nil {
		a.plan.Undo(m.ID, a.cfg.Now())
		a.plan.Sync(m.Job, a.cfg.Now())
		return
	}
	a.cfg.Logger.Warn("offer failed", "job", m.ID, "error", m.Err)
	c.After(lookDelay, rereadJob{m.ID})
}

func (a *Actor) onLooked(c *es.Context, m *rereadResult) {
	switch {
	case m.err == nil:
		a.plan.Undo(m.id, a.cfg.Now())
		a.plan.Sync(m.job, a.cfg.Now())
		a.match(c)
	case entropy.ErrorCode(m.err) == entropy.CodeNotFound:
		a.plan.Undo(m.id, a.cfg.Now())
	default:
		c.After(lookDelay, rereadJob{m.id})
	}
}

// finish answers a claim and removes it, so that it cannot be answered twice.
func (a *Actor) finish(cl *claim) {
	delete(a.claims, cl.number)
	cl.reply.Send(&Granted{Jobs: cl.inOrder(), Ahead: cl.ahead}, nil)
}

// inOrder returns the claim's jobs in the order in which they were chosen.
func (cl *claim) inOrder() []*entropy.Job {
	type ranked struct {
		rank int
		job  *entropy.Job
	}
	all := make([]ranked, len(cl.got))
	for i, j := range cl.got {
		all[i] = ranked{cl.rank[j.ID], j}
	}
	slices.SortFunc(all, func(x, y ranked) int { return x.rank - y.rank })
	for i := range all {
		cl.got[i] = all[i].job
	}
	return cl.got
}

func (a *Actor) onWithdraw(c *es.Context, m Withdraw) {
	for _, number := range slices.Sorted(maps.Keys(a.claims)) { // sorted, so that runs are reproducible
		if cl := a.claims[number]; cl.Worker == m.Worker {
			a.close(c, cl)
		}
	}
}

// abandon fails a claim whose assignments are unknown. A retry of the claim gets them from the journal. The
// offered jobs are reread, because they may still be pending.
func (a *Actor) abandon(c *es.Context, cl *claim) {
	delete(a.claims, cl.number)
	for _, id := range slices.Sorted(maps.Keys(cl.offered)) {
		c.After(0, rereadJob{id})
	}
	cl.reply.Send(nil, entropy.Errorf(entropy.CodeUnknown, "timed out waiting for %d jobs to confirm their assignment", len(cl.offered)).
		WithHint("repeat the claim with the same claim_seq"))
}

// abandonUnanswered rereads the prefetched jobs that have not answered their lease offer in time. A job whose actor
// crashed would otherwise hold capacity on the worker and never be offered a lease again.
func (a *Actor) abandonUnanswered(c *es.Context) {
	for _, id := range slices.Sorted(maps.Keys(a.unanswered)) {
		if a.unanswered[id] += roundInterval; a.unanswered[id] > answerTimeout {
			delete(a.unanswered, id)
			c.After(0, rereadJob{id})
		}
	}
}

// close stops adding jobs to a claim, and answers it once its outstanding offers are answered.
func (a *Actor) close(c *es.Context, cl *claim) {
	if cl.closed {
		return
	}
	cl.closed = true
	a.waiting = slices.DeleteFunc(a.waiting, func(w *claim) bool { return w == cl })
	if len(cl.offered) == 0 {
		a.finish(cl)
		return
	}
	c.After(answerTimeout, abandon{cl.number})
}
