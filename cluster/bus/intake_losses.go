package bus

import (
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

const (
	lossShown = 24 * time.Hour // how long the alarm outlasts the last loss
	tooFast   = "they arrived faster than they could be stored"
)

// losses counts the external events that were not stored, and whose publishers could not be told.
type losses struct {
	log   *slog.Logger
	inbox string // receives the stream's answers in place of such publishers

	mu          sync.Mutex
	events      int
	first, last time.Time
	why         string // of the last loss
}

func (l *losses) add(events int, why string) {
	if events <= 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.last) > lossShown {
		l.events, l.first = 0, now
	}
	if now.Sub(l.last) > time.Minute {
		l.log.Error("losing external events; entropy status counts them", "reason", why)
	}
	l.events, l.last, l.why = l.events+events, now, why
}

// failed counts those of the messages that asked for no acknowledgment.
func (l *losses) failed(why string, messages ...*nats.Msg) {
	for _, m := range messages {
		if m.Reply == "" {
			l.add(1, why)
		}
	}
}

// check counts an event unless the stream's answer confirms it.
func (l *losses) check(answer *nats.Msg) {
	var ack batchAck
	if json.Unmarshal(answer.Data, &ack) != nil {
		l.add(1, "the stream "+StreamEventsIn+" was unavailable")
	} else if ack.Error != nil {
		l.add(1, "the stream "+StreamEventsIn+" refused them ("+ack.Error.Description+")")
	}
}

// IntakeAlarms returns an alarm if the embedded server has lost external events within the last day.
func (b *Bus) IntakeAlarms() []service.Alarm {
	l := &b.lost
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.last) > lossShown {
		return nil
	}
	a := alarms.New(alarms.Bus, StreamEventsIn, "the bus lost %d of the events published from %s to %s: %s", l.events,
		l.first.UTC().Format(time.RFC3339), l.last.UTC().Format(time.RFC3339), l.why)
	a.Hint = "publish them again, and wait for JetStream's acknowledgments"
	return []service.Alarm{a}
}
