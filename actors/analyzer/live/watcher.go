package live

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Watcher analyzes new ledger rows and writes its findings to the ledger. Create one with [Open]. Its methods are
// safe for concurrent use.
type Watcher struct {
	conf   Config
	engine *engine // owned by Run
	asks   chan func()
	ended  chan struct{} // closed when Run returns
	log    *slog.Logger

	savedCursor uint64    // the cursor value saved in the ledger
	loggedAt    time.Time // when progress was logged last
	polledAt    time.Time // when the ledger was read last, by the machine's wall clock
	live        bool      // the watcher has caught up with the ledger since it started
	problem     string
	offline     bool // the watcher belongs to an Offline, so queries run on the caller's goroutine
	pages       reader

	pace       pace
	changes    chan func() // see Relearn
	learning   sync.WaitGroup
	engines    chan rebuilt           // carries rebuilt engines from the learn goroutine to Run
	replayed   atomic.Uint64          // the row that learn has reached
	unarchived atomic.Pointer[string] // why the archive's history has not been learned yet; nil if there is no problem
	archived   bool                   // the engine has learned the archive's history

	mu     sync.Mutex
	stats  Stats
	silent []service.Alarm
}

// CursorName is the name of the ledger cursor up to which findings have been recorded.
const CursorName = "analyzer"

// Open returns a watcher and records a start event in the ledger. At startup, call it before anything else writes
// to the ledger. Then call Run.
func Open(ctx context.Context, c Config) (*Watcher, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	w := &Watcher{conf: c, engine: newEngine(c), asks: make(chan func()), ended: make(chan struct{}), log: c.Logger,
		pace: usualPace, changes: make(chan func()), engines: make(chan rebuilt, 1)}
	w.stats.State = analysis.EntropyRebuilding
	now := c.Now()
	e, err := event(analysis.EntropyStarted,
		"system:analyzer", fmt.Sprintf("started:%s:%s", now.UTC().Format(time.RFC3339Nano), entropy.NewID()), now, nil, struct{}{})
	if err == nil {
		err = w.record(ctx, []entropy.Event{e})
	}
	if err != nil {
		return nil, fmt.Errorf("start the analyzer: %w", err)
	}
	return w, nil
}

// The watcher's page size and timing.
const (
	pageRows = entropy.MaxIngest
	// settle delays each clock tick, so that rows received before it but committed late are still processed first.
	settle   = 5 * time.Second
	progress = 10 * time.Second
)

// follow learns from the past, and then analyzes new rows until ctx ends.
func (w *Watcher) follow(ctx context.Context) {
	defer w.pages.stop()
	defer w.learning.Wait()
	w.learning.Go(func() { w.learn(ctx) })
	w.begin(ctx)
	w.loggedAt = w.conf.Now()
	for ctx.Err() == nil {
		changed := w.conf.Ledger.Changed() // subscribe before reading, so that no commit is missed
		var page analysis.LedgerPage
		w.retry(ctx, "read the ledger", func(ctx context.Context) (err error) {
			page, err = w.pages.next(ctx, w.conf.Ledger, w.engine.row)
			return err
		})
		w.excuseStall()
		for i := range page.Entries {
			if i%64 == 0 {
				w.serveQueries()
			}
			w.engine.takeRow(&page.Entries[i])
		}
		if len(page.Entries) == 0 {
			w.caughtUp()
			w.engine.tick(w.conf.Now().Add(-settle))
		}
		w.flush(ctx, len(page.Entries) == 0)
		w.snapshot(ctx)
		if len(page.Entries) == 0 {
			w.wait(ctx, changed)
		} else if now := w.conf.Now(); !w.live && now.Sub(w.loggedAt) >= progress {
			w.loggedAt = now
			w.log.Info("learning from the ledger", "row", w.engine.row, "of", w.Stats().LastRow)
		}
	}
}

// excuseStall treats a long time between two reads of the ledger as downtime: the machine was suspended, or the ledger failed.
func (w *Watcher) excuseStall() {
	now := time.Now().Round(0) // the monotonic clock stops during a suspend
	if !w.polledAt.IsZero() && now.Sub(w.polledAt) > reconnect {
		w.engine.excuseSilences(w.conf.Now())
	}
	w.polledAt = now
}

