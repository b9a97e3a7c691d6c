package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
)

// behindMembers says why a member of an array's rest waits.
const behindMembers = "waiting for earlier members of a large array to start"

// Waiting returns why jobs do not run yet, the reason of most first.
func (s *System) Waiting(ctx context.Context) ([]entropy.Waiting, error) {
	v, err := s.scheduler.Ask(ctx, scheduler.Waits{}).Await(ctx)
	if err != nil {
		return nil, err
	}
	list := v.([]entropy.Waiting)
	queued := int64(0)
	for i := range list {
		queued += list[i].Jobs
	}
	s.tally.mu.Lock()
	pending, scheduled, retrying := s.tally.states[entropy.Pending], s.tally.states[entropy.Scheduled], s.tally.states[entropy.Retrying]
	s.tally.mu.Unlock()
	blocked := min(s.graph.blocked(), scheduled)
	add := func(n int64, state entropy.State, code, text string) {
		if n > 0 {
			list = append(list, entropy.Waiting{Jobs: n, State: state, Hurdle: entropy.Hurdle{Code: code, Text: text}})
		}
	}
	add(pending-queued, entropy.Pending, entropy.HurdleHeld, "held until released")
	add(blocked, entropy.Scheduled, entropy.HurdleDependency, "waiting for other jobs to finish")
	add(scheduled-blocked, entropy.Scheduled, entropy.HurdleNotBefore, "waiting for their start time")
	add(retrying, entropy.Retrying, entropy.HurdleBackoff, "waiting to be retried after a failed or lost attempt")
	for _, r := range s.rests.all() {
		add(int64(r.array.Unmade()), r.state(), entropy.HurdleDependency, behindMembers)
	}
	slices.SortStableFunc(list, func(a, b entropy.Waiting) int { return cmp.Compare(b.Jobs, a.Jobs) })
	return list, nil
}
