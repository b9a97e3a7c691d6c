package invariant

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// Busy checks that no worker has a free slot for longer than limit while a job that it could run is pending. A slot is
// free if nothing executes in it, so a leaked lease or a stuck claim is found too. Call Busy periodically. The function
// ready reports whether a worker's agent is running, and has had the time to recover from the last fault.
func (k *Checker) Busy(now time.Time, limit time.Duration, ready func(entropy.WorkerID) bool) {
	for id, w := range k.workers {
		waiting := -1
		if ready(id) {
			waiting = k.firstWithSlot(w.Fold)
		}
		switch {
		case waiting < 0:
			w.idleSince = time.Time{}
		case w.idleSince.IsZero():
			w.idleSince = now
		case now.Sub(w.idleSince) > limit:
			k.fail(noIdleSlot, "%s has had a free slot for %s, and %s is pending", id, now.Sub(w.idleSince), k.order[waiting].ID)
		}
	}
}

// firstWithSlot returns the index in k.order of the first pending job for which a worker has a free slot, or −1.
func (k *Checker) firstWithSlot(w *jobs.Worker) int {
	if w.Draining || w.Quarantined || w.Unfit != "" || w.TooOld() {
		return -1
	}
	free, kinds, forActors := w.Capacity(), runners{}, actorslots.Usable(w)
	for _, r := range k.runs {
		if r.Worker == w.ID && !r.Over() {
			free--
			kinds.add(k.Job(r.Assignment.JobID))
		}
	}
	seated := kinds.seated(forActors)
	if free += seated; free <= 0 && seated == forActors {
		return -1
	}
	return slices.IndexFunc(k.order, func(j *Job) bool {
		kind := j.Fold.RunnerOf()
		return (free > 0 || kind != "" && kinds[[2]string{j.Fold.TenantName(), kind}] < actorslots.PerKind(forActors)) && needsOnlyASlot(j.Fold, w)
	})
}

// needsOnlyASlot reports whether a job is pending, and has no reason to wait if w has a free slot. It does not know the
// limits of a policy.
func needsOnlyASlot(j *entropy.Job, w *jobs.Worker) bool {
	s := &j.Spec
	switch {
	case j.State != entropy.Pending, j.Held, j.Blocked, j.Excludes(w.ID), slices.Contains(j.FailedOn(), w.ID):
		return false
	case s.ConcurrencyKey != "", s.Nodes != nil, len(s.Resources)+len(s.AnyOf) > 0, s.Array != nil && s.Array.MaxRunning > 0:
		return false
	}
	return s.Matches(w.Labels) && (s.Handler == "" && w.RunsCommands() || slices.Contains(w.Handlers, s.Handler))
}
