package history

import (
	"context"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves O-2: the counts of the last hour, and a worker's outages and age, survive a restart
func TestPastIsLoaded(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	k := New(func() time.Time { return now })
	source := func(_ context.Context, _, _ time.Time, _ time.Duration, f func(time.Time, jobs.Rates)) error {
		f(now.Add(-50*time.Minute), jobs.Rates{Succeeded: 3})
		f(now.Add(-2*time.Minute), jobs.Rates{Failed: 1})
		return nil
	}
	for range 2 {
		if err := k.LoadRates(t.Context(), source); err != nil {
			t.Fatal(err)
		}
	}
	if r := k.Rates(); r["1h"] != (jobs.Rates{Succeeded: 3, Failed: 1}) || r["5m"] != (jobs.Rates{Failed: 1}) || r["1m"] != (jobs.Rates{}) {
		t.Errorf("rates: %v", r)
	}

	joined := now.Add(-time.Hour)
	k.LoadWorker("w", []entropy.Event{{Version: 1, Type: jobs.WorkerRegistered, TS: joined},
		{Version: 2, Type: jobs.WorkerWentLost, TS: joined.Add(time.Minute)}, {Version: 3, Type: jobs.WorkerReturned, TS: joined.Add(3 * time.Minute)}})
	k.Load(nil, []*jobs.Worker{{ID: "w", Version: 3, State: jobs.WorkerAlive}}, nil)
	w := k.History(now.Add(-12 * time.Hour)).Workers[0]
	if !w.JoinedAt.Equal(joined) || len(w.Away) != 1 || w.Away[0].To.Sub(w.Away[0].From) != 2*time.Minute {
		t.Errorf("history: %+v", w)
	}

	now = now.Add(20 * time.Minute)
	if r := k.Rates()["1h"]; r != (jobs.Rates{Failed: 1}) {
		t.Errorf("20 minutes later: %v", r)
	}
}
