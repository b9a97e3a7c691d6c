package live

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// lines is a log buffer that is safe for concurrent reads and writes.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), s)
}

// run runs a watcher until the test ends, or stop is called.
func run(t *testing.T, c Config) (w *Watcher, stop func()) {
	t.Helper()
	w, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { w.Run(ctx); close(done) }()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return w, stop
}

// until polls until f returns true.
func until(t *testing.T, what string, f func() bool) {
	t.Helper()
	await.Until(t, what, f)
}

func caughtUp(w *Watcher, m *memory) func() bool {
	return func() bool {
		s := w.Stats() // before Last, which then includes the rows that the watcher wrote itself
		last, _ := m.Last(context.Background())
		return s.Row == last && s.State == entropy.EntropyLive && s.Problem == ""
	}
}

// proves E-5: findings that cannot be written to the ledger are written later, without loss or duplicates. Meanwhile
// the watcher shows the error and keeps answering queries.
func TestTheLedgerIsFull(t *testing.T) {
	m := newMemory()
	w, stop := run(t, Config{Ledger: m})
	until(t, "it reads", caughtUp(w, m))
	events := orders("shop", 3, day0, 48*time.Hour, stat.NewRand(1))
	gone := events[len(events)/2:]
	for i := range gone { // omit a step that was never missing before
		if gone[i].Tags["step"] == "packed" && i > 100 {
			gone = append(gone[:i:i], gone[i+1:]...)
			break
		}
	}
	m.mu.Lock()
	m.broken = errFull
	m.mu.Unlock()
	m.put(t, time.Now(), append(events[:len(events)/2:len(events)/2], gone...)...)
	until(t, "it says why it waits", func() bool {
		st, err := w.Entropy(t.Context(), false)
		return err == nil && strings.Contains(st.Problem, errFull.Error())
	})
	m.mu.Lock()
	m.broken = nil
	m.mu.Unlock()
	until(t, "it goes on", caughtUp(w, m))
	m.mu.Lock()
	for i := range m.refused {
		if id := m.refused[i].Event.ID; !m.ids[id] {
			t.Errorf("the refused event %s was never written", id)
		}
	}
	m.mu.Unlock()
	found := m.all(t, analysis.EntropyDeviation)
	if len(found) == 0 {
		t.Fatal("nothing was found")
	}
	list, err := w.Deviations(t.Context(), entropy.DeviationFilter{})
	if err != nil || len(list) != len(found) {
		t.Errorf("%d of %d deviations, %v", len(list), len(found), err)
	}
	before, err := w.Entropy(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	stop()
	if _, err := w.Entropy(t.Context(), false); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Errorf("after its end: %v", err)
	}
	w, _ = run(t, Config{Ledger: m})
	until(t, "it has read the past", caughtUp(w, m))
	after, err := w.Entropy(t.Context(), true)
	if err != nil || after.Digest != before.Digest || after.Health.Series != before.Health.Series {
		t.Errorf("after a restart it knows something else: %v\n%+v\n%+v", err, before.Health, after.Health)
	}
	if again := m.all(t, analysis.EntropyDeviation); len(again) != len(found) {
		t.Errorf("%d deviations after a restart, %d before", len(again), len(found))
	}
}

