package retention

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	// LargeHistory is the size of actors' history from which the status suggests a rule.
	LargeHistory = 1 << 30
	// eventSize is about how many bytes an actor's event takes in the journal, apart from messages, replies and states.
	eventSize = 200
)

// kindHistory is the estimated size of the history of a kind's actors, with the queue and labels of one of them.
type kindHistory struct {
	queue  string
	labels map[string]string
	bytes  int64
}

// decided reports whether a rule limits the history, or is meant for this very kind and so keeps it on purpose.
func (h *kindHistory) decided(keep *service.Retention) bool {
	return slices.ContainsFunc(keep.Rules, func(r service.RetentionRule) bool {
		return r.Fits(h.queue, h.labels) && (r.Jobs != 0 || r.Labels[jobs.LabelKind] != "")
	})
}

// MeasureActorHistory estimates the history of each kind's unfinished actors from their records, without reading it. It
// reads nothing at all while the whole journal has less than large bytes.
func (k *Keeper) MeasureActorHistory(ctx context.Context, large int64) error {
	policy, err := k.system.Policy(ctx)
	if err != nil {
		return err
	}
	histories, err := k.loadKinds(ctx)
	if err != nil {
		return err
	}
	kinds, rules := map[string]kindHistory{}, rulesOf(&policy.Retention)
	info, err := os.Stat(filepath.Join(k.dir, k.file))
	if err == nil && info.Size() >= large {
		err = k.journal.Actors().Each(ctx, func(j *entropy.Job) error {
			h := kindHistory{queue: j.QueueName(), labels: j.Spec.Labels}
			if n := j.Spec.Named; n != nil && !policy.Retention.Pins(j) && !h.decided(&policy.Retention) && histories.of(j, rules) == 0 {
				h.bytes = kinds[n.Kind].bytes + int64(j.Version)*eventSize + j.Mail().Stored
				kinds[n.Kind] = h
			}
			return nil
		})
	}
	if err == nil {
		k.actorHistory.Store(&kinds)
	}
	return err
}

// ActorHistory returns, by kind, the sizes that [Keeper.MeasureActorHistory] found last and that no rule limits now. It
// returns nil unless their sum is at least large.
func (k *Keeper) ActorHistory(ctx context.Context, large int64) map[string]int64 {
	kinds := k.actorHistory.Load()
	if kinds == nil || len(*kinds) == 0 {
		return nil
	}
	policy, err := k.system.Policy(ctx)
	if err != nil {
		return nil
	}
	sizes, total := map[string]int64{}, int64(0)
	for name, h := range *kinds {
		if !h.decided(&policy.Retention) {
			sizes[name], total = h.bytes, total+h.bytes
		}
	}
	if total < large {
		return nil
	}
	return sizes
}
