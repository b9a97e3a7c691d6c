package action

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves A-7: the explanation for a waiting action identifies the action ahead of it and the command limit that holds
// it back. An action that is due has no explanation.
func TestWhyAnActionWaits(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	l := NewLine(func(command string) actions.CommandPolicy {
		return map[string]actions.CommandPolicy{"slow": {Rate: 0.1}, "broken": {BreakAfter: 1}}[command]
	})
	wait := func(id entropy.ActionID, command, target string) {
		l.Follow(&actions.Action{ID: id, Version: 1, State: actions.ActionRequested, Spec: actions.ActionSpec{Command: command}, Target: target}, now)
	}
	wait("first", "any", "job:a")
	l.Next(now)
	wait("second", "any", "job:a")
	wait("now", "slow", "")
	l.Next(now)
	wait("soon", "slow", "")
	wait("fails", "broken", "")
	l.Next(now)
	ended := now
	l.Follow(&actions.Action{ID: "fails", Version: 2, State: actions.ActionFailed, Spec: actions.ActionSpec{Command: "broken"},
		Attempts: []actions.ActionAttempt{{Number: 1, EndedAt: &ended, Outcome: actions.AttemptFailed}}}, now)
	wait("later", "broken", "")
	for id, want := range map[entropy.ActionID]string{
		"first": "", "unknown": "",
		"second": actions.HurdleEntity + " first on job:a",
		"soon":   actions.HurdleRate + " 0.1 orders of slow",
		"later":  actions.HurdleCircuit + " issued in 30s",
	} {
		why := l.Why(id, now)
		code, text, _ := strings.Cut(want, " ")
		if len(why) != min(len(want), 1) || want != "" && !slices.ContainsFunc(why, func(h jobs.Hurdle) bool { return h.Code == code && strings.Contains(h.Text, text) }) {
			t.Errorf("%s waits for %+v, want %q", id, why, want)
		}
	}
}

// A delayed action does not block other actions on its entity. When its delay ends, it queues behind them.
func TestDelayedActionHoldsNobodyUp(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	l := NewLine(func(string) actions.CommandPolicy { return actions.CommandPolicy{} })
	follow := func(id entropy.ActionID, state actions.ActionState, version uint64, retryAt *time.Time) {
		l.Follow(&actions.Action{ID: id, Version: version, State: state, Target: "job:a", RetryAt: retryAt}, now)
	}
	turns := func(want ...entropy.ActionID) time.Time {
		t.Helper()
		got, again := l.Next(now)
		if !slices.Equal(got, want) {
			t.Fatalf("at %s it is the turn of %v, want %v", now.Format(time.TimeOnly), got, want)
		}
		return again
	}
	tomorrow := now.Add(24 * time.Hour)
	follow("delayed", actions.ActionRequested, 1, &tomorrow)
	follow("first", actions.ActionRequested, 1, nil)
	follow("second", actions.ActionRequested, 1, nil)
	if again := turns("first"); !again.Equal(tomorrow) {
		t.Errorf("the line is looked at again at %s", again)
	}
	now = tomorrow
	turns()
	follow("first", entropy.ActionSucceeded, 2, nil)
	turns("second")
	follow("second", entropy.ActionSucceeded, 2, nil)
	turns("delayed")
	follow("delayed", entropy.ActionSucceeded, 2, nil)
	if turns(); l.Len() != 0 {
		t.Errorf("%d actions are left", l.Len())
	}
}
