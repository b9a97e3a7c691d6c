package jobs

import (
	"testing"
	"time"
)

func TestElapsedStandsStillWhileAJobDoesNotRun(t *testing.T) {
	start := time.Unix(1000, 0)
	stop, now := start.Add(time.Minute), start.Add(time.Hour)
	for state, c := range map[State]struct {
		attempt Attempt
		want    time.Duration
	}{
		Running:  {Attempt{}, time.Hour},
		Lost:     {Attempt{SilentSince: &stop}, time.Minute},
		Pending:  {Attempt{EndedAt: &stop}, time.Minute},
		Retrying: {Attempt{EndedAt: &stop}, time.Minute},
	} {
		j := Job{State: state, StartedAt: &start, Attempts: []Attempt{c.attempt}}
		if got := j.Elapsed(now); got != c.want {
			t.Errorf("%s: got %s, want %s", state, got, c.want)
		}
	}
}
