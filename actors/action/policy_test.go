package action

import (
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// proves A-7: an action counts once toward its command's rate limit, even if a starting dispatcher reads it from the
// journal and then receives its commit.
func TestAnActionSeenTwiceGetsOneTurn(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	l := NewLine(func(string) actions.CommandPolicy { return actions.CommandPolicy{Rate: 0.1, Burst: 2} })
	var got []entropy.ActionID
	for _, id := range []entropy.ActionID{"a1", "a1", "a2", "a3"} {
		l.Follow(&actions.Action{ID: id, Version: 1, State: actions.ActionRequested, Spec: actions.ActionSpec{Command: "c"}}, now)
		turns, _ := l.Next(now)
		got = append(got, turns...)
	}
	if want := []entropy.ActionID{"a1", "a2"}; !slices.Equal(got, want) {
		t.Errorf("turns %v, want %v", got, want)
	}
}
