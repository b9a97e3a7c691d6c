package live

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/graph"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

var _ entropy.EntropyService = (*Watcher)(nil)

// Stats is a recent snapshot of a watcher's status.
type Stats struct {
	State        string
	Row, LastRow uint64
	Phi          float64
	Problem      string
	Silent       int // number of silent sources
	Health       analysis.EntropyHealth
}

// Stats returns the latest snapshot, without waiting for Run.
func (w *Watcher) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}

// snapshot refreshes the statistics.
func (w *Watcher) snapshot(ctx context.Context) {
	st := Stats{State: analysis.EntropyRebuilding, Row: w.engine.row, Problem: w.problem, Health: w.engine.health()}
	if w.live {
		st.State = entropy.EntropyLive
	}
	st.Phi, _ = w.engine.phi.now()
	for _, s := range w.engine.order {
		if s.silent() {
			st.Silent++
		}
	}
	if last, err := w.conf.Ledger.Last(ctx); err == nil {
		st.LastRow = last
	}
	w.mu.Lock()
	w.stats, w.silent = st, w.engine.sourceAlarms()
	w.mu.Unlock()
	if !w.engine.evicted && st.Health.Evicted > 0 {
		w.engine.evicted = true
		w.log.Warn("too many series for the analyzer's memory: the least recently active are dropped, and relearned if they return",
			"remembered", st.Health.Series, "hint", "raise --analyzer-memory, or exclude sources that create an unbounded number of entities")
	}
}

func (e *engine) health() analysis.EntropyHealth {
	h := e.analyzer.Health()
	return analysis.EntropyHealth{Series: h.Series, Cases: h.Cases, Open: len(e.book.open),
		Evicted: h.Evicted, CasesCut: h.CasesCut, Events: e.events, Duplicates: h.Duplicates,
		Skewed: h.Skewed + e.skewed, Reordered: h.Reordered, Unlearned: h.Unlearned,
		Tests: h.Tests, Limit: analyzer.Finite(h.Limit), FalseAlarms: analyzer.Finite(h.Expected), Deviations: e.deviations, Predictions: e.predictions}
}

// The number of points in a status response.
const (
	someMinutes = 6 * 60
	someHours   = 14 * 24
)

// Entropy implements [entropy.EntropyService].
func (w *Watcher) Entropy(ctx context.Context, digest bool) (st entropy.EntropyStatus, err error) {
	err = w.ask(ctx, func(e *engine) {
		st = entropy.EntropyStatus{State: analysis.EntropyRebuilding, Row: e.row, Since: e.first, Problem: w.problem, Health: e.health(),
			Minutes: e.phi.minutes.points(someMinutes), Hours: e.phi.hours.points(someHours), Sources: []analysis.EntropySource{}}
		if w.live {
			st.State = entropy.EntropyLive
		}
		if w.describeHistory(&st); w.conf.Analyzer.Zone != nil {
			st.Zone = w.conf.Analyzer.Zone.String()
		}
		st.Phi, st.Kinds = e.phi.now()
		for _, s := range e.order {
			st.Sources = append(st.Sources,
				analysis.EntropySource{System: s.system, Clock: s.clock(e.mark).UTC(), Heard: s.spoke.UTC(), Silent: s.silent(), LagMS: s.lag.Milliseconds()})
		}
		if digest {
			st.Digest = e.analyzer.Digest()
		}
	})
	if err == nil {
		st.LastRow, err = w.conf.Ledger.Last(ctx)
	}
	return st, err
}

// Deviations implements [entropy.EntropyService]. A user gets only those of their own tenant.
func (w *Watcher) Deviations(ctx context.Context, f entropy.DeviationFilter) (list []entropy.Deviation, err error) {
	err = w.ask(ctx, func(e *engine) { list = e.present(e.book.listFor(core.PrincipalFrom(ctx).Within(), f)) })
	return list, err
}

