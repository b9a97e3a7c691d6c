package timeline

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var day0 = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

func minute(n int) time.Time { return day0.Add(time.Duration(n) * time.Minute) }

// world is a ledger whose events are in the order of their times, and the analyzer's findings about them.
type world struct {
	n     int
	event func(i int) *entropy.Event
	jobs  []*entropy.Job // newest first
	found []entropy.Deviation
	read  int // rows returned
}

func worldOf(events []*entropy.Event, found ...entropy.Deviation) *world {
	slices.SortStableFunc(events, func(a, b *entropy.Event) int { return a.TS.Compare(b.TS) })
	return &world{n: len(events), event: func(i int) *entropy.Event { return events[i] }, found: found}
}

func (w *world) page(f entropy.LedgerFilter, jobs bool) (p analysis.LedgerPage, err error) {
	first := sort.Search(w.n, func(i int) bool { return !w.event(i).TS.Before(f.From) })
	for i := max(first, int(f.After)); i < w.n && len(p.Entries) < f.Limit; i++ {
		e, origin := w.event(i), "http:test"
		if strings.HasPrefix(e.Type, "job.") {
			origin = analysis.OriginJournal
		}
		if !f.To.IsZero() && !e.TS.Before(f.To) {
			break
		}
		if (f.Entity == "" || f.Entity == e.EntityID) && (jobs || origin != analysis.OriginJournal) {
			p.Entries, p.Next = append(p.Entries, analysis.LedgerEntry{Row: uint64(i + 1), ReceivedAt: e.TS, Origin: origin, Decoded: e}), uint64(i+1)
		}
	}
	w.read += len(p.Entries)
	return p, nil
}

func (w *world) Events(_ context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error) {
	return w.page(f, true)
}

func (w *world) Copies(_ context.Context, f entropy.LedgerFilter, _ uint64) (analysis.LedgerPage, error) {
	return w.page(f, false)
}

func (w *world) Last(context.Context) (uint64, error) { return uint64(w.n), nil }

func (w *world) Jobs(context.Context, entropy.JobFilter) (entropy.JobPage, error) {
	return entropy.JobPage{Jobs: w.jobs}, nil
}

func (w *world) Deviations(context.Context, entropy.DeviationFilter) ([]entropy.Deviation, error) {
	return slices.Clone(w.found), nil
}

func (w *world) Entropy(context.Context, bool) (entropy.EntropyStatus, error) {
	return entropy.EntropyStatus{}, nil
}

