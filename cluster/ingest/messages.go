package ingest

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// TakeEach has the effect of one call of [Inbox.Take] for each pair of an origin and an item, but uses one transaction.
// Identical items are therefore duplicates, as a redelivered message is. The sender gets no result, so an event whose
// ID belongs to a different event becomes a dead letter.
func (in *Inbox) TakeEach(ctx context.Context, items iter.Seq2[string, []byte]) error {
	var obs []analysis.Observation
	var raw [][]byte // the item of each observation
	var dead []analysis.DeadItem
	var events skim.Reader
	now := in.now()
	for origin, item := range items {
		o, kept, err := in.rules.normalize(&events, item, 0, now)
		if o.Origin = origin; err != nil {
			dead = append(dead, analysis.DeadItem{Origin: origin, Reason: err.Error(), Raw: string(cutRaw(item))})
		} else if kept {
			obs, raw = append(obs, o), append(raw, item)
		}
	}
	if len(obs)+len(dead) == 0 {
		return nil
	}
	known, _, err := in.ledger.Record(ctx, now, obs, dead)
	if err != nil {
		return err
	}
	n := 0
	for i := range known {
		if known[i] && !derivedFromContent(obs[i].Event.ID, raw[i]) {
			obs[n], raw[n] = obs[i], raw[i]
			n++
		}
	}
	if dead, err = in.conflicts(ctx, obs[:n], raw[:n]); err == nil && len(dead) > 0 {
		_, _, err = in.ledger.Record(ctx, now, nil, dead) // after a failure, the redelivered items conflict again
	}
	return err
}

// derivedFromContent reports whether id is a hash of the item, which no different item has.
func derivedFromContent(id string, item []byte) bool {
	hash, isChange := strings.CutPrefix(id, changePrefix)
	return isChange && len(hash) == digestLength || strings.HasPrefix(id, "item-") && id == deriveID(item, 0)
}

// conflicts returns a dead letter for each observation whose ID belongs to a different event. raw holds their items.
func (in *Inbox) conflicts(ctx context.Context, obs []analysis.Observation, raw [][]byte) (dead []analysis.DeadItem, err error) {
	l, ok := in.ledger.(imports.Recorder)
	if !ok || len(obs) == 0 {
		return nil, nil
	}
	differences, err := l.Differences(ctx, in.now(), obs)
	for i, difference := range differences {
		if difference != "" {
			reason := fmt.Sprintf("the id %q belongs to a different event: %s", obs[i].Event.ID, difference)
			dead = append(dead, analysis.DeadItem{Origin: obs[i].Origin, Reason: reason, Raw: string(raw[i])})
		}
	}
	return dead, err
}