// EntropyEffect implements [entropy.EntropyService].
func (w *Watcher) EntropyEffect(ctx context.Context, q analysis.EffectQuery) (x analysis.EntropyEffect, err error) {
	for _, d := range []*time.Duration{&q.Before, &q.After} {
		if *d == 0 {
			*d = time.Hour
		}
		if *d < 0 || *d > longestSpan {
			return x, entropy.Errorf(entropy.CodeInvalid, "invalid comparison window %v", *d).WithHint("use a duration of up to 30 days, such as 1h")
		}
	}
	if q.At.IsZero() {
		return x, entropy.Errorf(entropy.CodeInvalid, "a time to compare around is required").WithHint("pass a time such as at=2026-01-31T16:42:00Z")
	}
	err = w.ask(ctx, func(e *engine) { x = e.phi.around(q.Kinds, q.At, q.Before, q.After) })
	return x, err
}

// longestSpan limits the spans that EntropyEffect compares.
const longestSpan = 30 * 24 * time.Hour

// Predict implements [entropy.EntropyService].
func (w *Watcher) Predict(ctx context.Context, id string) (p analysis.EntropyPrediction, err error) {
	found := false
	if err = w.ask(ctx, func(e *engine) {
		var x analyzer.Prediction
		if x, found = e.analyzer.Predict(id); found {
			p = analysis.EntropyPrediction{Case: id, PredictedAttrs: prediction(x.Step, &x)}
		}
	}); err == nil && !found {
		err = entropy.Errorf(entropy.CodeNotFound, "no case %.80q is in progress", id).
			WithHint("a case is a set of events with the same correlation_id; a finished case has no next step")
	}
	return p, err
}

// EntropyGraph implements [entropy.EntropyService].
func (w *Watcher) EntropyGraph(ctx context.Context, kind string, nodes, edges int) (analysis.EntropyGraph, error) {
	var g *graph.Graph
	var kinds []string
	if err := w.ask(ctx, func(e *engine) {
		var ok bool
		if g, ok = e.analyzer.Graph(kind); !ok {
			kinds = e.analyzer.Kinds()
		}
	}); err != nil {
		return analysis.EntropyGraph{}, err
	}
	if g == nil {
		return analysis.EntropyGraph{}, noCases(kind, kinds)
	}
	return *graph.Bound(g, cmp.Or(nodes, analysis.DefaultGraphNodes), cmp.Or(edges, analysis.DefaultGraphEdges)), nil
}

// noCases returns the error for a kind without cases. Its hint lists the kinds that have some.
func noCases(kind string, kinds []string) error {
	err := entropy.Errorf(entropy.CodeNotFound, "no case of kind %.80q has been seen", kind)
	if len(kinds) == 0 {
		return err.WithHint("a case is a set of events with the same correlation_id")
	}
	return err.WithHint("kinds with cases are: %s", strings.Join(kinds[:min(20, len(kinds))], ", "))
}

// EntropyCases implements [entropy.EntropyService].
func (w *Watcher) EntropyCases(ctx context.Context, entity string, variants int) (x analysis.EntropyCases, err error) {
	known, kinds := false, []string(nil)
	if err = w.ask(ctx, func(e *engine) {
		if x, known = e.analyzer.Cases(entity, cmp.Or(variants, analysis.DefaultVariants)); !known {
			kinds = e.analyzer.Kinds()
		}
	}); err == nil && !known {
		err = noCases(entity, kinds)
	}
	return x, err
}

// EntropyDue implements [entropy.EntropyService].
func (w *Watcher) EntropyDue(ctx context.Context, entity string) (due []analysis.EntropyDue, err error) {
	err = w.ask(ctx, func(e *engine) { due = e.analyzer.Due(entity, e.mark, analysis.MaxDue) })
	return due, err
}

// EntropySeries implements [entropy.EntropyService].
func (w *Watcher) EntropySeries(ctx context.Context, entity, step string) (s analysis.EntropySeries, err error) {
	found, steps := false, []string(nil)
	if err = w.ask(ctx, func(e *engine) {
		var v analyzer.View
		if v, found = e.analyzer.View(e.book.seriesOf(entity, step)); found {
			s = seriesReport(&v)
			s.Found = e.book.list(entropy.DeviationFilter{Entity: entity, Step: step, Recent: true, Limit: 10})
		} else if from := e.namedSource(entity, step); from != nil {
			s, found = seriesReport(&analyzer.View{Entity: entity, Step: step}), true
			s.Found = e.book.list(entropy.DeviationFilter{Entity: entity, Step: step, Recent: true, Limit: 10})
			s.P = 1
		} else {
			steps = e.analyzer.Steps(entity, 20)
		}
		if found {
			e.markOpen(&s, entity, step, w.conf.Now())
		}
	}); err != nil || found {
		return s, err
	}
	notFound := entropy.Errorf(entropy.CodeNotFound, "no data for step %.80q of %.80q", step, entity)
	if len(steps) == 0 {
		return s, notFound.WithHint("%s", reasons.UnknownEntity)
	}
	return s, notFound.WithHint("its steps are %s", strings.Join(steps, ", "))
}