// proves E-1, "bounded memory everywhere": many entities with one event each stay within the memory limit. Evictions
// are counted, and logged once.
func TestManyEntities(t *testing.T) {
	testenv.SkipUnderRace(t)
	n := testenv.Count(20_000, 100_000) // there is room for about 1,000
	var log lines
	m := newMemory()
	w, err := Open(t.Context(), Config{Ledger: m, Memory: LeastMemory, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	limit := w.conf.Analyzer.Series
	row := uint64(1)
	w.engine.row = row
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for i := range n {
		row++
		at := day0.Add(time.Duration(i) * time.Millisecond)
		body := fmt.Appendf(nil, `{"id":"e%d","ts":%q,"event_type":"seen","entity_id":"thing:%d","source":{"system":"s"},"attrs":{"latency_ms":%d},"schema":1}`, i, at.Format(time.RFC3339Nano), i, i%1000)
		w.engine.takeRow(&analysis.LedgerEntry{Row: row, ReceivedAt: at, Origin: "http:x", Event: body})
		if i%100_000 == 0 {
			w.snapshot(t.Context())
		}
	}
	w.snapshot(t.Context())
	w.snapshot(t.Context())
	runtime.GC()
	runtime.ReadMemStats(&after)
	s := w.Stats()
	if s.Health.Series > limit || s.Health.Evicted < uint64(n-limit) || s.Health.Events != uint64(n) {
		t.Errorf("%+v of at most %d series", s.Health, limit)
	}
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 2*LeastMemory {
		t.Errorf("it takes %d MiB of %d", grown>>20, LeastMemory>>20)
	} else {
		t.Logf("%d entities, %d series, %d bytes a series", n, s.Health.Series, grown/int64(s.Health.Series))
	}
	if said := log.count("too many series for the analyzer's memory"); said != 1 {
		t.Errorf("it was said %d times", said)
	}
	runtime.KeepAlive(w)
}

// proves I-4: invalid settings are rejected with an error that explains the valid values.
func TestSettings(t *testing.T) {
	for want, c := range map[string]Config{"none, some or all": {Predict: "often"}, "16 MiB": {Memory: 1000}} {
		c.Ledger = newMemory()
		if _, err := Open(t.Context(), c); err == nil || !strings.Contains(entropy.AsError(err).Hint, want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// proves E-5: predictions are recorded according to the Predict mode.
func TestPredictionsAreBounded(t *testing.T) {
	for predict, want := range map[Predict][2]int{PredictNone: {0, 0}, PredictSome: {50, 60}, PredictAll: {600, 1000}} {
		c := settings()
		c.Predict = predict
		r := newRig(t, c)
		r.ledger.put(t, day0.AddDate(0, 1, 0), orders("shop", 3, day0, 24*time.Hour, stat.NewRand(1))...)
		r.drain(day0.AddDate(0, 1, 0))
		if n := len(r.ledger.all(t, analysis.EntropyPredicted)); n < want[0] || n > want[1] {
			t.Errorf("%s: %d predictions, want %d to %d", predict, n, want[0], want[1])
		}
	}
}

// proves E-8: the system entropy Φ rises during an anomaly and falls afterward, but only for the affected entity kind.
func TestPhi(t *testing.T) {
	testenv.SkipUnderRace(t)
	r := newRig(t, settings())
	rand := stat.NewRand(3)
	events := orders("shop", 4, day0, 72*time.Hour, rand)
	others := orders("depot", 4, day0, 72*time.Hour, rand)
	for i := range others {
		others[i].EntityID = strings.Replace(others[i].EntityID, "order:", "parcel:", 1)
	}
	from, to := day0.Add(48*time.Hour), day0.Add(54*time.Hour)
	for i := range events { // for six hours everything takes many times as long
		if e := &events[i]; e.TS.After(from) && e.TS.Before(to) && e.Tags["step"] == "sent" {
			e.TS = e.TS.Add(20 * time.Minute)
		}
	}
	all := append(events, others...)
	sortByTime(all)
	r.ledger.put(t, day0.AddDate(0, 1, 0), all...)
	r.drain(day0.AddDate(0, 1, 0))
	up := r.engine.phi.around([]string{"order"}, from, 3*time.Hour, 3*time.Hour)
	if up.Change < 1 || up.ControlAfter-up.ControlBefore > 0.3 || up.EventsBefore < 100 {
		t.Errorf("when it begins: %+v", up)
	}
	down := r.engine.phi.around([]string{"order"}, to.Add(30*time.Minute), 3*time.Hour, 3*time.Hour)
	if down.Change > -1 {
		t.Errorf("when it ends: %+v", down)
	}
	hours := r.ledger.all(t, analysis.EntropyPhi)
	if len(hours) < 70 || len(hours) > 73 {
		t.Errorf("%d hours were written down", len(hours))
	}
	again := newPhi()
	for _, e := range hours {
		body := r.ledger.rows[0].Event
		for i := range r.ledger.rows {
			if r.ledger.rows[i].Origin == Origin && strings.Contains(string(r.ledger.rows[i].Event), e.ID) {
				body = r.ledger.rows[i].Event
			}
		}
		again.restore(body)
	}
	if a, b := again.around(nil, from, 12*time.Hour, 12*time.Hour), r.engine.phi.around(nil, from, 12*time.Hour, 12*time.Hour); a.Change < b.Change/2 || a.Change <= 0 {
		t.Errorf("restored %+v, it was %+v", a, b)
	}
}

// BenchmarkTake measures the processing of one ledger event, including decoding it.
func BenchmarkTake(b *testing.B) {
	events := orders("shop", 50, day0, 7*24*time.Hour, stat.NewRand(1))
	rows := make([]analysis.LedgerEntry, len(events))
	for i, e := range events {
		body := fmt.Appendf(nil, `{"id":%q,"ts":%q,"event_type":"step.completed","entity_id":%q,"correlation_id":%q,"source":{"system":"shop"},"tags":{"step":%q},"attrs":{"latency_ms":%d},"schema":1}`,
			e.ID, e.TS.Format(time.RFC3339Nano), e.EntityID, e.CorrelationID, e.Tags["step"], i%1000)
		rows[i] = analysis.LedgerEntry{Row: uint64(i + 1), ReceivedAt: e.TS.Add(time.Second), Origin: "http:x", Event: body}
	}
	var e *engine
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		if i%len(rows) == 0 { // an engine that has seen the rows would skip most of its work
			e = newEngine(Config{}.withDefaults())
		}
		e.takeRow(&rows[i%len(rows)])
		e.out = nil
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "events/s")
}

// BenchmarkJob measures the processing of the four events of one Entropy job. The ledger supplies them already decoded,
// except for their attributes.
func BenchmarkJob(b *testing.B) {
	e := newEngine(Config{Analyzer: analyzer.Config{}, Logger: slog.New(slog.DiscardHandler)}.withDefaults())
	events := []entropy.Event{
		{Type: entropy.JobSubmitted, Attrs: []byte(`{"spec":{"name":"build","command":["make","all"],"queue":"q","retry":{"max_attempts":3}},"state":"pending","principal":"admin:x"}`)},
		{Type: entropy.JobAssigned, Attrs: []byte(`{"attempt":1,"assignment_id":"a1","worker_id":"w","ttl":"15s"}`)},
		{Type: jobs.JobStarted, Attrs: []byte(`{"assignment_id":"a1"}`)},
		{Type: entropy.JobSucceeded, Attrs: []byte(`{"assignment_id":"a1","exit_code":0,"usage":{}}`)},
	}
	at := day0
	b.ReportAllocs()
	for i := range b.N {
		job := fmt.Sprint("job:j", i)
		for n := range events {
			at = at.Add(10 * time.Millisecond)
			events[n].EntityID, events[n].TS = job, at
			e.takeRow(&analysis.LedgerEntry{Row: e.row + 1, ReceivedAt: at, Origin: journalOrigin, Decoded: &events[n]})
			e.out = nil
		}
	}
}
