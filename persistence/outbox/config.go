package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Source is the journal that a [Relay] reads.
type Source interface {
	// Events returns events after a position, oldest first, and does not wait.
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
	// Epoch returns the epoch of the running control plane, and Seq the seq of the latest durable event.
	Epoch() uint64
	Seq() uint64
	// Contains reports whether pos is part of the journal's history.
	Contains(pos entropy.Position) bool
}

// Sink is the destination of a [Relay]. Only one goroutine calls it.
type Sink interface {
	// Deliver stores consecutive journal events. If it returns nil, all of them are durable. After an error some may
	// have been stored, and may be delivered again.
	Deliver(ctx context.Context, events []entropy.Event) error
	// Last returns the position up to which the sink has every event, or the zero position if it has none or has lost
	// some. It returns CodeUnknown if it cannot tell.
	Last(ctx context.Context) (entropy.Position, error)
}

// Resetter is a [Sink] that can discard its contents. The relay resets it when the journal cannot continue from the
// sink's position, as after a restore or promotion.
type Resetter interface {
	Reset(ctx context.Context) error
}

// Config configures a [Relay]. Name, Source, Sink and Cursor are required.
type Config struct {
	Name   string // the sink's name, for logs and statistics
	Source Source
	Sink   Sink
	// Cursor is the path of the file that stores the relay's position. Its directory is created if necessary.
	Cursor string
	// Barrier, if set, is called between reading events and delivering them. If it returns an error, the events are not delivered.
	Barrier func(context.Context) error
	// Batch is how many events are delivered at a time. 0 means 256.
	Batch int
	// Gather is the minimum interval between deliveries, unless a full batch is waiting. Under steady load, it lets
	// many events share one disk flush in the sink. After an idle period, the first event is delivered immediately.
	// 0 means no delay.
	Gather time.Duration
	// FirstBackoff is the delay after the first failure. It doubles up to MaxBackoff, with jitter. They default to
	// 250 ms and 30 s.
	FirstBackoff, MaxBackoff time.Duration
	// AuditEvery is how often an idle relay checks the sink's position. 0 means one minute.
	AuditEvery time.Duration
	Logger     *slog.Logger     // if nil, log messages are discarded
	Now        func() time.Time // the clock for measuring lag; nil means time.Now
}

func (c Config) withDefaults() Config {
	c.Batch = cmp.Or(c.Batch, 256)
	c.FirstBackoff = cmp.Or(c.FirstBackoff, 250*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 30*time.Second)
	c.AuditEvery = cmp.Or(c.AuditEvery, time.Minute)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

func (c Config) validate() error {
	var problems []error
	if c.Name == "" || c.Cursor == "" || c.Source == nil || c.Sink == nil {
		problems = append(problems, errors.New("the fields Name, Source, Sink and Cursor are required"))
	}
	if c.Batch < 1 || c.Batch > 10_000 {
		problems = append(problems, fmt.Errorf("the field Batch is %d; it must be from 1 to 10,000", c.Batch))
	}
	if c.Gather < 0 || c.Gather > time.Minute {
		problems = append(problems, fmt.Errorf("the field Gather is %v; it must be from 0 to 1m", c.Gather))
	}
	if c.FirstBackoff < 0 || c.MaxBackoff < c.FirstBackoff {
		problems = append(problems, fmt.Errorf("invalid backoff range from %v to %v", c.FirstBackoff, c.MaxBackoff))
	}
	if err := errors.Join(problems...); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "outbox: %v", err)
	}
	return nil
}
