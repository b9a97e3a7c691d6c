package outbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// source is a fake journal whose events have no content.
type source struct {
	epoch uint64
	seq   atomic.Uint64
	reads atomic.Int64
	dated func(seq uint64) time.Time // returns an event's timestamp; if nil, events have none
}

func (s *source) Epoch() uint64 { return s.epoch }
func (s *source) Contains(pos entropy.Position) bool {
	return pos.Epoch == s.epoch && pos.Seq <= s.seq.Load()
}
func (s *source) Seq() uint64 { return s.seq.Load() }

func (s *source) Events(_ context.Context, f entropy.EventFilter) (p entropy.EventPage, err error) {
	s.reads.Add(1)
	newest := s.seq.Load()
	if f.After != (entropy.Position{}) && f.After.Epoch != s.epoch || f.After.Seq > newest {
		return p, entropy.Errorf(entropy.CodeConflict, "position %s", f.After)
	}
	for seq := f.After.Seq + 1; seq <= newest && len(p.Events) < f.Limit; seq++ {
		e := entropy.Event{ID: fmt.Sprint(seq), Seq: seq}
		if s.dated != nil {
			e.TS = s.dated(seq)
		}
		p.Events = append(p.Events, e)
	}
	return p, nil
}

// sink is a fake Sink that records deliveries and lets a test inject failures.
type sink struct {
	mu       sync.Mutex
	got      []uint64
	epoch    uint64 // the epoch of the stored events
	down     error
	unknown  bool
	partly   bool // the next delivery fails after its first half
	takes    time.Duration
	attempts int
	resets   int
	changed  chan struct{} // signaled after each delivery
}

func newSink(epoch uint64) *sink { return &sink{epoch: epoch, changed: make(chan struct{}, 1)} }

func (s *sink) Deliver(_ context.Context, events []entropy.Event) error {
	if s.takes > 0 {
		pass(s.takes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts++
	if s.down != nil {
		return s.down
	}
	if s.partly {
		s.partly = false
		for _, e := range events[:len(events)/2] {
			s.got = append(s.got, e.Seq)
		}
		return errors.New("the connection broke")
	}
	for _, e := range events {
		s.got = append(s.got, e.Seq)
	}
	select {
	case s.changed <- struct{}{}:
	default:
	}
	return nil
}

func (s *sink) Last(context.Context) (entropy.Position, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts++
	switch {
	case s.down != nil:
		return entropy.Position{}, s.down
	case s.unknown:
		return entropy.Position{}, entropy.Errorf(entropy.CodeUnknown, "who knows")
	case len(s.got) == 0:
		return entropy.Position{}, nil
	}
	return entropy.Position{Epoch: s.epoch, Seq: s.got[len(s.got)-1]}, nil
}

func (s *sink) Reset(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got, s.epoch = nil, core.NextGeneration(s.epoch)
	s.resets++
	return nil
}

func (s *sink) set(f func(*sink)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
}

func (s *sink) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

func (s *sink) asked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.attempts
}

// pass lets virtual time pass.
func pass(d time.Duration) { <-time.After(d) }

// wantAll checks that the sink has the events with seqs 1 to n, each once, in order.
func wantAll(t *testing.T, s *sink, n int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.got) != n || !slices.IsSorted(s.got) || n > 0 && (s.got[0] != 1 || s.got[n-1] != uint64(n)) {
		t.Fatalf("the sink has %d events, want 1 to %d in order: %v", len(s.got), n, s.got[:min(len(s.got), 20)])
	}
}

// run runs a relay inside the test's synctest bubble, until the returned stop function is called.
func run(t *testing.T, cfg Config) (r *Relay, stop func()) {
	t.Helper()
	cfg.Name = "test"
	r, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { r.Run(ctx); close(done) }()
	return r, func() { cancel(); <-done }
}

func at(t *testing.T, n uint64) (*source, *sink, string) {
	src := &source{epoch: 1}
	src.seq.Store(n)
	return src, newSink(1), filepath.Join(t.TempDir(), "cursors", "test")
}

// proves H-4: existing and new events are delivered once and in order, and a restarted relay resumes where it stopped.
func TestDelivers(t *testing.T) {
	src, dst, cursor := at(t, 1000)
	synctest.Test(t, func(t *testing.T) {
		r, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor, Batch: 64})
		synctest.Wait()
		wantAll(t, dst, 1000)
		src.seq.Store(1500)
		r.Wake()
		synctest.Wait()
		wantAll(t, dst, 1500)
		if s := r.Stats(); s.Lag != 0 || s.LagFor != 0 || s.Delivered != 1500 || s.Problem != "" || s.Position != (entropy.Position{Epoch: 1, Seq: 1500}) {
			t.Errorf("stats are %+v", s)
		}
		stop()
		src.seq.Store(1600)
		_, stop = run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		wantAll(t, dst, 1600)
		stop()
	})
	if pos, err := readCursor(cursor); err != nil || pos.Seq != 1600 {
		t.Errorf("the cursor is at %v, %v", pos, err)
	}
}

