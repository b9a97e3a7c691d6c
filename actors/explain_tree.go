package actors

import (
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// explainLoan adds a note to x if an actor job has unfinished descendants. While the job runs, it lends its slot to
// jobs deeper in a job tree. If it has succeeded, the descendants keep running.
func (s *System) explainLoan(j *entropy.Job, x *entropy.Explanation) {
	if children, all := s.trees.unfinished(j.ID); all > 0 && j.State == entropy.Running {
		note := fmt.Sprintf("it lends its slot and CPUs to deeper jobs while it has unfinished descendants (%d, of which %d are its children)", all, children)
		x.Notes = append(slices.Clip(x.Notes), note)
	} else if all > 0 && j.State == entropy.Succeeded {
		x.Notes = append(slices.Clip(x.Notes), fmt.Sprintf("it has unfinished descendants (%d), which keep running", all))
	}
}

// explainFailedChild adds the newest failed child to the explanation of a failed actor, because that child is often the cause.
func (s *System) explainFailedChild(ctx context.Context, j *entropy.Job, x *entropy.Explanation) {
	if j.State != entropy.Failed || !j.Spec.Actor {
		return
	}
	page, err := s.cfg.Journal.Jobs(ctx, entropy.JobFilter{Parent: j.ID, States: []entropy.State{entropy.Failed}, Limit: 1})
	if err == nil && len(page.Jobs) > 0 { // the note is optional, so ignore errors
		x.Notes = append(slices.Clip(x.Notes), fmt.Sprintf("its child %s has failed too; see entropy explain %[1]s", page.Jobs[0].ID))
	}
}

// explainDeadlock checks whether the queued child j is in a deadlock, and if so puts that first in x.Causes. In a
// deadlock, the running jobs that hold what j needs, typically including its parent, all wait for children that cannot
// make progress either.
func (s *System) explainDeadlock(ctx context.Context, j *entropy.Job, x *entropy.Explanation) error {
	for _, h := range x.Causes {
		lendable := h.Code != planner.KeyHeld && !needsMoreThanCPUs(&j.Spec)
		if len(j.Ancestors()) > 0 && lendable && !s.hasOrdinaryAncestor(ctx, j) {
			continue
		}
		v, err := s.scheduler.Ask(ctx, scheduler.Blockers{ID: j.ID, Hurdle: h.Code}).Await(ctx)
		if err != nil {
			return err
		}
		blockers := v.([]entropy.JobID)
		i := slices.IndexFunc(blockers, func(id entropy.JobID) bool { return id == j.Parent() || slices.Contains(j.Ancestors(), id) })
		if i < 0 && !s.hasOrdinaryAncestor(ctx, j) {
			continue
		}
		stuck, err := s.allWaitForChildren(ctx, blockers)
		if err != nil {
			return err
		}
		if stuck {
			x.Causes = slices.Insert(x.Causes, 0, deadlock(j, blockers[max(i, 0)], lendable || len(j.Ancestors()) == 0 && h.Code != planner.KeyHeld))
			return nil
		}
	}
	return nil
}

// hasOrdinaryAncestor reports whether the child j, or the root of its job tree, was submitted by a job that is not an
// actor. Such a parent does not lend its slot to its children.
func (s *System) hasOrdinaryAncestor(ctx context.Context, j *entropy.Job) bool {
	if len(j.Ancestors()) == 0 {
		return true
	}
	root, err := s.cfg.Journal.Job(ctx, j.Root())
	return err == nil && root.Parent() != ""
}

func needsMoreThanCPUs(spec *entropy.JobSpec) bool {
	return slices.ContainsFunc(spec.Needs(), func(n entropy.Need) bool {
		_, cpus := n.Resources[entropy.ResourceCPU]
		return len(n.Resources) > 1 || len(n.Resources) == 1 && !cpus
	})
}

// allWaitForChildren reports whether every job in ids has unfinished children, and all of those children that
// are running are in ids themselves. ids must be sorted.
func (s *System) allWaitForChildren(ctx context.Context, ids []entropy.JobID) (bool, error) {
	for _, id := range ids {
		running, err := s.cfg.Journal.Jobs(ctx, entropy.JobFilter{Parent: id, States: []entropy.State{entropy.Assigned, entropy.Running}, Limit: entropy.MaxBatch})
		if err != nil || slices.ContainsFunc(running.Jobs, func(child *entropy.Job) bool {
			_, blocked := slices.BinarySearch(ids, child.ID)
			return !blocked
		}) {
			return false, err
		}
		queued, err := s.cfg.Journal.Jobs(ctx, entropy.JobFilter{Parent: id, States: []entropy.State{entropy.Pending}, Limit: 1})
		if err != nil || len(running.Jobs)+len(queued.Jobs) == 0 {
			return false, err
		}
	}
	return len(ids) > 0, nil
}

// deadlock describes a deadlock. lendable is true if submitting the parents as actors might have avoided it.
func deadlock(j *entropy.Job, holder entropy.JobID, lendable bool) jobs.Hurdle {
	text := fmt.Sprintf("likely deadlock: what it needs is held by parents that wait for their own children, such as job %s; ", holder)
	if lendable {
		text += "submit the parents with --actor (job.Actor() in Go, actor=True in Python), so that they lend their slots and CPUs to their children"
	} else {
		text += "memory, GPUs and concurrency keys are never lent, so request less for the parent, or give the child another key"
	}
	return jobs.Hurdle{Code: jobs.HurdleDeadlock, Text: text, Fix: "entropy cancel " + string(j.Parent())}
}
