package entropytest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// memoryJournal adapts the in-memory journal to users' tests.
//
// It makes equal jobs start in the order of their submission. The scheduler orders them by the
// millisecond in which they became eligible, and then by ID. With a real disk two calls seldom
// share a millisecond; in memory they often do, and a test's order would vary.
type memoryJournal struct{ *memjournal.Journal }

// Tap passes each committed batch to f, after adding one nanosecond per job number to the EligibleAt of pending jobs.
// The scheduler thus breaks ties in order of submission. The stored jobs are not changed.
func (o memoryJournal) Tap(f func([]core.Change)) {
	o.Journal.Tap(func(batch []core.Change) {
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
func (o memoryJournal) number(j *entropy.Job) uint64 {
	if member := j.Spec.Array; member != nil {
		return o.Store.State(core.Entity(jobs.KindArray, string(member.Of))).(*jobs.Array).Number
	}
	return j.Number
}

// Job behaves like the real journal's Job in two ways. It returns a deep copy. It also fails once ctx is done, so that
// every API call that looks up a job honors cancellation.
func (o memoryJournal) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := o.Journal.Job(ctx, id)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	return decoded(j)
}

// Jobs, like Job, fails once ctx is done and returns deep copies.
func (o memoryJournal) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	page, err := o.Journal.Jobs(ctx, f)
	for i := 0; i < len(page.Jobs) && err == nil; i++ {
		page.Jobs[i], err = decoded(page.Jobs[i])
	}
	return page, cmp.Or(ctx.Err(), err)
}

func decoded(j *entropy.Job) (*entropy.Job, error) {
	record, recordErr := j.EncodeRecord()
	spec, specErr := j.EncodeSpec()
	if err := cmp.Or(recordErr, specErr); err != nil {
		return nil, err
	}
	return jobs.DecodeJob(record, spec)
}
