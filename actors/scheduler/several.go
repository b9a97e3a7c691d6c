package scheduler

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// offerMultiNode places multi-node jobs on the waiting claims. One offer covers all members, so a job takes all its
// leases or none.
func (a *Actor) offerMultiNode(c *es.Context) {
	for a.plan.HasSeveral() {
		ready, claims := a.ready()
		x, ok := a.plan.PickSeveral(ready, a.cfg.Now())
		if !ok {
			return
		}
		a.last++
		id := entropy.AssignmentID(entropy.NewID())
		members := make([]jobs.JobMember, len(x.Places))
		var numbers []uint64
		for i, p := range x.Places {
			cl := claims[p.Worker]
			members[i] = jobs.JobMember{AssignmentID: jobs.MemberAssignment(id, i), WorkerID: p.Worker, Incarnation: cl.Incarnation, ClaimSeq: cl.Seq,
				Resources: p.Resources, GPUs: p.GPUs}
			if !cl.offered[x.ID] {
				cl.offered[x.ID], cl.rank[x.ID] = true, len(cl.rank)
				numbers = append(numbers, cl.number)
			}
		}
		a.joint[a.last] = numbers
		a.waiting = slices.DeleteFunc(a.waiting, func(cl *claim) bool { return cl.offered[x.ID] })
		first := &members[0]
		a.cfg.Jobs.Offer(x.ID, jobs.Assign{AssignmentID: id, WorkerID: first.WorkerID, Incarnation: first.Incarnation, ClaimSeq: first.ClaimSeq,
			TTL: a.cfg.LeaseTTL, Resources: first.Resources, GPUs: first.GPUs, Members: members, Waited: x.Waited, Edits: x.Edits}, a.last, c.Self())
	}
}

// ready returns the workers that are waiting for jobs, and each one's pending claim.
func (a *Actor) ready() (ready []planner.Ready, claims map[entropy.WorkerID]*claim) {
	claims = make(map[entropy.WorkerID]*claim, len(a.waiting))
	for _, cl := range a.waiting {
		if claims[cl.Worker] == nil && cl.reply.Waiting() {
			claims[cl.Worker] = cl
			ready = append(ready, planner.Ready{Worker: cl.Worker, Want: jobs.MaxMembers}) // ignore cl.Want: more slots may be free by now
		}
	}
	return ready, claims
}

// onAnswers passes a job's answer to every claim that its offer covered.
func (a *Actor) onAnswers(c *es.Context, m *Answer) {
	numbers, several := a.joint[m.Claim]
	if !several {
		a.onAnswer(c, m)
		return
	}
	delete(a.joint, m.Claim)
	for _, n := range numbers {
		part := *m
		part.Claim = n
		a.onAnswer(c, &part)
	}
}
