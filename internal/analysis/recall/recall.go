// Package recall defines the history from which the analyzer builds its baselines. The history holds the newest events of
// every series, reduced to the fields that the analyzer reads. It also holds the analyzer's mutes and recent findings.
//
// Series share a fixed budget of events. A rare series keeps all its runs, however old; the busiest ones give up their
// oldest. The history holds observations and not the detector's state, so it stays valid when the detector changes.
//
// [Summary] computes the history event by event, for the embedded ledger. ClickHouse makes the same selection in SQL.
package recall

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Limits bounds a history.
type Limits struct {
	Events   int // total number of events; exceeded if needed to let each series keep Least
	Least    int // events that a series may always keep
	Most     int // maximum events per series
	PerKind  int // maximum series per entity kind; the most recently active are kept
	Series   int // maximum series in total
	Findings int // maximum deviation and recovery events; also limits entropy.adopted events
}

// Default holds the default limits, which keep a history small enough for the analyzer to learn in a few seconds.
var Default = Limits{Events: 200_000, Least: 32, Most: 20_000, PerKind: 4096, Series: 16_384, Findings: 10_000}

// JobEvents is how many events a job counts as. Jobs are kept or dropped whole.
const JobEvents = 4

// Level returns how many events a series may keep, given the sizes of all series.
func (l Limits) Level(sizes []int) int {
	left := l.Events
	for i, n := range slices.Sorted(slices.Values(sizes)) {
		if share := left / (len(sizes) - i); n > share {
			return min(l.Most, max(l.Least, share))
		}
		left -= n
	}
	return l.Most
}

// Entry is an event of a history.
type Entry struct {
	analysis.LedgerEntry // Row is 0 for an event that came from another embedded ledger

	ID     string
	Series Series
	Case   string // the job's entity, or the correlation ID of an external event
}

// Series identifies a sequence of events that is trimmed as a unit, oldest first. All steps of an entity's cases share
// one series, so that its cases stay complete.
type Series struct {
	Kind       string
	Name, Step string
}

// The origins of the rows that are not external events.
const (
	journalOrigin  = analysis.OriginJournal
	analyzerOrigin = "analyzer"
)

// Series kinds that are not entity kinds. The colon prevents collisions.
const (
	Jobs     = ":jobs"     // Entropy's own jobs, one series per job name
	Analyzer = ":analyzer" // the analyzer's own events, in series by event type
)

// Summary computes a history. It is owned by one goroutine.
type Summary struct {
	limits Limits
	series map[Series][]item
	jobs   map[string][]item // the events after each job's submission
	added  int
	since  int // value of Summary.added at the last trim
	reader skim.Reader
	event  entropy.Event
}

// item is an entry and its place in the ledger's order.
type item struct {
	*Entry

	place int
}

// New returns a summary that starts with the given entries, an earlier result of [Summary.Entries].
func New(l Limits, entries []Entry) *Summary {
	s := &Summary{limits: l, series: map[Series][]item{}, jobs: map[string][]item{}}
	for i := range entries {
		s.keep(&entries[i])
	}
	s.since = s.added
	return s
}

// Add processes the next row of a ledger. It keeps a reduced copy that shares no memory with the row.
func (s *Summary) Add(row *analysis.LedgerEntry) {
	e := row.Decoded
	if e == nil {
		if e = &s.event; s.reader.Event(row.Event, e) != nil {
			return
		}
	}
	series, id, ok := classify(row.Origin, e)
	if !ok {
		return
	}
	entry := &Entry{LedgerEntry: *row, ID: e.ID, Series: series, Case: id}
	entry.Event, entry.Decoded = reduce(entry, e), nil
	for _, text := range [...]*string{&entry.Origin, &entry.ID, &entry.Case, &entry.Series.Kind, &entry.Series.Name, &entry.Series.Step} {
		*text = strings.Clone(*text)
	}
	s.keep(entry)
	if s.added-s.since >= s.limits.Events {
		s.trim()
	}
}

// classify returns the series and the case of an event, and false if the analyzer learns
// nothing from it. A job's events after its submission have the zero series.
func classify(origin string, e *entropy.Event) (s Series, id string, ok bool) {
	kind, _ := entropy.SplitEntity(e.EntityID)
	switch {
	case e.Finding():
		if s = (Series{Kind: Analyzer, Name: e.Type}); e.Type == analysis.EntropyRecovered {
			s.Name = analysis.EntropyDeviation
		}
		return s, "", origin == analyzerOrigin && (s.Name == analysis.EntropyDeviation || s.Name == analysis.EntropyMuted || s.Name == analysis.EntropyAdopted)
	case e.EntityID == "" || e.Type == "":
		return s, "", false
	case origin != journalOrigin && e.CorrelationID == "":
		return Series{kind, e.EntityID, e.Step()}, "", true
	case origin != journalOrigin:
		return Series{kind, e.EntityID, ""}, e.CorrelationID, true
	case e.Type == entropy.JobSubmitted:
		return Series{Kind: Jobs, Name: specOf(e.Attrs).Name}, e.EntityID, true
	case kind == entropy.KindJob:
		return s, e.EntityID, true
	case kind == actions.KindAction:
		return Series{Kind: kind, Name: commandOf(e.Attrs)}, "", true
	}
	return Series{Kind: kind, Name: e.EntityID}, "", kind == core.KindWorker || slices.Contains(otherTypes, e.Type)
}