// After a restart, the lag of an unresponsive sink is measured from the cursor, not from the start of the journal.
func TestLagAfterRestart(t *testing.T) {
	src, dst, cursor := at(t, 1000)
	synctest.Test(t, func(t *testing.T) {
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		stop()
		src.seq.Store(1007)
		dst.set(func(s *sink) { s.down = errors.New("no route to host") })
		r, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		defer stop()
		synctest.Wait()
		if s := r.Stats(); s.Lag != 7 || s.Position.Seq != 0 { // only the sink can confirm a position
			t.Errorf("stats are %+v, want a lag of 7 and no position", s)
		}
	})
}

// proves H-4: a relay that is behind delivers whole batches as fast as its sink takes them.
func TestCatchesUp(t *testing.T) {
	src, dst, cursor := at(t, 10*64)
	dst.takes = 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		dst.changed = make(chan struct{}, 1) // the channel must be created inside the synctest bubble
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor, Batch: 64, Gather: time.Second})
		defer stop()
		for dst.count() < 10*64 {
			<-dst.changed
		}
		if took := time.Since(start); took != 10*dst.takes {
			t.Errorf("it took %s", took)
		}
		wantAll(t, dst, 10*64)
	})
}

// proves A-1 (rate): with Gather set, a relay batches events under steady load, and delivers the first event after an
// idle period immediately. No event is delayed longer than allowed.
func TestGathers(t *testing.T) {
	const gather = 20 * time.Millisecond
	src, s, cursor := at(t, 0)
	synctest.Test(t, func(t *testing.T) {
		s.changed = make(chan struct{}, 1)
		start := time.Now()
		src.dated = func(seq uint64) time.Time { return start.Add(time.Duration(seq-1) * time.Millisecond) } // the time at which the loop below adds it
		r, stop := run(t, Config{Source: src, Sink: s, Cursor: cursor, Gather: gather})
		defer stop()
		synctest.Wait()
		before := s.asked()
		for range 200 {
			src.seq.Add(1)
			r.Wake()
			pass(time.Millisecond)
			if lag := r.Stats().LagFor; lag > 2*gather {
				t.Fatalf("an event is %v late", lag)
			}
		}
		pass(gather)
		wantAll(t, s, 200)
		if n := s.asked() - before; n < 9 || n > 12 {
			t.Errorf("%d deliveries in 200 ms", n)
		}
		pass(time.Minute / 2)
		src.seq.Add(1)
		r.Wake()
		synctest.Wait()
		wantAll(t, s, 201)
	})
}

// proves H-4: a week's outage of the sink only causes delay. The relay retries rarely, buffers nothing, does not read
// the journal, and reports the lag.
func TestSinkAwayForDays(t *testing.T) {
	src, dst, cursor := at(t, 100)
	synctest.Test(t, func(t *testing.T) {
		dst.set(func(s *sink) { s.down = errors.New("no route to host") })
		r, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		const days = 7
		for hour := range 24 * days {
			src.seq.Store(uint64(100 + hour*1000))
			r.Wake()
			pass(time.Hour)
		}
		runtime.ReadMemStats(&after)
		if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 8<<20 {
			t.Errorf("the heap has grown by %d bytes", grown)
		}
		if dst.asked() > 24*days*3600/15+20 || src.reads.Load() > 0 {
			t.Errorf("%d attempts, %d reads of the journal", dst.asked(), src.reads.Load())
		}
		s := r.Stats()
		if s.Lag != 100+(24*days-1)*1000 || s.LagFor < (24*days-1)*time.Hour || s.Problem != "no route to host" {
			t.Errorf("stats are %+v", s)
		}
		dst.set(func(s *sink) { s.down = nil })
		pass(time.Minute)
		synctest.Wait()
		wantAll(t, dst, 100+(24*days-1)*1000)
		if s := r.Stats(); s.Lag != 0 || s.LagFor != 0 || s.Problem != "" {
			t.Errorf("stats are %+v", s)
		}
		stop()
	})
}

// proves H-4: an idle relay does nothing except check the sink's position once a minute.
func TestIdle(t *testing.T) {
	src, dst, cursor := at(t, 10)
	synctest.Test(t, func(t *testing.T) {
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		reads, attempts := src.reads.Load(), dst.asked()
		pass(time.Hour + time.Second)
		synctest.Wait()
		if n := src.reads.Load() - reads; n > 61 {
			t.Errorf("%d reads of the journal in an hour", n)
		}
		if n := dst.asked() - attempts; n > 61 {
			t.Errorf("%d questions to the sink in an hour", n)
		}
		stop()
	})
}

// proves H-4: after a partial delivery, the relay resumes from the sink's position.
func TestBrokenDelivery(t *testing.T) {
	src, dst, cursor := at(t, 500)
	synctest.Test(t, func(t *testing.T) {
		dst.partly = true
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor, Batch: 100})
		pass(time.Minute)
		synctest.Wait()
		wantAll(t, dst, 500)
		stop()
	})
}

