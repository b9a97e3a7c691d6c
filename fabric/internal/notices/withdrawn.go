package notices

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// A correction withdraws the open alarms, and the analyzer then finds all anomalies of the corrected events again. Their
// starts, which are part of their IDs, may have moved.

// continueWithdrawn lets an alarm continue a withdrawn one of its series, unless the target was told of the withdrawal.
func (n *Notifier) continueWithdrawn(ctx context.Context, target string, a *alarm, now time.Time) {
	if a == nil || !a.rule.Lasts {
		return
	}
	t := n.incidents[target]
	own := t.Alarm(a.rule.ID)
	if own != nil && own.Open || own == nil && !a.isSeriesAnomaly() {
		return
	}
	for _, x := range t.Incidents() {
		for _, old := range x.Alarms {
			same := old == own || a.isSeriesAnomaly() && old.Value.subject == a.subject
			if same && !old.Open && old.Outcome == imports.WithdrawnOutcome && !n.sent(ctx, target, x.Alarms[0].Value.endCause()) {
				t.Reopen(x, old, a.rule.ID, now)
				return
			}
		}
	}
}

// outcomeFor returns the outcome that an end gives a tracked alarm, which may be nil. The alarm counts as withdrawn again if
// the anomaly that continued it turns out to have ended before the alarm began.
func outcomeFor(tracked *incident.Alarm[*alarm], end *alarm) string {
	if tracked != nil && tracked.ID != end.rule.ID && end.ended.Before(tracked.Value.began) {
		return imports.WithdrawnOutcome
	}
	return end.outcome
}
