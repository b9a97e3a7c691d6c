package retention

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// chooseActors selects the unfinished actors that have lived for longer than their rules keep jobs.
func (k *Keeper) chooseActors(ctx context.Context, s *selection, keep *service.Retention, rules ruleSet, now time.Time) error {
	var latest time.Time
	s.actors = map[entropy.JobID]time.Time{}
	err := k.journal.Actors().Each(ctx, func(j *entropy.Job) error {
		tied := rules.matching(func(u *ruleUse) bool { return u.Fits(j.QueueName(), j.Spec.Labels) })
		if len(tied) == 0 || keep.Pins(j) || slices.ContainsFunc(tied, func(u *ruleUse) bool { return !older(j.CreatedAt, u.Jobs, now) }) {
			return nil
		}
		var longest time.Duration
		for _, u := range tied {
			longest = max(longest, u.Jobs.D())
		}
		if s.actors[j.ID] = now.Add(-longest); s.actors[j.ID].After(latest) {
			latest = s.actors[j.ID]
		}
		return nil
	})
	if err == nil && len(s.actors) > 0 {
		s.actorsTo, err = k.journal.Actors().SeqBefore(ctx, latest)
	}
	return err
}

// compactActors deletes the selected actors' expired events, after the cut has archived them.
func (k *Keeper) compactActors(ctx context.Context, s *selection, cut journal.Cut) error {
	for id, before := range s.actors {
		if err := k.journal.Actors().Compact(ctx, id, before, func(remove func() error) error { return guarded(cut, remove) }); err != nil {
			return err
		}
	}
	return nil
}