// proves H-4: a sink that has lost all its events is refilled at startup, on a call of Audit, or automatically within a minute.
func TestWipedSink(t *testing.T) {
	src, dst, cursor := at(t, 300)
	synctest.Test(t, func(t *testing.T) {
		r, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		dst.set(func(s *sink) { s.got = nil })
		r.Audit()
		synctest.Wait()
		wantAll(t, dst, 300)
		dst.set(func(s *sink) { s.got = s.got[:200] })
		pass(time.Minute + time.Second)
		synctest.Wait()
		wantAll(t, dst, 300)
		stop()
		dst.set(func(s *sink) { s.got = s.got[:10] })
		_, stop = run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		wantAll(t, dst, 300)
		stop()
	})
}

// proves H-4: a sink that cannot report its position gets the events after the cursor. It gets all events if the cursor
// is damaged, from another epoch, or ahead of the journal.
func TestCursor(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want int
	}{
		"none": {"", 100}, "good": {"1:60 " + checksum("1:60") + "\n", 40}, "damaged": {"1:60 00000000\n", 100}, "rubbish": {"\x00\xff", 100},
		"another epoch": {"7:60 " + checksum("7:60"), 100}, "ahead": {"1:600 " + checksum("1:600"), 100},
	} {
		t.Run(name, func(t *testing.T) {
			src, dst, cursor := at(t, 100)
			if c.text != "" {
				if err := os.MkdirAll(filepath.Dir(cursor), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(cursor, []byte(c.text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Test(t, func(t *testing.T) {
				dst.unknown = true
				_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
				synctest.Wait()
				stop()
			})
			if dst.count() != c.want {
				t.Errorf("%d events were delivered, want %d", dst.count(), c.want)
			}
			if pos, err := readCursor(cursor); err != nil || pos != (entropy.Position{Epoch: 1, Seq: 100}) {
				t.Errorf("the cursor is at %v, %v", pos, err)
			}
		})
	}
}

// proves H-4, H-8: positions are compared by epoch and seq. After the journal is restored, its sink is reset and
// refilled. A sink that is ahead of the journal, or that followed another copy of it, receives nothing and keeps its
// events.
func TestEpochs(t *testing.T) {
	src, dst, cursor := at(t, 50)
	restored := core.NextGeneration(1)
	synctest.Test(t, func(t *testing.T) {
		src.epoch = restored
		dst.got = []uint64{1, 2, 3}
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
		synctest.Wait()
		stop()
		wantAll(t, dst, 50)
		if dst.resets != 1 {
			t.Errorf("%d resets", dst.resets)
		}
	})
	for name, change := range map[string]func(*source, *sink){
		"ahead": func(src *source, _ *sink) { src.seq.Store(49) }, "replaced": func(src *source, _ *sink) { src.epoch = 1 },
		"a copy": func(src *source, _ *sink) { src.epoch = restored + 7 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				src.epoch = restored
				src.seq.Store(50)
				change(src, dst)
				r, stop := run(t, Config{Source: src, Sink: dst, Cursor: cursor})
				pass(time.Hour)
				if s := r.Stats(); s.Problem == "" || dst.count() != 50 || dst.resets != 1 {
					t.Errorf("stats are %+v, the sink has %d events", s, dst.count())
				}
				stop()
			})
		})
	}
}

// proves that an invalid Config is rejected.
func TestConfig(t *testing.T) {
	src, dst, cursor := at(t, 1)
	for _, c := range []Config{{}, {Name: "x", Source: src, Sink: dst, Cursor: cursor, Batch: -1}, {Name: "x", Source: src, Sink: dst, Cursor: cursor, MaxBackoff: 1}} {
		if _, err := New(c); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// proves H-4: a failure to write the cursor does not block delivery.
func TestUnwritableCursor(t *testing.T) {
	src, dst, _ := at(t, 100)
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		_, stop := run(t, Config{Source: src, Sink: dst, Cursor: filepath.Join(file, "cursor")})
		synctest.Wait()
		stop()
		wantAll(t, dst, 100)
	})
}

// shortened is a journal whose first 50 events are gone.
type shortened struct{ *source }

func (shortened) Removed() uint64 { return 50 }

func (s shortened) Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error) {
	if f.After.Seq > 0 && f.After.Seq < s.Removed() {
		return entropy.EventPage{}, entropy.Errorf(entropy.CodeConflict, "they are not kept")
	}
	f.After = entropy.Position{Epoch: s.epoch, Seq: max(f.After.Seq, s.Removed())}
	return s.source.Events(ctx, f)
}

// proves H-4: if the events that a sink needs next have been pruned, it receives the remaining ones.
func TestSinkBehindRemovedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, snk, cursor := at(t, 60)
		snk.got = []uint64{1, 2, 3}
		_, stop := run(t, Config{Source: shortened{src}, Sink: snk, Cursor: cursor})
		synctest.Wait()
		stop()
		if len(snk.got) != 10 || snk.got[0] != 51 {
			t.Errorf("the sink has %v, want 51 to 60", snk.got)
		}
	})
}
