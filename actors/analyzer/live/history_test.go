package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// summarized is a fake ledger that also implements [Historian].
type summarized struct {
	*memory

	limits recall.Limits
}

func (s summarized) History(context.Context) ([]recall.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := recall.New(s.limits, nil)
	for i := range s.rows {
		sum.Add(&s.rows[i])
	}
	return sum.Entries(), nil
}

// site is a ledger, a clock, and a watcher that can be restarted.
type site struct {
	summarized

	t       *testing.T
	clock   atomic.Int64
	archive Archive
	pace    pace
	w       *Watcher
	stop    func()
}

func newSite(t *testing.T) *site {
	s := &site{summarized: summarized{newMemory(), recall.Default}, t: t, pace: usualPace, stop: func() {}}
	s.clock.Store(day0.Unix())
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *site) now() time.Time { return time.Unix(s.clock.Load(), 0) }

func (s *site) restart() {
	s.t.Helper()
	s.stop()
	w, err := Open(s.t.Context(), Config{Ledger: s.summarized, Archive: s.archive, Now: s.now, Past: 24 * time.Hour})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	w.pace = s.pace
	go func() { w.Run(ctx); close(done) }()
	s.w, s.stop = w, func() { cancel(); <-done }
	s.settle()
}

// settle waits until the watcher has read all rows, including its own findings.
func (s *site) settle() {
	s.t.Helper()
	until(s.t, "the analyzer is idle", caughtUp(s.w, s.memory))
	until(s.t, "its cursor is stored", func() bool {
		done, _ := s.Cursor(s.t.Context(), CursorName)
		last, _ := s.Last(s.t.Context())
		return done == last
	})
}

// runs records n runs of a job, which take about the same time.
func (s *site) runs(n int, every, took time.Duration) {
	for range n {
		s.clock.Add(int64(every.Seconds()))
		e := step("cron", "job:report", "run", "", s.now())
		e.Attrs = fmt.Appendf(nil, `{"latency_ms":%d}`, took.Milliseconds()*(100+s.clock.Load()/60%11)/100)
		s.put(s.t, s.now(), e)
	}
}

// slow returns the alarms about single runs.
func (s *site) slow() []entropy.Deviation {
	s.t.Helper()
	s.settle()
	list, err := s.w.Deviations(s.t.Context(), entropy.DeviationFilter{Channel: analyzer.Run})
	if err != nil {
		s.t.Fatal(err)
	}
	return list
}

const night = 24 * time.Hour

// After a restart, the analyzer still knows the runs and mutes that are too old for its full replay (Config.Past). It
// does not repeat an alarm.
func TestHistoryOutlastsRestarts(t *testing.T) {
	testenv.SkipUnderRace(t)
	s := newSite(t)
	s.restart()
	if _, err := s.w.Mute(t.Context(), analysis.EntropyMute{Entity: "other:", From: day0, Until: day0.Add(time.Hour), Repeat: analysis.MuteWeekly}); err != nil {
		t.Fatal(err)
	}
	s.runs(30, night, time.Minute)
	s.settle()
	before, _ := s.w.Entropy(t.Context(), false)
	s.restart()
	after, _ := s.w.Entropy(t.Context(), false)
	if mutes, _ := s.w.Mutes(t.Context()); len(mutes) != 1 || after.Health.Events != before.Health.Events || after.History != "embedded" {
		t.Fatalf("%d mutes, %d of %d events, history %q", len(mutes), after.Health.Events, before.Health.Events, after.History)
	}
	for range 5 {
		s.runs(1, night, 20*time.Minute)
		s.settle()
		s.restart()
	}
	if list := s.slow(); len(list) != 1 || !list[0].Open {
		t.Fatalf("want one open alarm: %+v", list)
	}
	s.runs(15, night, time.Minute)
	if list := s.slow(); len(list) != 1 || list[0].Open {
		t.Fatalf("want one ended alarm: %+v", list)
	}
}

// lateArchive is a fake archive that is unavailable until its up channel is closed. It then returns the history of a
// replaced ledger.
type lateArchive struct {
	entries []recall.Entry
	up      chan struct{}
	frozen  bool
}

func (a *lateArchive) Problem() string { return "" }