func (w *world) timeline(t *testing.T, id string, now time.Time) *analysis.Timeline {
	t.Helper()
	x, err := Reader{w, w, w, func() time.Time { return now }}.Timeline(t.Context(), w.found[0].EntityID, w.found[0].Step, id)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func alarm(entity, step, channel string, from, at time.Time, examples ...string) entropy.Deviation {
	return entropy.Deviation{ID: at.String(), EntityID: entity, CorrelationID: "win:", Open: true,
		Step: step, Channel: channel, At: at, Window: analysis.TimeWindow{From: from, To: at}, Bounded: true, Examples: examples}
}

func imported(entity, step, id string, at time.Time, attrs string) *entropy.Event {
	return &entropy.Event{TS: at, Type: step, EntityID: entity, CorrelationID: id, Attrs: json.RawMessage(attrs)}
}

// job returns the events of a job that is submitted at the start of the day. It has not ended if end is "".
func job(id, name, tenant, worker string, start time.Time, took time.Duration, end string) []*entropy.Event {
	on := fmt.Sprintf(`{"worker_id":%q,"assignment_id":%q,"reason":"exit"}`, worker, id)
	all := []*entropy.Event{
		imported("job:"+id, entropy.JobSubmitted, "", day0, fmt.Sprintf(`{"number":1,"state":"pending","spec":{"name":%q,"tenant":%q}}`, name, tenant)),
		imported("job:"+id, entropy.JobAssigned, "", start, on), imported("job:"+id, jobs.JobStarted, "", start, on),
	}
	if end != "" {
		all = append(all, imported("job:"+id, end, "", start.Add(took), on))
	}
	return all
}

// totals describes each track as its name and its number of events, with "!" before an unusual one.
func totals(x *analysis.Timeline) string {
	var all []string
	for _, k := range x.Tracks {
		n := 0
		for _, p := range k.Points {
			n += p.N
		}
		all = append(all, fmt.Sprintf("%s%s %d", map[bool]string{true: "!"}[k.Unusual], k.Name, n))
	}
	return strings.Join(all, ", ")
}

func TestAMillionEvents(t *testing.T) {
	t.Parallel()
	second := func(n int) time.Time { return day0.Add(time.Duration(n) * time.Second) }
	w := &world{n: 1_000_000, found: []entropy.Deviation{alarm("pump:1", "flow", "value", second(600_000), second(600_060))}}
	w.event = func(i int) *entropy.Event {
		return imported("pump:1", "flow", "", second(i), []string{`{"value":1}`, `{"value":9}`}[i/600_000])
	}
	x := w.timeline(t, "", second(w.n))
	if w.read > 4*mostImported || len(x.Tracks[0].Points) > intervals+2 {
		t.Errorf("read %d rows for %d points", w.read, len(x.Tracks[0].Points))
	}
	if x.Cut == nil || !x.To.Equal(*x.Cut) || !x.Cut.After(x.Raised) || x.Normal.High != 1 || x.During.Low != 9 {
		t.Errorf("cut at %v, shown until %v; normal %+v, during %+v", x.Cut, x.To, x.Normal, x.During)
	}
}

func TestRemovedEvents(t *testing.T) {
	t.Parallel()
	for channel, shows := range map[string]string{
		"location": "durations", "shape": "durations", "spread": "durations", "tail": "durations", "run": "durations", "slow": "durations", "fast": "durations",
		"value": "values", "schedule": "times", "outcome": "outcomes", "failing": "outcomes", "silent": "events",
		"transition": "orders", "unseen": "orders", "sequence": "orders", "skipped": "orders", "absent": "orders",
		"late": "waits", "missing": "waits", "stalled": "waits", "stuck": "waits",
	} {
		d := alarm("order:7", "packed", channel, minute(10), minute(20), "order-7")
		d.CorrelationID = "order-7"
		x := worldOf(nil, d).timeline(t, "", minute(1000))
		if !x.Gone || x.Shows != shows || x.Normal != nil || !x.Raised.Equal(minute(20)) || !x.From.Before(x.Since) || x.To.Before(x.Raised) {
			t.Errorf("%s: %+v", channel, x)
		}
		if channel == "missing" && (len(x.Waits) != 1 || x.Waits[0].Case != "order-7" || !x.Waits[0].To.Equal(minute(20))) {
			t.Errorf("the overdue case is %+v", x.Waits)
		}
	}
}

func TestAnEarlierAnomalyOfTheSeries(t *testing.T) {
	t.Parallel()
	const day = 24 * 60
	var events []*entropy.Event
	for i := range 100 {
		outcome := map[bool]string{true: "timeout", false: "ok"}[i >= 50 && i < 53 || i >= 95]
		events = append(events, imported("nas:1", "backup", "", minute(i*day), `{"outcome":"`+outcome+`"}`))
	}
	old := alarm("nas:1", "backup", "outcome", minute(50*day), minute(52*day))
	old.Open, old.EndedAt, old.Ended = false, new(minute(55*day)), "normal"
	w := worldOf(events, alarm("nas:1", "backup", "outcome", minute(95*day), minute(97*day)), old)
	if x := w.timeline(t, "", minute(900*day)); !x.Open || totals(x) != "ok 40, !timeout 5" || !x.To.Equal(minute(99*day)) {
		t.Errorf("the open one has %s until %v", totals(x), x.To)
	}
	if x := w.timeline(t, old.ID, minute(900*day)); x.Open || !x.Ended.Equal(*old.EndedAt) || totals(x) != "ok 52, !timeout 3" {
		t.Errorf("the ended one has %s", totals(x))
	}
}

// A case that passes through other kinds of entities is neither overdue nor short of steps.
func TestCasesAcrossEntities(t *testing.T) {
	t.Parallel()
	var events []*entropy.Event
	for i := range 30 {
		id := fmt.Sprint(i)
		if events = append(events, imported("order:"+id, "placed", id, minute(10*i), `{}`)); i < 20 || i > 23 {
			events = append(events, imported("depot:1", "shipped", id, minute(10*i+4), `{}`))
		}
	}
	x := worldOf(events, alarm("order:*", "placed", "stalled", minute(200), minute(230))).timeline(t, "", minute(9000))
	if x.Overdue != 4 || x.Subject != "shipped" || x.Normal.High != 240_000 || x.Waits[someNormal].Case != "20" || x.Waits[someNormal].Came {
		t.Errorf("%d overdue for %q, normal %+v: %+v", x.Overdue, x.Subject, x.Normal, x.Waits)
	}
	x = worldOf(events, alarm("order:*", "shipped", "absent", minute(200), minute(230), "22")).timeline(t, "", minute(9000))
	if got := totals(x); got != "placed → shipped 26, !placed 4" {
		t.Error(got)
	}
	x = worldOf(events, alarm("depot:1", "shipped", "location", minute(200), minute(250))).timeline(t, "", minute(9000))
	if x.Normal.Median != 240_000 || x.During.N != 6 {
		t.Errorf("normal %+v, during %+v", x.Normal, x.During)
	}
}

func TestWorkersAndJobs(t *testing.T) {
	t.Parallel()
	var events []*entropy.Event
	for i := range 10 {
		start := minute(1000 + 10*i)
		events = slices.Concat(events,
			job(fmt.Sprint("a", i), "train", "vision", "lab-1", start, time.Minute, entropy.JobSucceeded),
			job(fmt.Sprint("b", i), "train", "vision", "lab-2", start, 5*time.Minute, entropy.JobSucceeded),
			job(fmt.Sprint("c", i), "test", "vision", "lab-2", start, time.Second, entropy.JobFailed),
			job(fmt.Sprint("d", i), "train", "speech", "lab-1", start, time.Second, entropy.JobFailed))
	}
	events = append(events, job("hung", "train", "vision", "lab-1", minute(1100), 0, "")...)

	x := worldOf(events, alarm("worker:lab-2", "attempt@vision", "failing", minute(1050), minute(1080))).timeline(t, "", minute(1200))
	if got := totals(x); got != "succeeded on lab-2 10, !failed on lab-2 10, succeeded on other workers 10, !failed on other workers 0" {
		t.Error(got)
	}
	x = worldOf(events, alarm("worker:lab-2", "attempt@vision", "slow", minute(1050), minute(1080), "job/b5")).timeline(t, "", minute(1200))
	if totals(x) != "other workers 10, !lab-2 10" || x.Subject != "train" || x.Normal.High != 60_000 || x.During.Low != 300_000 {
		t.Errorf("%s of %q: normal %+v, during %+v", totals(x), x.Subject, x.Normal, x.During)
	}

	w := worldOf(events, alarm("job:hung", "attempt", "stuck", minute(1110), minute(1130), "job/hung"))
	w.jobs = []*entropy.Job{{ID: "hung"}, {ID: "a9"}, {ID: "a8"}}
	x = w.timeline(t, "", minute(1200))
	if want := (analysis.TimelineWait{Case: "job:hung", From: minute(1100), To: minute(1200), Overdue: true}); len(x.Waits) != 3 || x.Waits[2] != want {
		t.Errorf("%+v", x.Waits)
	}
	if w.read > 20 {
		t.Errorf("read %d rows for three jobs", w.read)
	}
}

func TestAChartShowsTheEpisodeOfItsSentence(t *testing.T) {
	t.Parallel()
	var events []*entropy.Event
	for i := range 1000 {
		v := 40 + i%3
		switch {
		case i >= 300 && i < 305, i >= 900:
			v = 99
		case i >= 600:
			v = 30
		}
		events = append(events, imported("cpu:1", "load", "", minute(i), fmt.Sprintf(`{"value":%d}`, v)))
	}
	value := func(direction string, from, at int) entropy.Deviation {
		d := alarm("cpu:1", "load", "value", minute(from), minute(at))
		d.Direction = direction
		return d
	}
	spike, drop, crossing := value("above", 300, 301), value("below", 600, 603), value("above", 600, 901)
	spike.Open, spike.EndedAt = false, new(minute(320))
	w := worldOf(events, crossing, drop, spike)
	if x := w.timeline(t, spike.ID, minute(1000)); !x.Since.Equal(minute(300)) || !x.Last.Equal(minute(301)) || x.Open {
		t.Errorf("the spike lasts from %v, with its last alarm at %v; open: %t", x.Since, x.Last, x.Open)
	}
	if x := w.timeline(t, drop.ID, minute(1000)); !x.Since.Equal(minute(600)) || !x.Raised.Equal(minute(603)) || x.During.Median != 30 {
		t.Errorf("the drop lasts from %v, was raised at %v, and has %+v", x.Since, x.Raised, x.During)
	}
	if x := w.timeline(t, crossing.ID, minute(1000)); !x.Since.Equal(minute(900)) || !x.Raised.Equal(minute(901)) || x.During.Low != 99 || x.Normal.Median != 41 {
		t.Errorf("the crossing lasts from %v, was raised at %v, and has %+v against %+v", x.Since, x.Raised, x.During, x.Normal)
	}
}
