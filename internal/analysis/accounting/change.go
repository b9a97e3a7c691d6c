package accounting

import (
	"reflect"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Change calls add with the amounts by which a change to a job alters [Past]. before is nil for a new job. Amounts are
// negative if a worker's late report corrects an attempt that had ended.
func Change(before, j *entropy.Job, add func(Key, Totals)) {
	subtract := func(k Key, t Totals) {
		for i := range t {
			t[i] = -t[i]
		}
		add(k, t)
	}
	for i := range j.Attempts {
		t := &j.Attempts[i]
		old := startedAttempt(before, t.AssignmentID)
		if t.StartedAt == nil || old != nil && old.EndedAt != nil && sameUse(old, t) {
			continue
		}
		if old == nil {
			chargeStart(j, j.Attempts[:i], t, add)
		}
		if old != nil && old.EndedAt != nil {
			chargeTime(j, old, lastSaved(old, before, j), *old.EndedAt, subtract)
		}
		if t.EndedAt != nil {
			chargeTime(j, t, lastSaved(t, before, j), *t.EndedAt, add)
		}
	}
}

func startedAttempt(j *entropy.Job, id entropy.AssignmentID) *entropy.Attempt {
	for i := 0; j != nil && i < len(j.Attempts); i++ {
		if t := &j.Attempts[i]; t.AssignmentID == id && t.StartedAt != nil {
			return t
		}
	}
	return nil
}

// sameUse reports whether two versions of an attempt are certainly charged the same. Successive states of a job share
// their unchanged pointers.
func sameUse(a, b *entropy.Attempt) bool {
	return a.StartedAt == b.StartedAt && a.EndedAt == b.EndedAt && a.SilentSince == b.SilentSince && a.Usage == b.Usage &&
		a.End == b.End && a.Stuck == b.Stuck && (len(b.Members) == 0 || reflect.DeepEqual(a.Members, b.Members))
}

// lastSaved returns the time of a wasted attempt's last checkpoint that the job still lists, or zero.
func lastSaved(t *entropy.Attempt, before, after *entropy.Job) time.Time {
	for _, j := range [...]*entropy.Job{after, before} {
		if j == nil || !wasted(*t) {
			continue
		}
		for _, c := range slices.Backward(j.Checkpoints) {
			if jobs.AttemptOf(c.AssignmentID) == t.AssignmentID {
				return c.At
			}
		}
	}
	return time.Time{}
}