func (a *lateArchive) History(ctx context.Context) ([]recall.Entry, error) {
	if a.frozen {
		select {
		case <-a.up:
		case <-ctx.Done():
		}
	}
	select {
	case <-a.up:
		return a.entries, nil
	default:
		return nil, errors.New("connection refused")
	}
}

// The analyzer works while the archive refuses connections or hangs, and its status shows the problem. A fault that can
// be detected only with the archive's history is reported once the archive answers.
func TestLateArchive(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		old := newSite(t)
		old.runs(30, night, time.Minute)
		entries, _ := old.History(t.Context())
		for i := range entries {
			entries[i].Row = 0
		}
		archive := &lateArchive{entries, make(chan struct{}), frozen}
		s := newSite(t)
		s.archive, s.pace.archive = archive, time.Millisecond
		s.clock.Store(old.clock.Load() + 1)
		s.restart()
		s.runs(3, night, 20*time.Minute)
		if list := s.slow(); len(list) > 0 {
			t.Fatalf("an alarm without history: %+v", list)
		}
		if st, _ := s.w.Entropy(t.Context(), false); st.HistoryProblem == "" || st.History != "embedded" {
			t.Errorf("history %q, problem %q", st.History, st.HistoryProblem)
		}
		close(archive.up)
		until(t, "the fault is reported", func() bool { return len(s.slow()) == 1 })
		if st, _ := s.w.Entropy(t.Context(), false); st.HistoryProblem != "" || st.History != "clickhouse" {
			t.Errorf("history %q, problem %q", st.History, st.HistoryProblem)
		}
	}
}