func newBackoff() retry.Backoff {
	return retry.Backoff{First: 100 * time.Millisecond, Max: 30 * time.Second}
}

// retry calls f until it succeeds or ctx ends, and answers queries meanwhile.
func (w *Watcher) retry(ctx context.Context, what string, f func(context.Context) error) {
	for backoff := newBackoff(); ctx.Err() == nil; {
		err := f(ctx)
		if err == nil {
			w.problem = ""
			return
		}
		if ctx.Err() != nil {
			return
		}
		w.problem = fmt.Sprintf("%s: %v", what, err)
		pause := backoff.Next()
		w.log.Warn("the analyzer hit an error; retrying", "problem", w.problem, "for", pause)
		w.snapshot(ctx)
		timer := time.NewTimer(pause)
		for waiting := true; waiting; {
			select {
			case ask := <-w.asks:
				ask()
			case <-timer.C:
				waiting = false
			case <-ctx.Done():
				waiting = false
			}
		}
		timer.Stop()
	}
}

// restoreOld restores the hourly system entropy, the mutes and the open alarms from the old ledger rows that are not
// replayed. The before argument is the last of those rows.
func (w *Watcher) restoreOld(ctx context.Context, e *engine, before uint64) error {
	if w.conf.Kept != nil {
		e.book.restoreKept(w.conf.Kept())
	}
	defer e.book.trim(0)
	q := entropy.LedgerFilter{Types: []string{analysis.EntropyPhi, analysis.EntropyMuted, analysis.EntropyDeviation, analysis.EntropyRecovered}, Limit: pageRows}
	for q.After < before {
		page, err := w.conf.Ledger.Events(ctx, q)
		if err != nil {
			return err
		}
		for i := range page.Entries {
			if row := &page.Entries[i]; row.Row <= before && row.Origin == Origin {
				e.restore(row.Event, row.ReceivedAt)
			}
		}
		if len(page.Entries) < pageRows {
			return nil
		}
		q.After = page.Next
	}
	return nil
}

// restore applies one of the analyzer's events from before the replayed rows.
func (e *engine) restore(raw []byte, received time.Time) {
	var v entropy.Event
	switch {
	case json.Unmarshal(raw, &v) != nil:
	case v.Type == analysis.EntropyPhi:
		e.phi.restore(raw)
	default:
		e.book.apply(&v, received)
	}
}

// restore adds the hour recorded in an entropy.phi event.
func (p *phi) restore(raw []byte) {
	var e entropy.Event
	var attrs analysis.PhiAttrs
	if json.Unmarshal(raw, &e) != nil || json.Unmarshal(e.Attrs, &attrs) != nil {
		return
	}
	p.hours.add("", attrs.Window.From, amount{events: attrs.Events, bits: attrs.Phi * max(1, attrs.Events), absent: attrs.Absent})
}

// caughtUp notes that there is no newer row.
func (w *Watcher) caughtUp() {
	if w.live {
		return
	}
	w.live = true
	h := w.engine.analyzer.Health()
	w.log.Info("the analyzer has read the past", "row", w.engine.row, "events", w.engine.events, "series", h.Series)
}

// flush records the pending findings. Saving the cursor costs a disk write, so it happens only when the watcher is
// idle, or after many rows.
func (w *Watcher) flush(ctx context.Context, idle bool) {
	out := w.engine.out
	w.engine.out = nil
	for len(out) > 0 && ctx.Err() == nil {
		n := min(len(out), pageRows)
		w.retry(ctx, "record what was found", func(ctx context.Context) error { return w.record(ctx, out[:n]) })
		out = out[n:]
	}
	if ctx.Err() != nil {
		return
	}
	if row := w.engine.row; row > w.savedCursor && (idle || row >= w.savedCursor+100*pageRows) {
		if w.conf.Ledger.SetCursor(ctx, CursorName, row) == nil { // if this fails, a restart repeats findings, and the ledger drops the duplicates
			w.savedCursor = row
		}
	}
}

