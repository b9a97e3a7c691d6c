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
		if ordinary, forActors := k.freeSlots(w.Fold); ready(id) && (ordinary > 0 || forActors > 0) {
			waiting = slices.IndexFunc(k.order, func(j *Job) bool { return (ordinary > 0 || j.Spec.Named != nil) && needsOnlyASlot(j.Fold, w.Fold) })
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

// freeSlots returns how many of a worker's ordinary slots and actor slots could take a job.
func (k *Checker) freeSlots(w *jobs.Worker) (ordinary, forActors int) {
	if w.Draining || w.Quarantined || w.Unfit != "" || w.TooOld() {
		return 0, 0
	}
	ordinary, forActors = w.Capacity(), actorslots.Usable(w)
	for _, r := range k.runs {
		switch {
		case r.Worker != w.ID || r.Over():
		case forActors > 0 && k.Job(r.Assignment.JobID).Spec.Named != nil:
			forActors--
		default:
			ordinary--
		}
	}
	return ordinary, forActors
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
