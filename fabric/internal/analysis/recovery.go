package analysis

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// statsWithRecovery returns a ledger's action statistics, with the time until the actions' anomalies recovered.
func statsWithRecovery(ctx context.Context, l ledger.Analytics, f analysis.ActionStatsFilter) ([]analysis.ActionStats, error) {
	all, err := l.ActionStats(ctx, f)
	if err != nil {
		return nil, err
	}
	waiting := make(triggers)
	for i := range all {
		if all[i].Resolved == 0 {
			continue
		}
		if err := waiting.load(ctx, l, f, &all[i]); err != nil {
			return nil, err
		}
	}
	first := waiting.earliest()
	causes := entropy.LedgerFilter{Types: []string{analysis.EntropyDeviation, analysis.SuggestedType}, From: first.Add(-suggestionLife)}
	if err := waiting.scan(ctx, l, causes, waiting.identify); err != nil {
		return nil, err
	}
	return all, waiting.scan(ctx, l, entropy.LedgerFilter{Types: []string{analysis.EntropyRecovered}, From: first}, waiting.end)
}

// suggestionLife is the longest time between a suggestion and its action.
const suggestionLife = 24 * time.Hour

// triggers holds the triggers of successful actions that have no recovery yet, by correlation ID.
type triggers map[string][]trigger

type trigger struct {
	action  string
	at      time.Time
	anomaly anomalyKey // zero if unknown; any recovery of the case then counts
	stats   *analysis.ActionStats
}

// anomalyKey distinguishes the anomalies that share a correlation ID.
type anomalyKey struct{ entity, step, channel string }

func newAnomalyKey(entity, step, channel string) anomalyKey {
	if channel == analyzer.Missing { // a later stage of the same wait
		channel = analyzer.Late
	}
	return anomalyKey{entity, step, channel}
}

// scan applies the events that q selects, while any trigger waits.
func (t triggers) scan(ctx context.Context, l ledger.Analytics, q entropy.LedgerFilter, apply func(*analysis.LedgerEntry)) error {
	for q.Limit = entropy.MaxIngest; len(t) > 0; {
		page, err := l.Events(ctx, q)
		if err != nil {
			return err
		}
		for i := range page.Entries {
			apply(&page.Entries[i])
		}
		if q.After = page.Next; len(page.Entries) < q.Limit {
			break
		}
	}
	return nil
}

// identify applies a deviation or a suggestion. An action's anomaly is the one that its rule matched, or else the last before it.
func (t triggers) identify(row *analysis.LedgerEntry) {
	var e entropy.Event
	var attrs struct {
		Action  string `json:"action_id"`
		Step    string `json:"step"`
		Channel string `json:"channel"`
	}
	if json.Unmarshal(row.Event, &e) != nil || e.Source.System != "entropy" || t[e.CorrelationID] == nil || json.Unmarshal(e.Attrs, &attrs) != nil {
		return
	}
	for i, x := range t[e.CorrelationID] {
		last := e.Type == analysis.EntropyDeviation && x.anomaly == anomalyKey{} && e.TS.UnixMicro() == x.at.UnixMicro()
		if last || e.Type == analysis.SuggestedType && attrs.Action == x.action {
			t[e.CorrelationID][i].anomaly = newAnomalyKey(e.EntityID, attrs.Step, attrs.Channel)
		}
	}
}

// load adds the triggers of the actions that s counts as resolved.
func (t triggers) load(ctx context.Context, l ledger.Analytics, f analysis.ActionStatsFilter, s *analysis.ActionStats) error {
	f.Command, f.Tenant, f.Limit = s.Command, s.Tenant, analysis.MaxAnalytics
	for last := ""; ; {
		page, err := l.ActionStates(ctx, f)
		fresh := page[slices.IndexFunc(page, func(a ledger.ActionState) bool { return a.ID == last })+1:] // pages overlap
		for i := range fresh {
			a := &fresh[i]
			if last, f.From = a.ID, a.RequestedAt; a.Tenant == s.Tenant && a.State == entropy.ActionSucceeded && !a.DryRun && a.TriggeredAt != nil {
				t[a.Correlation] = append(t[a.Correlation], trigger{action: a.ID, at: *a.TriggeredAt, stats: s})
			}
		}
		if err != nil || len(page) < f.Limit || len(fresh) == 0 {
			return err
		}
	}
}

func (t triggers) earliest() (first time.Time) {
	for _, list := range t {
		for _, x := range list {
			if first.IsZero() || x.at.Before(first) {
				first = x.at
			}
		}
	}
	return first
}

// end applies an entropy.recovered event. An anomaly that was adopted or given up has not recovered.
func (t triggers) end(row *analysis.LedgerEntry) {
	var e struct {
		Entity      string                  `json:"entity_id"`
		Correlation string                  `json:"correlation_id"`
		Attrs       analysis.RecoveredAttrs `json:"attrs"`
	}
	if row.Origin != live.Origin || json.Unmarshal(row.Event, &e) != nil || e.Attrs.How != analyzer.EndedNormal && e.Attrs.How != analyzer.EndedCame {
		return
	}
	list := t[e.Correlation]
	delete(t, e.Correlation)
	for _, x := range list {
		if x.at.After(e.Attrs.At) || x.anomaly != (anomalyKey{}) && x.anomaly != newAnomalyKey(e.Entity, e.Attrs.Step, e.Attrs.Channel) {
			t[e.Correlation] = append(t[e.Correlation], x)
			continue
		}
		s := x.stats
		if s.Recovered++; s.Recovery == nil {
			s.Recovery = new(float64)
		}
		*s.Recovery += (e.Attrs.At.Sub(x.at).Seconds() - *s.Recovery) / float64(s.Recovered)
	}
}