// record writes events to the ledger and logs the new alarms.
func (w *Watcher) record(ctx context.Context, events []entropy.Event) error {
	obs := make([]analysis.Observation, len(events))
	for i := range events {
		body, err := json.Marshal(&events[i])
		if err != nil {
			return err
		}
		obs[i] = analysis.Observation{Event: events[i], Body: body, Origin: Origin}
	}
	known, _, err := w.conf.Ledger.Record(ctx, w.conf.Now(), obs, nil)
	for i := range known {
		if err == nil && !known[i] {
			w.logAlarm(&events[i])
		}
	}
	return err
}

// logAlarm logs an event if it is a current alarm. Those about imported history are not logged.
func (w *Watcher) logAlarm(e *entropy.Event) {
	var d analysis.DeviationAttrs
	if e.Type == analysis.EntropyDeviation && w.conf.Now().Sub(e.TS) < time.Hour && json.Unmarshal(e.Attrs, &d) == nil && d.Bounded && !d.Muted {
		w.log.Warn("alarm", "entity", e.EntityID, "step", d.Step, "channel", d.Channel, "why", strings.Join(d.Why, "; "))
	}
}

// Raise records deviation and recovery events from package peers as if the analyzer had produced them. It marks the
// deviations that a mute covers, unless the watcher is too busy to answer within a second.
func (w *Watcher) Raise(ctx context.Context, events []entropy.Event) error {
	events = slices.Clone(events)
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = w.ask(brief, func(e *engine) {
		for i := range events {
			events[i] = e.book.markMuted(events[i])
		}
	})
	return w.record(ctx, events)
}

// serveQueries serves the pending queries without blocking.
func (w *Watcher) serveQueries() {
	for {
		select {
		case ask := <-w.asks:
			ask()
		default:
			return
		}
	}
}

// wait serves queries until there is a new row, a clock tick or a rebuilt engine.
func (w *Watcher) wait(ctx context.Context, changed <-chan struct{}) {
	now := w.conf.Now().Add(-settle)
	timer := time.NewTimer(now.Truncate(Grid).Add(Grid).Sub(now))
	defer timer.Stop()
	for {
		select {
		case ask := <-w.asks:
			ask()
		case r := <-w.engines:
			w.takeOver(ctx, r)
			return
		case <-changed:
			return
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// ask runs f on Run's goroutine and waits for it. It returns CodeUnavailable if Run has returned or ctx ends first.
func (w *Watcher) ask(ctx context.Context, f func(e *engine)) error {
	if w.offline {
		f(w.engine)
		return nil
	}
	done := make(chan struct{})
	select {
	case w.asks <- func() { f(w.engine); close(done) }:
	case <-w.ended:
		return entropy.Errorf(entropy.CodeUnavailable, "the analyzer has stopped").WithHint("try again when the control plane is running")
	case <-ctx.Done():
		return entropy.Errorf(entropy.CodeUnavailable, "the analyzer did not respond in time: %v", context.Cause(ctx)).
			WithHint("it may still be reading past events; try again in a minute")
	}
	<-done
	return nil
}

// reader reads the ledger in pages, prefetching the next page while the caller processes a full one. It is owned by
// one goroutine.
type reader struct {
	after uint64
	ahead chan read // the prefetched page, which follows row number reader.after; nil if none
}

// read is the result of reading a page.
type read struct {
	page analysis.LedgerPage
	err  error
}

// next returns the page that follows the given row.
func (r *reader) next(ctx context.Context, l Ledger, after uint64) (analysis.LedgerPage, error) {
	got := read{}
	if ahead := r.ahead; ahead != nil {
		got, r.ahead = <-ahead, nil
	}
	if got.err != nil || r.after != after || len(got.page.Entries) == 0 {
		got.page, got.err = l.Events(ctx, entropy.LedgerFilter{After: after, Limit: pageRows, Decoded: true})
	}
	if got.err == nil && len(got.page.Entries) == pageRows {
		ahead := make(chan read, 1)
		r.after, r.ahead = got.page.Next, ahead
		go func() {
			page, err := l.Events(ctx, entropy.LedgerFilter{After: got.page.Next, Limit: pageRows, Decoded: true})
			ahead <- read{page, err}
		}()
	}
	return got.page, got.err
}

// stop waits for any prefetch to finish.
func (r *reader) stop() {
	if r.ahead != nil {
		<-r.ahead
	}
}
