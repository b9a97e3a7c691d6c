package journal

import (
	"context"
	"database/sql/driver"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// jobEffect is what a change to a job adds to a summary. The caller's goroutine computes it if the change has the
// job's previous state, to save the committer's time.
type jobEffect struct {
	known  bool
	edited bool // the search text or the owner changed
	leased bool
	tenant string
	array  entropy.JobID
	usage  []charge
}

type charge struct {
	key    accounting.Key
	totals accounting.Totals
}

// effectOf returns the effect of a change. before is nil for a new job.
func effectOf(before, j *entropy.Job) jobEffect {
	e := jobEffect{known: true, leased: j.Lease != nil, tenant: j.TenantName()}
	e.edited = before != nil && len(j.Edits) > 0 && (!sameText(&before.Spec, &j.Spec) || before.Principal != j.Principal)
	if j.Spec.Array != nil {
		e.array = j.Spec.Array.Of
	}
	accounting.Change(before, j, func(k accounting.Key, t accounting.Totals) {
		if last := len(e.usage) - 1; last >= 0 && e.usage[last].key == k {
			e.usage[last].totals = e.usage[last].totals.Plus(t)
		} else {
			e.usage = append(e.usage, charge{k, t})
		}
	})
	return e
}

// summary collects a batch's effects on listings, usage and storage. Its jobs share most of the rows, which are then
// written once.
type summary struct {
	w         *writer
	usage     hourlyUsage
	arrayEnds map[entropy.JobID]int64
	rewritten []*entry // arrays, and jobs whose search text changed
	indexed   specKeys // of the last job that was indexed; most jobs repeat them
}

func newSummary(w *writer) *summary {
	return &summary{w: w, usage: hourlyUsage{}, arrayEnds: map[entropy.JobID]int64{}}
}

// add notes a change. earlier holds the batch's earlier changes to the entity, or is nil.
func (s *summary) add(e *entry, earlier *netChange) error {
	switch state := e.change.State.(type) {
	case *jobs.Array:
		s.rewritten = append(s.rewritten, e)
	case *actions.Action:
		if e.change.Expected == 0 || state.State.Terminal() {
			s.w.noteStorage(state.Tenant, e.change.Entity)
		}
	case *entropy.Job:
		if !e.job.effect.known {
			before, err := s.jobBefore(e, earlier)
			if err != nil {
				return err
			}
			e.job.effect = effectOf(before, state)
		}
		s.addJob(e, state)
	}
	return nil
}

// jobBefore returns a job's state before a change that does not include it.
func (s *summary) jobBefore(e *entry, earlier *netChange) (*entropy.Job, error) {
	if earlier != nil {
		return earlier.last.change.State.(*entropy.Job), nil
	}
	row, err := storedJob(context.Background(), s.w.conn, e.no)
	if err != nil || row == nil {
		return nil, err
	}
	return row.load(context.Background(), s.w.conn)
}

func (s *summary) addJob(e *entry, j *entropy.Job) {
	effect := &e.job.effect
	if e.change.Expected == 0 {
		s.index(e, j, e.job.title)
	}
	if effect.edited {
		s.index(e, j, titleOf(&j.Spec))
		s.rewritten = append(s.rewritten, e)
	}
	if at := e.job.finished.ms; e.job.finished.set {
		member := effect.array != ""
		s.w.addBlock(blockRow{byFinished, member, "", at / hourMillis, e.no / blockSize})
		s.w.addBlock(blockRow{byDuration, member, "", e.job.duration, e.no / blockSize})
		if member {
			s.arrayEnds[effect.array] = max(s.arrayEnds[effect.array], at)
		}
	}
	if !effect.leased { // the storage of a job with a lease changes without events, so it is never taken from rows
		s.w.noteStorage(effect.tenant, e.change.Entity)
	}
	for i := range effect.usage {
		s.usage.add(effect.usage[i].key, effect.usage[i].totals)
	}
}

func (s *summary) index(e *entry, j *entropy.Job, title string) {
	k := specKeys{e.job.effect.tenant, j.Principal, title, j.Spec.Array != nil, groupOf(j) != nil, j.CreatedAt.UnixMilli() / hourMillis, e.no / blockSize}
	if k != s.indexed {
		s.w.indexSpec(k)
		s.indexed = k
	}
}

// write stores the summary. The batch's jobs must have their rows.
func (s *summary) write() (err error) {
	for _, e := range s.rewritten {
		switch state := e.change.State.(type) {
		case *jobs.Array:
			err = s.w.storeArray(e.no, state)
		case *entropy.Job:
			err = s.w.storeListing(e.no, state)
		}
		if err != nil {
			return err
		}
	}
	for id, at := range s.arrayEnds {
		if err := s.w.exec("UPDATE array_row SET finished_ms = ?1 WHERE id = ?2 AND finished_ms < ?1", at, string(id)); err != nil {
			return err
		}
	}
	for _, in := range []*inserter{s.w.blocks, s.w.storageChanges} {
		if err := in.flush(); err != nil {
			return err
		}
	}
	return s.w.addUsage(s.usage)
}

// durationOf returns the value of job.duration_ms.
func durationOf(j *entropy.Job) int64 {
	if j.Lease != nil {
		return 0
	}
	return j.Elapsed(j.CreatedAt).Milliseconds() // without a lease, it does not depend on the time
}

const listingColumns = "duration_ms, principal, retry_of, title, search"

// listingValues returns a job's values for listingColumns.
func listingValues(j *entropy.Job) []driver.Value {
	return []driver.Value{durationOf(j), j.Principal, string(j.Spec.RetryOf), titleOf(&j.Spec), searchColumn(&j.Spec)}
}

// storeListing rewrites the columns that are derived from a job's text and owner.
func (w *writer) storeListing(no int64, j *entropy.Job) error {
	return w.exec("UPDATE job SET duration_ms = iif(version = ?7, ?1, duration_ms), principal = ?2, retry_of = ?3, title = ?4, search = ?5 WHERE ordinal = ?6",
		append(listingValues(j), no, int64(j.Version))...)
}

func (v *verifier) compareListing(p *replay) error {
	if !v.backfilled {
		return nil
	}
	row, err := v.c.one(v.ctx, "SELECT "+listingColumns+" FROM job WHERE ordinal = ?", p.no)
	if want := listingValues(p.job); err == nil && !slices.Equal(row, want) {
		v.problem(p.lastSeq, p.name, "its %s are stored as %v, a replay gives %v", listingColumns, row, want)
	}
	if err != nil {
		return err
	}
	return v.compareGroup(p)
}