// Adopt implements [entropy.EntropyService].
func (w *Watcher) Adopt(ctx context.Context, entity, step, reason string) error {
	if _, err := w.EntropySeries(ctx, entity, step); err != nil {
		// Some alarms have no series: those about the end of a case, or about the order of all steps.
		found, _ := w.Deviations(ctx, entropy.DeviationFilter{Entity: entity, Step: step, Limit: 1})
		if len(found) == 0 || found[0].EntityID != entity || found[0].Step != step {
			return err
		}
	}
	now := w.conf.Now()
	e, err := event(analysis.EntropyAdopted, entity, "adopted:"+entropy.NewID(), now, map[string]string{"step": step},
		analysis.AdoptedAttrs{Step: step, By: core.PrincipalFrom(ctx).String(), Reason: reason})
	if err != nil {
		return err
	}
	return w.record(ctx, []entropy.Event{e})
}

func seriesReport(v *analyzer.View) analysis.EntropySeries {
	r := &v.Result
	s := analysis.EntropySeries{EntityID: v.Entity, Step: v.Step, N: analyzer.Finite(max(v.N, v.Ended)),
		Tested: v.Tested, Open: !v.Deviating.IsZero(), Channel: v.Channel,
		Window: analysis.TimeWindow{From: v.From.UTC(), To: v.To.UTC()}, Buckets: []analysis.EntropyRange{},
		Entropy: analyzer.Finite(r.Entropy), Normal: analyzer.Finite(r.Normal),
		P50: r.Is.P50.Milliseconds(), P95: r.Is.P95.Milliseconds(), NormalP50: r.Was.P50.Milliseconds(), NormalP95: r.Was.P95.Milliseconds(),
		JSDBits: analyzer.Finite(r.Divergence), P: analyzer.Finite(r.P), Why: []string{},
		Examples: orEmpty(v.Cases()), Hours: append([]float64{}, v.Hours...), Recent: []float64{},
		Next: analyzer.Gap(v.Next), Again: analyzer.Gap(v.Again), Outcomes: []analysis.OutcomeShare{}}
	if s.Open || r.P < 0.01 {
		s.Why = orEmpty(v.Why)
	}
	total := 0.0
	for _, n := range v.Now {
		total += n
	}
	for b := range v.Now {
		now := v.Now[b] / max(1, total)
		if now == 0 && v.Normal[b] < 0.001 {
			continue
		}
		from, to := sketch.Bounds(b)
		s.Buckets = append(s.Buckets, analysis.EntropyRange{From: milliseconds(from), To: milliseconds(to), Now: now, Normal: analyzer.Finite(v.Normal[b])})
	}
	for _, x := range v.Recent {
		s.Recent = append(s.Recent, analyzer.Finite(float64(x.Excess)))
	}
	s.Over, s.Span, s.Valued = []analysis.SeriesPoint{}, v.TraceWidth.Seconds(), v.Valued
	for _, p := range v.Trace {
		s.Over = append(s.Over, analysis.SeriesPoint{At: p.At, N: p.N, Mean: analyzer.Finite(p.Mean), Max: analyzer.Finite(p.Max)})
	}
	for word, n := range v.Outcomes {
		s.Outcomes = append(s.Outcomes, analysis.OutcomeShare{Outcome: word, Normal: analyzer.Finite(n[0]), Now: n[1]})
	}
	slices.SortFunc(s.Outcomes, func(a, b analysis.OutcomeShare) int {
		return cmp.Or(cmp.Compare(b.Normal, a.Normal), cmp.Compare(a.Outcome, b.Outcome))
	})
	return s
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
