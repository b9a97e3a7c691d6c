package jobs

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestCheckpointSignal(t *testing.T) {
	const minute = core.Duration(time.Minute)
	for _, c := range []struct {
		handler string
		policy  CheckpointPolicy
		valid   bool
	}{
		{"", CheckpointPolicy{Signal: "usr1"}, true},
		{"", CheckpointPolicy{Signal: "SIGUSR2", Interval: minute}, true},
		{"", CheckpointPolicy{Signal: "TERM"}, false},
		{"", CheckpointPolicy{Signal: "USR1", Interval: -minute}, false},
		{"", CheckpointPolicy{Interval: minute}, false},
		{"h", CheckpointPolicy{Interval: minute}, true},
		{"h", CheckpointPolicy{Signal: "USR1", Interval: minute}, false},
	} {
		s := JobSpec{Handler: c.handler, Checkpoint: &c.policy}
		if c.handler == "" {
			s.Command = []string{"true"}
		}
		if err := s.Validate(); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
