package analysis

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// keptFile holds the open alarms whose events have expired in the ledger.
const keptFile = "open-alarms.json"

// OpenAlarms returns the analyzer's open alarms. There are none if it is off.
func (e *Engine) OpenAlarms(ctx context.Context) (incident.Open, error) {
	if e.watch == nil {
		return incident.Open{Row: math.MaxUint64, Complete: true}, nil
	}
	return e.watch.OpenAlarms(ctx)
}

// keepAlarms saves the open alarms that were recorded before a time, so that a restart finds them after their events
// are removed. It returns false if they are unknown, because the analyzer needs more than a minute to read the past.
func (e *Engine) keepAlarms(ctx context.Context, before time.Time) bool {
	if e.watch == nil || before.IsZero() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	open, err := e.watch.OpenAlarms(ctx)
	for err == nil && open.Row == 0 && retry.Sleep(ctx, 100*time.Millisecond) == nil {
		open, err = e.watch.OpenAlarms(ctx)
	}
	if err != nil || open.Row == 0 {
		return false
	}
	// After a restart, the healer could not end an alarm about a worker or job whose events are gone.
	kept := slices.DeleteFunc(open.Alarms, func(a incident.Alarm) bool { return !a.Received.Before(before) || analysis.IsPeerChannel(a.Channel) })
	if len(kept) == 0 {
		err = note.Remove(e.conf.Dir, keptFile)
	} else {
		err = note.Write(e.conf.Dir, keptFile, kept)
	}
	if err != nil { // a full disk needs the prune all the more
		e.log.Warn("cannot save the oldest open alarms; a restart may close them", "error", err)
	}
	return true
}

func (e *Engine) keptAlarms() []incident.Alarm {
	kept, err := note.Read[[]incident.Alarm](e.conf.Dir, keptFile)
	if err != nil {
		e.log.Warn("cannot read the oldest open alarms; they are closed", "file", keptFile, "error", err)
	}
	if err != nil || kept == nil {
		return nil
	}
	return *kept
}
