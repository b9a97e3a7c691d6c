package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
)

// healingStory is the demonstration of a worker that breaks and is repaired.
type healingStory struct {
	*fleet
	bits, events float64 // system entropy totals at the last call to phi
	rows         []string
}

func playHealing(ctx context.Context, c config, dir string) error {
	f, err := startFleet(ctx, c.entropy, dir, true, 1, badWorker, "w1", "w2")
	defer f.stop()
	if err != nil {
		return err
	}
	s := &healingStory{fleet: f}
	say("1. Three workers run arrays of %d jobs, in a new data directory with the built-in rules.", members)
	for range 2 { // warm up, because the untrained analyzer finds every event surprising
		if _, err := f.run(ctx, false); err != nil {
			return err
		}
	}
	if _, err := s.phi(ctx); err != nil {
		return err
	}
	before, err := s.phase(ctx, "before")
	if err != nil {
		return err
	}
	during, err := s.breakWorker(ctx)
	if err != nil {
		return err
	}
	say("4. The worker is repaired. Nobody tells Entropy.")
	batches, err := f.repair(ctx)
	if err != nil {
		return err
	}
	say("   It passed its trial and is back in service, %d batches later.", batches)
	if _, err := s.phi(ctx); err != nil {
		return err
	}
	after, err := s.phase(ctx, "after")
	if err != nil {
		return err
	}
	say("\n%-12s %-9s %-12s %-16s %s", "", "batch", "failed jobs", "attempts on "+badWorker, "system entropy")
	for _, row := range s.rows {
		say("%s", row)
	}
	if during <= before || during <= after {
		return errors.New("the system entropy did not rise and fall")
	}
	return nil
}

// breakWorker makes every job fail on the bad worker and prints Entropy's response. It returns the system entropy
// during the fault.
func (s *healingStory) breakWorker(ctx context.Context) (float64, error) {
	say("2. Worker %s loses a mount: every job fails there at once.", badWorker)
	if err := s.setFault("all"); err != nil {
		return 0, err
	}
	during, err := s.phase(ctx, "during")
	if err != nil {
		return 0, err
	}
	var found []entropy.Suggestion
	if err := until(ctx, time.Minute, "the worker is quarantined", func() (_ bool, err error) {
		found, err = s.client.Suggestions(ctx, entropy.SuggestionFilter{Rule: "quarantine-failing-worker"})
		return len(found) > 0 && found[0].Outcome == entropy.ActionSucceeded, err
	}); err != nil {
		return 0, err
	}
	r, err := s.restriction(ctx)
	if err != nil || r == nil {
		return 0, errors.Join(err, errors.New("the worker is not quarantined"))
	}
	say("3. Deviation: %s is %s: %s", found[0].Entity, found[0].Channel, found[0].Reason)
	say("   Rule:      %s", found[0].Rule)
	say("   Action:    %s (%s) %s", found[0].Command, found[0].ActionID, found[0].Outcome)
	say("   Result:    %s for tenant %s, with a trial after %s", r.Kind, r.Tenant, r.Pause)
	_, err = s.phase(ctx, "quarantined")
	return during, err
}

// phase runs a batch, notes a row of the table, and returns the system entropy of the batch.
func (s *healingStory) phase(ctx context.Context, name string) (float64, error) {
	b, err := s.run(ctx, false)
	if err != nil {
		return 0, err
	}
	if b.failed > 0 {
		return 0, fmt.Errorf("%s: %d sound jobs failed", name, b.failed)
	}
	phi, err := s.phi(ctx)
	s.rows = append(s.rows, fmt.Sprintf("%-12s %-9s %-12d %-16d %.2f bits per event",
		name, b.took.Round(100*time.Millisecond), b.failed, attemptsOn(time.Now(), b), phi))
	return phi, err
}

// phi returns the system entropy since the last call: how surprising the analyzer found the events, in bits per event.
func (s *healingStory) phi(ctx context.Context) (float64, error) {
	var st entropy.EntropyStatus
	err := until(ctx, time.Minute, "the analyzer has seen everything", func() (bool, error) {
		status, err := s.client.Status(ctx)
		for _, r := range status.Relays {
			if r.Sink == "ledger" && r.Lag > 0 {
				return false, nil
			}
		}
		if err == nil {
			st, err = s.client.Entropy(ctx, false)
		}
		return st.State == entropy.EntropyLive && st.Row >= st.LastRow, err
	})
	var bits, events float64
	for _, m := range st.Minutes {
		bits, events = bits+m.Phi*m.Events, events+m.Events
	}
	phi := (bits - s.bits) / max(1, events-s.events)
	s.bits, s.events = bits, events
	return phi, err
}
