package reflex

import (
	"context"
	"log/slog"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

var _ analysis.RuleService = (*Reflex)(nil)

// checkReady returns an error while the engine is still reading the ledger. The caller holds the lock.
func (r *Reflex) checkReady() error {
	if r.ready {
		return nil
	}
	return entropy.Errorf(entropy.CodeUnavailable, "the rule engine is still reading the ledger").WithHint("try again in a moment")
}

// Rules implements [analysis.RuleService].
func (r *Reflex) Rules(context.Context) (analysis.RuleReport, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkReady(); err != nil {
		return analysis.RuleReport{}, err
	}
	rep := r.engine.Report(r.cfg.Now())
	rep.File, rep.LoadedAt, rep.Problem, rep.CaughtUp = r.cfg.File, r.loaded, r.problem, r.caughtUp
	return rep, nil
}

// Suggestions implements [analysis.RuleService].
func (r *Reflex) Suggestions(_ context.Context, f entropy.SuggestionFilter) ([]entropy.Suggestion, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkReady(); err != nil {
		return nil, err
	}
	switch f.State {
	case "", analysis.SuggestionOpen, analysis.SuggestionRequested, analysis.SuggestionDismissed, analysis.SuggestionExpired, analysis.SuggestionRefused:
	default:
		return nil, entropy.Errorf(entropy.CodeInvalid, "unknown suggestion state %.60q", f.State).
			WithHint("the states are open, requested, dismissed, expired and refused")
	}
	if f.Limit < 0 || f.Limit > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeInvalid, "limit is %d; it must be between 1 and %d", f.Limit, entropy.MaxBatch)
	}
	return r.engine.Suggestions(f, r.cfg.Now()), nil
}

// AcceptSuggestion implements [analysis.RuleService].
func (r *Reflex) AcceptSuggestion(ctx context.Context, id string) (entropy.Suggestion, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkReady(); err != nil {
		return entropy.Suggestion{}, err
	}
	_, orders, err := r.engine.Accept(id, core.PrincipalFrom(ctx).String(), r.cfg.Now())
	if err != nil {
		return entropy.Suggestion{}, err
	}
	for _, o := range orders {
		if err := r.record(ctx, &o.Event); err != nil {
			r.waiting = append(r.waiting, o) // the decision stands, and will be recorded later
			return entropy.Suggestion{}, err
		}
		// Request the action as the caller, so that a different user must approve it if the command's policy
		// requires that.
		refused, err := r.ask(ctx, o.Ask)
		if err != nil {
			if refused == nil {
				refused = []rule.Order{o}
			}
			r.waiting = append(r.waiting, refused...)
			return entropy.Suggestion{}, err
		}
	}
	s, _ := r.engine.Suggestion(id, r.cfg.Now())
	return s, nil
}

// DismissSuggestion implements [analysis.RuleService].
func (r *Reflex) DismissSuggestion(ctx context.Context, id string) (entropy.Suggestion, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkReady(); err != nil {
		return entropy.Suggestion{}, err
	}
	_, orders, err := r.engine.Dismiss(id, core.PrincipalFrom(ctx).String(), r.cfg.Now())
	if err != nil {
		return entropy.Suggestion{}, err
	}
	if err := r.decided(ctx, orders); err != nil {
		return entropy.Suggestion{}, err
	}
	s, _ := r.engine.Suggestion(id, r.cfg.Now())
	return s, nil
}

// ResetRule implements [analysis.RuleService].
func (r *Reflex) ResetRule(ctx context.Context, name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkReady(); err != nil {
		return err
	}
	by := core.PrincipalFrom(ctx).String()
	orders, err := r.engine.Reset(name, by, r.cfg.Now())
	if err != nil {
		return err
	}
	r.cfg.Logger.Info("a rule is trusted again", slog.String("rule", name), slog.String("by", by))
	return r.decided(ctx, orders)
}

// decided queues a user's decision behind the pending ones, and executes them all.
func (r *Reflex) decided(ctx context.Context, orders []rule.Order) error {
	r.waiting = append(r.waiting, orders...)
	return r.perform(ctx)
}
