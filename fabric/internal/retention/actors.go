package retention

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// leavesDefaults reports whether the rules that match an actor or a runner leave [jobs.DefaultHistory] in force: there is none, or
// only the rule for all jobs, without a limit on their age.
func (rules ruleSet) leavesDefaults() bool {
	return len(rules) == 0 || rules[0].Specificity() == 0 && rules[0].Jobs == 0
}

// kindHistories holds the [jobs.ActorKind.History] of each kind that was ever defined, by its tenant and name.
type kindHistories map[[2]string]entropy.Duration

func (k *Keeper) loadKinds(ctx context.Context) (kindHistories, error) {
	kinds := kindHistories{}
	return kinds, k.journal.Documents(ctx, jobs.KindActorKind, func(d core.Document) error {
		kind := d.(*jobs.ActorKind)
		kinds[[2]string{kind.Tenant, kind.Name}] = kind.History
		return nil
	})
}

// of returns how long an unfinished actor's history is kept; 0 means forever.
func (kinds kindHistories) of(j *entropy.Job, rules ruleSet) (longest entropy.Duration) {
	tied := rules.forJob(j)
	if n := j.Spec.Named; n != nil && tied.leavesDefaults() {
		return kinds[[2]string{j.TenantName(), n.Kind}]
	}
	for _, u := range tied {
		if u.Jobs == 0 {
			return 0
		}
		longest = max(longest, u.Jobs)
	}
	return longest
}

// chooseActors selects the unfinished actors that have lived for longer than their history is kept.
func (k *Keeper) chooseActors(ctx context.Context, s *selection, keep *service.Retention, kinds kindHistories, now time.Time) error {
	var latest time.Time
	s.actors = map[entropy.JobID]time.Time{}
	rules := rulesOf(keep)
	err := k.journal.Actors().Each(ctx, func(j *entropy.Job) error {
		if kept := kinds.of(j, rules); older(j.CreatedAt, kept, now) && !keep.Pins(j) {
			if s.actors[j.ID] = now.Add(-kept.D()); s.actors[j.ID].After(latest) {
				latest = s.actors[j.ID]
			}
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