// If only the archive's history shows that a job is overdue, the job is still reported, and only once. Its alarm ends
// even if the job runs while the archive is down.
func TestLateArchiveShowsOverdueJob(t *testing.T) {
	nights := func(s *site, n int, report bool) {
		for range n {
			if report {
				s.runs(1, night, time.Minute)
			} else {
				s.clock.Add(int64(night.Seconds()))
			}
			s.put(t, s.now(), step("cron", "job:other", "run", "", s.now()))
		}
	}
	old, s := newSite(t), newSite(t)
	nights(old, 30, true)
	entries, _ := old.History(t.Context())
	for i := range entries {
		entries[i].Row = 0
	}
	s.clock.Store(old.clock.Load())
	missing := func() []entropy.Deviation {
		s.settle()
		list, err := s.w.Deviations(t.Context(), entropy.DeviationFilter{Entity: "job:report", Channel: analyzer.Missing})
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	withoutArchive := func(n int, report bool) []entropy.Deviation {
		archive := &lateArchive{entries: entries, up: make(chan struct{})}
		s.archive = archive
		s.restart()
		nights(s, n, report)
		s.settle()
		close(archive.up)
		until(t, "the archive is learned", func() bool {
			st, _ := s.w.Entropy(t.Context(), false)
			return st.History == "clickhouse"
		})
		return missing()
	}
	for _, n := range []int{5, 0} {
		if list := withoutArchive(n, false); len(list) != 1 || !list[0].Open || !list[0].Bounded {
			t.Fatalf("want one open alarm: %+v", list)
		}
	}
	if list := withoutArchive(1, true); len(list) != 1 || list[0].Ended != analyzer.EndedCame {
		t.Fatalf("want one ended alarm: %+v", list)
	}
}

// If a ledger has many recent rows, the analyzer starts from the summarized history and replays those rows in the background.
func TestBaselinesAreRefined(t *testing.T) {
	s := newSite(t)
	s.limits.Most, s.pace.quick, s.pace.tail = 40, 20, 10
	s.restart()
	s.runs(500, time.Minute, time.Second)
	s.settle()
	before, _ := s.w.Entropy(t.Context(), false)
	s.restart()
	until(t, "all recent events are learned", func() bool {
		after, _ := s.w.Entropy(t.Context(), false)
		return after.Health.Events == before.Health.Events
	})
}

// An alarm from before a restart stays open, without a duplicate, if the rebuilt analyzer finds the same fault with a
// different start time. It ends if the analyzer does not find the fault again.
func TestInheritedAlarms(t *testing.T) {
	e := newEngine(Config{}.withDefaults())
	deliver := func() {
		for i := range e.out {
			e.book.apply(&e.out[i], day0)
		}
		e.out = nil
	}
	for _, entity := range []string{"job:a", "job:b", "job:c"} {
		e.emit(deviationEvent(&analyzer.Deviation{Entity: entity, Step: "run", Channel: analyzer.Run, From: day0}, "", false, nil))
	}
	deliver()
	e.resume()
	again := analyzer.Deviation{Entity: "job:a", Step: "run", Channel: analyzer.Run, From: day0.Add(time.Hour)}
	if e.opened(&again) {
		t.Error("the fault is reported twice")
	}
	for again.Repeats = 1; again.Repeats <= 2; again.Repeats++ {
		worse := again
		if !e.opened(&worse) {
			t.Error("an escalation is not reported")
		}
		e.emit(deviationEvent(&worse, "", false, nil))
		deliver()
	}
	e.adoptOrphans("job:c", "run")
	if deliver(); e.book.all[2].Ended != analyzer.EndedAdopted {
		t.Errorf("after an adoption: %+v", e.book.all[2])
	}
	e.expire(day0)
	e.expire(day0.Add(2 * unclaimedTTL))
	if deliver(); !e.book.all[4].Open || e.book.all[1].Ended != analyzer.EndedForgotten {
		t.Errorf("%+v, %+v", e.book.all[4], e.book.all[1])
	}
	end := analyzer.Ended{Entity: "job:a", Step: "run", Channel: analyzer.Run, From: day0.Add(time.Hour), How: analyzer.EndedNormal}
	e.closed(&end)
	e.emit(recoveredEvent(&end))
	if deliver(); len(e.book.open) > 0 {
		t.Error("the alarm did not end with its fault")
	}
}

// The history keeps every field that the analyzer reads.
func TestHistoryTeachesTheSame(t *testing.T) {
	testenv.SkipUnderRace(t)
	var rows []analysis.LedgerEntry
	for i, e := range [][4]string{
		{journalOrigin, entropy.JobSubmitted, "job:1", `{"state":"pending","spec":{"queue":"gpu","command":["/bin/report","x"],"env":{"A":"b"}}}`},
		{journalOrigin, entropy.JobAssigned, "job:1", `{"worker_id":"w","assignment_id":"a","grant":{"pool":1,"slots":4}}`},
		{journalOrigin, jobs.JobStarted, "job:1", `{}`},
		{journalOrigin, entropy.JobFailed, "job:1", `{"reason":"exit"}`},
		{journalOrigin, actions.ActionAcceptedType, "action:1", `{"command":"page","executor":"x"}`},
		{journalOrigin, actions.ActionFailedType, "action:1", `{"command":"page","attempt_id":"t","kind":"timeout","duration_ms":5}`},
		{journalOrigin, schedules.ScheduleFired, "schedule:s", `{}`},
		{"http", "built", "ci:main", `{"latency_sec":2,"value":3,"nested":{"value":4}}`},
		{"http", "built", "ci:main", `{"duration_ms":2,"outcome":"lost"}`},
	} {
		rows = append(rows, analysis.LedgerEntry{Origin: e[0], Event: fmt.Appendf(nil,
			`{"id":"e%d","ts":"2026-01-05T00:00:0%[1]dZ","event_type":%q,"entity_id":%q,"attrs":%s,"correlation_id":"c","source":{"system":"s"},"tags":{"step":"b","result":"failure"}}`, i, e[1], e[2], e[3])})
	}
	observe := func(rows []analysis.LedgerEntry) (all []analyzer.Observation) {
		var mapper own.Mapper
		for _, row := range rows {
			var e entropy.Event
			if err := json.Unmarshal(row.Event, &e); err != nil {
				t.Fatal(err)
			}
			if row.Origin == journalOrigin {
				all = mapper.Append(all, &e)
			} else if o, ok := analyzer.FromEvent(&e); ok {
				all = append(all, o)
			}
		}
		return all
	}
	sum := recall.New(recall.Default, nil)
	for i := range rows {
		sum.Add(&rows[i])
	}
	var reduced []analysis.LedgerEntry
	for _, e := range sum.Entries() {
		reduced = append(reduced, e.LedgerEntry)
	}
	if got, want := observe(reduced), observe(rows); !slices.Equal(got, want) || len(want) < len(rows) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}
