package timeline

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// row is a decoded ledger row.
type row struct {
	number   uint64
	received time.Time
	own      bool // it comes from the journal
	event    *entropy.Event
}

// decode returns false for the analyzer's findings, and for an event that the analyzer could not read either.
func decode(e *analysis.LedgerEntry) (r row, ok bool) {
	r = row{e.Row, e.ReceivedAt, e.Origin == analysis.OriginJournal, e.Decoded}
	if r.event == nil {
		if r.event = new(entropy.Event); skim.Event(e.Event, r.event) != nil {
			return r, false
		}
	}
	return r, !r.event.Finding()
}

// read returns the rows of a period, and how many it has read to find them. It stops when that number reaches the budget.
func (s *scan) read(ctx context.Context, from, to time.Time, budget int) (rows []row, used int, err error) {
	f, next := entropy.LedgerFilter{Entity: s.only, From: from, To: to}, s.copies
	if s.journal { // the journal has no index by time, but its events are received in order
		f, next = entropy.LedgerFilter{Decoded: true}, s.Ledger.Events
		f.After, err = s.rowBefore(ctx, from, next)
	} else {
		f.After, err = s.rowBefore(ctx, from.Add(-skew), next)
	}
	for f.Limit = entropy.MaxIngest; err == nil && used < budget; {
		var page analysis.LedgerPage
		page, err = next(ctx, f)
		for i := range page.Entries {
			r, ok := decode(&page.Entries[i])
			if s.journal && (ok && r.own && !r.event.TS.Before(to) || r.received.After(to.Add(skew))) {
				return rows, used, err
			}
			if used++; ok && r.own == s.journal {
				rows = append(rows, r)
			}
		}
		if f.After = page.Next; len(page.Entries) < f.Limit {
			return rows, min(used, budget-1), err
		}
	}
	return rows, used, err
}

func (s *scan) copies(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error) {
	return s.Ledger.Copies(ctx, f, s.through)
}

// rowBefore returns the last row that was received before a time.
func (s *scan) rowBefore(ctx context.Context, t time.Time, next func(context.Context, entropy.LedgerFilter) (analysis.LedgerPage, error)) (uint64, error) {
	low, high := uint64(0), s.through
	for middle := low; low < high; middle = low + (high-low)/2 { // begin at the first row, because all of an old import came later
		page, err := next(ctx, entropy.LedgerFilter{After: middle, Limit: 1, Decoded: true})
		if err != nil {
			return 0, err
		}
		if len(page.Entries) > 0 && page.Entries[0].ReceivedAt.Before(t) {
			low = page.Entries[0].Row
		} else {
			high = middle
		}
	}
	return low, nil
}

// keep adds rows. It also reads the jobs that were submitted before those rows, because only a submission has a job's name.
func (s *scan) keep(ctx context.Context, rows []row) error {
	for _, r := range rows {
		s.rows[r.number] = r
		if kind, _ := entropy.SplitEntity(r.event.EntityID); !r.own || kind != entropy.KindJob {
			continue
		}
		if r.event.Type == entropy.JobSubmitted {
			s.jobs[r.event.EntityID] = true
		} else if err := s.readJob(ctx, r.event.EntityID); err != nil {
			return err
		}
	}
	return nil
}

// readJob adds the events of a job, once.
func (s *scan) readJob(ctx context.Context, entity string) error {
	const mostOfJob = 200
	if s.jobs[entity] {
		return nil
	}
	s.jobs[entity] = true
	page, err := s.Ledger.Events(ctx, entropy.LedgerFilter{Entity: entity, Limit: mostOfJob, Decoded: true})
	for i := range page.Entries {
		if r, ok := decode(&page.Entries[i]); ok && r.own {
			s.rows[r.number] = r
		}
	}
	return err
}

// observation is an event as the analyzer saw it.
type observation struct {
	analyzer.Observation

	job    string // for one of Entropy's own jobs, its entity ID
	worker string // the entity ID of that job's latest worker
	tenant string // that job's tenant
}

// observations returns the observations of the rows so far, oldest first.
func (s *scan) observations() []observation {
	all := make([]observation, 0, len(s.rows))
	var mapper own.Mapper
	jobs := map[string]observation{}
	for _, number := range slices.Sorted(maps.Keys(s.rows)) {
		r := s.rows[number]
		if !r.own {
			if o, ok := analyzer.FromEvent(r.event); ok {
				all = append(all, observation{Observation: o})
			}
			continue
		}
		of := noteJob(jobs, r.event)
		for _, o := range mapper.Observations(r.event) {
			if of.Observation = o; !o.Hold && !o.Resume {
				all = append(all, of)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b observation) int { return a.At.Compare(b.At) })
	return all
}

// noteJob returns what is known about an event's job, after updating that from the event.
func noteJob(jobs map[string]observation, e *entropy.Event) observation {
	if kind, _ := entropy.SplitEntity(e.EntityID); kind != entropy.KindJob {
		return observation{}
	}
	o := jobs[e.EntityID]
	attrs, _ := skim.Job(e.Attrs)
	if o.job = e.EntityID; attrs.Spec != nil {
		o.tenant = attrs.Spec.Tenant
	}
	if attrs.WorkerID != "" {
		o.worker = core.Entity(core.KindWorker, attrs.WorkerID)
	}
	jobs[e.EntityID] = o
	return o
}
