package entropytest

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// orderedJournal makes equal jobs start in the order of their submission. The scheduler orders
// them by the millisecond in which they became eligible, and then by ID. With a real disk two
// calls seldom share a millisecond; in memory they often do, and a test's order would vary.
type orderedJournal struct{ *memjournal.Journal }

// Tap adds each job's number, as nanoseconds, to the time that the scheduler sees. The stored
// job is not changed.
func (o orderedJournal) Tap(f func([]entropy.Change)) {
	o.Journal.Tap(func(batch []entropy.Change) {
		batch = slices.Clone(batch)
		for i := range batch {
			if j, ok := batch[i].State.(*entropy.Job); ok && j.State == entropy.Pending {
				j = j.Clone()
				j.EligibleAt = new(j.EligibleAt.Add(time.Duration(o.number(j))))
				batch[i].State = j
			}
		}
		f(batch)
	})
}

// number returns the number of a job, or of its array.
func (o orderedJournal) number(j *entropy.Job) uint64 {
	if member := j.Spec.Array; member != nil {
		return o.Store.State(entropy.Entity(entropy.KindArray, string(member.Of))).(*entropy.Array).Number
	}
	return j.Number
}
