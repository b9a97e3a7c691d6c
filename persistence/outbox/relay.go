package outbox

import (
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Relay delivers a journal to one sink. Wake, Audit and Stats are safe for
// concurrent use; Run is called once.
type Relay struct {
	cfg  Config
	wake chan struct{} // signaled when there may be work

	mu    sync.Mutex
	stats Stats
	audit bool      // a check of the sink's position was requested
	idle  bool      // everything was delivered
	since time.Time // the time from which LagFor is measured

	assumed     uint64           // the cursor's seq at startup, used for the lag until the sink responds
	saved       entropy.Position // the position in the cursor file
	savedAt     time.Time
	deliveredAt time.Time
}

// Stats reports a relay's progress.
type Stats struct {
	Name      string           `json:"name"`
	Position  entropy.Position `json:"position"`  // the last event delivered
	Lag       uint64           `json:"lag"`       // events not yet delivered
	LagFor    time.Duration    `json:"lag_for"`   // how far behind the relay is in time
	Delivered uint64           `json:"delivered"` // events delivered since startup
	Failures  uint64           `json:"failures"`  // failures since startup
	Problem   string           `json:"problem,omitempty"`
}

// saveEvery is the minimum interval between cursor writes. Each write costs two fsyncs, while a stale cursor only
// causes repeated deliveries.
const saveEvery = time.Second

// New returns a relay. It delivers nothing until Run.
func New(cfg Config) (*Relay, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Relay{cfg: cfg, wake: make(chan struct{}, 1), since: cfg.Now()}
	r.stats.Name = cfg.Name
	cursor, err := readCursor(cfg.Cursor)
	if err != nil {
		cfg.Logger.Warn("cannot read the outbox cursor; asking the sink where to resume", "sink", cfg.Name, "error", err)
	}
	if r.saved = cursor; r.follows(cursor) {
		r.assumed = cursor.Seq
	}
	return r, nil
}

// Wake notifies the relay of new events. It never blocks, so it may be called from the journal's commit callback.
func (r *Relay) Wake() {
	r.mu.Lock()
	if r.idle {
		r.idle, r.since = false, r.cfg.Now()
	}
	r.mu.Unlock()
	retry.Wake(r.wake)
}

// Audit makes the relay recheck the sink's position, in case the sink has lost events.
func (r *Relay) Audit() {
	r.mu.Lock()
	r.audit = true
	r.mu.Unlock()
	r.Wake()
}

// Stats returns the relay's current statistics.
func (r *Relay) Stats() Stats {
	newest := r.cfg.Source.Seq()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.stats
	has := s.Position.Seq
	if s.Position == (entropy.Position{}) {
		has = r.assumed
	}
	if newest > has {
		s.Lag, s.LagFor = newest-has, r.cfg.Now().Sub(r.since)
	}
	return s
}

// Run relays until ctx ends.
func (r *Relay) Run(ctx context.Context) {
	for backoff := (retry.Backoff{First: r.cfg.FirstBackoff, Max: r.cfg.MaxBackoff, Jitter: true}); ctx.Err() == nil; {
		delivered := r.Stats().Delivered
		err := r.relay(ctx)
		if ctx.Err() != nil {
			break
		}
		if r.Stats().Delivered > delivered {
			backoff.Reset()
		}
		pause := backoff.Next()
		r.failed(err, pause)
		_ = retry.Sleep(ctx, pause)
	}
	r.save()
}

// relay queries the sink's position and delivers from there until an error occurs.
func (r *Relay) relay(ctx context.Context) error {
	pos, err := r.begin(ctx)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		lag := r.cfg.Source.Seq() - pos.Seq
		if rest := r.cfg.Gather - time.Since(r.deliveredAt); rest > 0 && lag > 0 && lag < uint64(r.cfg.Batch) {
			_ = retry.Sleep(ctx, rest) // let more events accumulate
		}
		page, err := r.cfg.Source.Events(ctx, entropy.EventFilter{After: pos, Limit: r.cfg.Batch})
		if err != nil {
			return err
		}
		if len(page.Events) == 0 {
			if pos, err = r.wait(ctx, pos); err != nil {
				return err
			}
			continue
		}
		if first := page.Events[0].Seq; pos.Seq != 0 && first != pos.Seq+1 {
			return entropy.Errorf(entropy.CodeInternal, "the journal has event %d after %d", first, pos.Seq)
		}
		if r.cfg.Barrier != nil {
			if err := r.cfg.Barrier(ctx); err != nil {
				return err
			}
		}
		if err := r.cfg.Sink.Deliver(ctx, page.Events); err != nil {
			return err
		}
		last := &page.Events[len(page.Events)-1]
		r.deliveredAt = time.Now()
		pos = entropy.Position{Epoch: r.cfg.Source.Epoch(), Seq: last.Seq}
		r.advanced(pos, len(page.Events), last.TS)
		if time.Since(r.savedAt) >= saveEvery {
			r.save()
		}
	}
	return ctx.Err()
}

