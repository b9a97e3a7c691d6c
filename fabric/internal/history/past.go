package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// RateSource calls f with the job counts in [from, to), in buckets of the given width.
type RateSource func(ctx context.Context, from, to time.Time, width time.Duration, f func(at time.Time, n jobs.Rates)) error

// LoadRates loads the rates for the hour before the Keeper was created. Once it has succeeded, further calls do
// nothing.
func (k *Keeper) LoadRates(ctx context.Context, source RateSource) error {
	k.ratesMu.Lock()
	defer k.ratesMu.Unlock()
	if k.ratesLoaded {
		return nil
	}
	var past rates
	err := source(ctx, k.began.Add(-time.Hour), k.began, slot, func(at time.Time, n jobs.Rates) { add(past.of(at), n) })
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.past, k.ratesLoaded = past, true
	return nil
}

// LoadWorker derives a worker's join time and earlier outages from its events, which must be oldest first. Call it
// before [Keeper.Load].
func (k *Keeper) LoadWorker(id entropy.WorkerID, events []entropy.Event) {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.of(id)
	for _, e := range events {
		if e.Version == 1 {
			w.joined = e.TS
		}
		if !e.TS.Before(k.began) {
			break
		}
		switch e.Type {
		case jobs.WorkerWentLost:
			w.leave(e.TS, "")
		case jobs.WorkerDeparted:
			w.leave(e.TS, "left")
		case jobs.WorkerReturned:
			w.appear(e.TS, w.boot, w.nonce)
		case jobs.WorkerRegistered:
			d, _ := jobs.DecodeWorkerEvent(e) // an unreadable event still ends the absence
			r := cmp.Or(d.Attrs.Registration, &jobs.Registration{})
			w.appear(e.TS, r.BootID, r.Nonce)
		}
	}
	w.away = slices.DeleteFunc(w.away, func(a jobs.Absence) bool { return a.To != nil && a.To.Before(k.completeFrom) })
}
