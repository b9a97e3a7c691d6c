package timeline

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

const (
	// mostImported and mostOwn limit the ledger rows that are read on each side of the start of an anomaly. The journal's
	// events cost more to read.
	mostImported = 40_000
	mostOwn      = 8_000
	// mostJobs is the number of jobs of one name that are read one by one.
	mostJobs = 300
	// fewCases is the number of cases below which an entity is compared with its whole kind.
	fewCases = 5
	// longestPast is how far back a scan looks for earlier events.
	longestPast = 5 * 365 * 24 * time.Hour
	// skew is how long before its own time an event may have been received.
	skew = 10 * time.Minute
)

// ownKinds lists the entity kinds that package own derives from the journal.
var ownKinds = []string{own.Jobs, own.Queue, own.Executor, entropy.KindJob, core.KindWorker, actions.KindAction, schedules.KindSchedule}

// scan collects the ledger rows around one anomaly.
type scan struct {
	Reader
	*anomaly

	journal bool   // the anomaly is about Entropy's own events
	only    string // the only entity whose imported events are needed, or ""
	through uint64 // the last row to read

	rows map[uint64]row
	jobs map[string]bool // the entity IDs of the jobs whose earlier events have been read
	cut  time.Time       // where reading forward had to stop; zero if it did not
}

func (s *scan) run(ctx context.Context) (err error) {
	if s.through, err = s.Ledger.Last(ctx); err != nil {
		return err
	}
	if err := s.locate(ctx); err != nil {
		return err
	}
	if done, err := s.readByName(ctx); done || err != nil {
		return err
	}
	budget := mostImported
	if s.journal {
		budget = mostOwn
	}
	end := s.end.Add(time.Microsecond)
	left, err := s.forward(ctx, s.Since, end, budget)
	if err != nil {
		return err
	}
	from, err := s.backward(ctx, budget)
	if err != nil || s.Open || left == 0 {
		return err
	}
	_, err = s.forward(ctx, end, end.Add(end.Sub(from)/sequel), left)
	return err
}

// locate finds out where the anomaly's events are.
func (s *scan) locate(ctx context.Context) error {
	kind, id := entropy.SplitEntity(s.entity)
	switch {
	case s.Deviation.Channel == incident.Silent:
		return nil
	case analysis.IsPeerChannel(s.Deviation.Channel):
		return s.locatePeers(ctx)
	}
	page, err := s.Ledger.Copies(ctx, entropy.LedgerFilter{Entity: s.entity, Limit: entropy.MaxIngest}, s.through)
	cases, timed, imported := map[string]bool{}, false, false
	for i := range page.Entries {
		if r, ok := decode(&page.Entries[i]); ok && !r.own {
			o, _ := analyzer.FromEvent(r.event)
			cases[o.Case], imported = true, true
			timed = timed || o.Step == s.step && (o.Timed || o.Case == "")
		}
	}
	switch s.journal = !imported && slices.Contains(ownKinds, kind); {
	case s.journal, id == "*":
	case (s.family == orders || s.family == caseWaits) && len(cases) < fewCases, s.family == runWaits && !imported:
		s.entity = core.Entity(kind, "*")
	case s.family == orders, s.family == caseWaits, s.family == durations && !timed: // a case may pass through other entities
	default:
		s.only = s.entity
	}
	return err
}

// locatePeers finds the jobs with which a worker or a stuck job was compared.
func (s *scan) locatePeers(ctx context.Context) error {
	d := &s.Deviation
	s.journal, s.entity, s.step = true, core.Entity(own.Jobs, "*"), own.Attempt
	if d.Channel != analysis.ChannelStuck {
		s.worker, s.tenant = d.EntityID, jobs.DefaultTenant
		if _, tenant, ok := strings.Cut(d.Step, "@"); ok {
			s.tenant = tenant
		}
	}
	if d.Channel == entropy.ChannelFailing || len(d.Examples) == 0 {
		return nil
	}
	if err := s.readJob(ctx, core.Entity(entropy.KindJob, strings.TrimPrefix(d.Examples[0], "job/"))); err != nil {
		return err
	}
	if d.Channel == analysis.ChannelStuck {
		s.entity = d.EntityID // nothing matches this, if the job's own events are gone
	}
	for _, o := range s.observations() {
		if kind, name := entropy.SplitEntity(o.Entity); kind == own.Jobs {
			if s.entity, s.Subject = o.Entity, name; o.Step == "started" && !o.At.After(s.Raised) {
				s.started = o.At
			}
		}
	}
	return nil
}

// readByName reads the newest jobs of a name, if they reach back before the anomaly. A scan of the journal would find
// too few of them if other jobs are far more frequent.
func (s *scan) readByName(ctx context.Context) (done bool, err error) {
	kind, name := entropy.SplitEntity(s.entity)
	if !s.journal || kind != own.Jobs || name == "*" {
		return false, nil
	}
	until := s.end.Add(max(time.Hour, s.end.Sub(s.Since)))
	page, err := s.Jobs.Jobs(ctx, entropy.JobFilter{Name: name, Until: until, Limit: mostJobs, OmitEnv: true})
	before := 0
	for i := range page.Jobs {
		if t := page.Jobs[i].FinishedAt; t != nil && t.Before(s.Since) {
			before++
		}
	}
	if err != nil || len(page.Jobs) == 0 || len(page.Jobs) == mostJobs && before < s.history/3 {
		return false, err
	}
	for i := range page.Jobs {
		if err := s.readJob(ctx, core.Entity(entropy.KindJob, string(page.Jobs[i].ID))); err != nil {
			return false, err
		}
	}
	return true, nil
}

// forward reads a period until the budget is used up, and returns the rest of the budget.
func (s *scan) forward(ctx context.Context, from, to time.Time, budget int) (left int, err error) {
	rows, used, err := s.read(ctx, from, to, budget)
	if err != nil {
		return 0, err
	}
	if used >= budget {
		s.cut = reached(rows, from)
	}
	return max(0, budget-used), s.keep(ctx, rows)
}

// backward reads ever longer periods before the anomaly, until they are as long as the anomaly and have enough marks.
// A period that exceeds the budget is dropped, so that the chart has no hole. backward returns the start of what it has read.
func (s *scan) backward(ctx context.Context, budget int) (from time.Time, err error) {
	from, last := s.Since, s.Raised
	for _, r := range s.rows {
		last = later(last, r.event.TS)
	}
	if !s.cut.IsZero() {
		last = s.cut
	}
	step := max(time.Minute, last.Sub(s.Since))
	if s.family == pauses {
		step = max(step, 3*s.Raised.Sub(s.Since))
	}
	for tries := 3; tries > 0 && step > 0 && s.Since.Sub(from) < longestPast; {
		start := from.Add(-step)
		rows, used, err := s.read(ctx, start, from, budget)
		if err != nil {
			return from, err
		}
		if used >= budget {
			tries, step = tries-1, reached(rows, start).Sub(start)*2/3
			continue
		}
		if err := s.keep(ctx, rows); err != nil {
			return from, err
		}
		from, budget, step = start, budget-used, 3*step
		if tries < 3 || len(rows) > 0 && len(s.before(s.marks(s.anomaly, s.observations()))) >= s.history {
			break
		}
	}
	return from, nil
}

// reached returns the time of the last of some rows, or start if there are none.
func reached(rows []row, start time.Time) time.Time {
	if len(rows) == 0 {
		return start
	}
	return rows[len(rows)-1].event.TS
}