// begin returns the position from which delivery must resume.
func (r *Relay) begin(ctx context.Context) (entropy.Position, error) {
	r.mu.Lock()
	r.audit = false
	r.mu.Unlock()
	epoch, newest := r.cfg.Source.Epoch(), r.cfg.Source.Seq()
	last, err := r.cfg.Sink.Last(ctx)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeUnknown:
		if last = r.saved; !r.follows(last) {
			last = entropy.Position{}
		}
	case err != nil:
		return last, err
	case last == (entropy.Position{}):
		if r.saved.Seq > 0 {
			r.cfg.Logger.Warn("the sink lost its data; sending all events again", "sink", r.cfg.Name, "events", newest)
		}
	case r.follows(last):
	case r.cfg.Source.Contains(last), core.Generation(last.Epoch) < core.Generation(epoch):
		r.cfg.Logger.Warn("the sink has a different history or lacks removed events; sending the journal from the beginning",
			"sink", r.cfg.Name, "at", last, "epoch", epoch)
		if s, ok := r.cfg.Sink.(Resetter); ok {
			if err := s.Reset(ctx); err != nil {
				return last, err
			}
		}
		last = entropy.Position{}
	default:
		return last, entropy.Errorf(entropy.CodeConflict, "the sink %s is at %s, which the journal, at %d:%d, does not have", r.cfg.Name, last, epoch, newest).
			WithHint("check whether an older data directory was restored or another control plane publishes there; nothing is published until this is resolved")
	}
	r.mu.Lock()
	r.stats.Position = entropy.Position{Epoch: epoch, Seq: last.Seq}
	r.mu.Unlock()
	return last, nil
}

// follows reports whether the journal can continue from pos without a gap. The next events may have been removed by
// a repair, or by retention while the sink was disabled.
func (r *Relay) follows(pos entropy.Position) bool {
	s, removes := r.cfg.Source.(interface{ Removed() uint64 })
	return r.cfg.Source.Contains(pos) && (!removes || pos.Seq >= s.Removed())
}

// wait blocks until there may be new events or an audit is due, and returns the position to continue from.
func (r *Relay) wait(ctx context.Context, pos entropy.Position) (entropy.Position, error) {
	r.mu.Lock()
	r.stats.Problem = ""
	r.idle, r.since = true, r.cfg.Now()
	audit := r.audit
	r.mu.Unlock()
	if audit {
		return r.begin(ctx)
	}
	if r.cfg.Source.Seq() > pos.Seq {
		return pos, nil
	}
	tick := time.NewTimer(r.cfg.AuditEvery)
	defer tick.Stop()
	unsaved := time.NewTimer(saveEvery - time.Since(r.savedAt))
	defer unsaved.Stop()
	for {
		select {
		case <-ctx.Done():
			return pos, ctx.Err()
		case <-unsaved.C:
			r.save()
		case <-r.wake:
			return pos, nil
		case <-tick.C:
			return r.begin(ctx)
		}
	}
}

// advanced records the delivery of n events up to pos. The lag is then measured from ts, the last event's timestamp.
func (r *Relay) advanced(pos entropy.Position, n int, ts time.Time) {
	now := r.cfg.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !ts.IsZero() && ts.Before(now) {
		r.since = ts
	}
	r.stats.Position = pos
	r.stats.Delivered += uint64(n)
	r.stats.Problem = ""
}

// failed records a failure. It logs only the first of consecutive identical errors.
func (r *Relay) failed(err error, pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stats.Failures++
	r.idle = r.idle && r.cfg.Source.Seq() <= r.stats.Position.Seq // if still idle, the lag starts with the next event
	if text := err.Error(); text != r.stats.Problem {
		r.stats.Problem = text
		r.cfg.Logger.Warn("the outbox is waiting for its sink", "sink", r.cfg.Name, "error", err, "again_in", pause)
	}
}

// save writes the cursor durably. A failure can only cause repeated deliveries.
func (r *Relay) save() {
	r.mu.Lock()
	pos := r.stats.Position
	r.mu.Unlock()
	if pos == r.saved || pos == (entropy.Position{}) {
		return
	}
	r.savedAt = time.Now()
	if err := writeCursor(r.cfg.Cursor, pos); err != nil {
		r.cfg.Logger.Warn("cannot save the outbox cursor", "sink", r.cfg.Name, "error", err)
		return
	}
	r.saved = pos
}