// otherTypes lists the journal's event types that a history keeps, besides those of jobs, actions and workers. The query
// for ClickHouse has the same list.
var otherTypes = []string{schedules.ScheduleFired, schedules.SchedulePaused, schedules.ScheduleResumed, schedules.ScheduleUpdated, schedules.ScheduleDeleted,
	service.PolicyChanged}

// mostOfJob is the maximum number of events kept for one job, which matters if it is retried or checkpointed very often.
const mostOfJob = 64

func (s *Summary) keep(e *Entry) {
	s.added++
	it := item{e, s.added}
	if e.Series == (Series{}) {
		if events, ok := s.jobs[e.Case]; ok {
			s.jobs[e.Case] = append(newest(events, mostOfJob-1), it)
		}
		return
	}
	if s.series[e.Series] = append(s.series[e.Series], it); e.Series.Kind == Jobs {
		s.jobs[e.Case] = make([]item, 0, JobEvents-1)
		if most := s.limits.Most/JobEvents + 1; len(s.series[e.Series]) > most+most/4 { // drop the excess now; trim would do so only much later
			s.cut(e.Series, most)
		}
	}
}

func newest(items []item, n int) []item { return items[max(0, len(items)-n):] }

// Weight returns how many events one entry counts as in a series of the given kind.
func Weight(kind string) int {
	if kind == Jobs {
		return JobEvents
	}
	return 1
}

// trim applies the limits.
func (s *Summary) trim() {
	s.since = s.added
	type active struct {
		Series

		last int
	}
	all := make([]active, 0, len(s.series))
	for key, items := range s.series {
		if key.Kind != Analyzer {
			all = append(all, active{key, items[len(items)-1].place})
		} else if key.Name != analysis.EntropyMuted {
			s.cut(key, s.limits.Findings)
		}
	}
	slices.SortFunc(all, func(a, b active) int { return cmp.Compare(b.last, a.last) })
	var sizes []int
	var kept []Series
	ofKind := map[string]int{}
	for _, a := range all {
		if ofKind[a.Kind]++; ofKind[a.Kind] > s.limits.PerKind || len(kept) == s.limits.Series {
			s.cut(a.Series, 0)
			continue
		}
		kept, sizes = append(kept, a.Series), append(sizes, Weight(a.Kind)*len(s.series[a.Series]))
	}
	level := s.limits.Level(sizes)
	for _, key := range kept {
		s.cut(key, level/Weight(key.Kind))
	}
}

// cut keeps the newest n entries of a series.
func (s *Summary) cut(key Series, n int) {
	items := s.series[key]
	if len(items) <= n {
		return
	}
	if key.Kind == Jobs {
		for _, it := range items[:len(items)-n] {
			delete(s.jobs, it.Case)
		}
	}
	if s.series[key] = slices.Clone(newest(items, n)); n == 0 {
		delete(s.series, key)
	}
}

// Entries returns the history in the ledger's order.
func (s *Summary) Entries() []Entry {
	s.trim()
	items := slices.Concat(append(slices.Collect(maps.Values(s.series)), slices.Collect(maps.Values(s.jobs))...)...)
	slices.SortFunc(items, func(a, b item) int { return cmp.Compare(a.place, b.place) })
	all := make([]Entry, len(items))
	for i, it := range items {
		all[i] = *it.Entry
	}
	return all
}

// Fragments reports, for each entry, whether the history may lack other steps of the entry's case. That happens when a
// case passes through several entities, whose series are trimmed at different points. Such an entry shows how long its
// step took, but not which step follows which.
func Fragments(all []Entry) []bool {
	owner, shared := map[string]Series{}, map[Series]bool{}
	first, size, longest := map[Series]int{}, map[Series]int{}, 0
	for i := range all {
		e := &all[i]
		if e.Case == "" || e.Origin == journalOrigin || strings.HasPrefix(e.Series.Kind, ":") {
			continue
		}
		if size[e.Series]++; size[e.Series] == 1 {
			first[e.Series] = i
		}
		longest = max(longest, size[e.Series])
		if other, ok := owner[e.Case]; !ok {
			owner[e.Case] = e.Series
		} else if other != e.Series {
			shared[other], shared[e.Series] = true, true
		}
	}
	whole := 0 // index from which no series that shares cases with another has lost entries
	for series := range shared {
		if size[series] == longest {
			whole = max(whole, first[series])
		}
	}
	partial := make([]bool, len(all))
	for i := range all[:whole] {
		partial[i] = shared[all[i].Series]
	}
	return partial
}
