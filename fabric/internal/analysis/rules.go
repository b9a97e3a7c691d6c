package analysis

import (
	"context"
	"log/slog"

	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// runRules applies the rules to the ledger's new rows, until ctx ends.
func (e *Engine) runRules(ctx context.Context) {
	if e.reflex == nil {
		return
	}
	row, err := e.ledger.Cursor(ctx, reflex.Name)
	if err == nil {
		err = e.reflex.Begin(ctx, row)
	}
	if err == nil {
		err = e.conf.RulesPause.Wait(ctx)
	}
	if err != nil {
		if ctx.Err() == nil {
			e.log.Error("rules are not applied: cannot read the ledger", slog.Any("error", err))
		}
		return
	}
	f := ledger.Follower{Source: e.ledger, Name: reflex.Name, Types: reflex.Types(), Batch: ruleRows,
		Handle: e.reflex.Handle, Reached: e.reflex.Reached, Logger: e.log}
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.reflex.Run(ctx)
	}()
	if err := f.Run(ctx); err != nil {
		e.log.Error("rules are no longer applied", slog.Any("error", err))
	}
	<-done
}

// ruleStats returns the rules' metrics.
func (e *Engine) ruleStats() telemetry.RulesStats {
	st := telemetry.RulesStats{Suppressed: make(map[string]int64)}
	r, err := e.reflex.Rules(context.Background())
	if err != nil {
		return st // the rule engine has not started yet
	}
	st.Storm = r.Storm.On
	for _, h := range r.Harm {
		if h.Demoted {
			st.Demoted++
		}
	}
	for i := range r.Rules {
		st.Matched += r.Rules[i].Matched
		st.Fired += r.Rules[i].Fired
		st.Errors += r.Rules[i].Errors
		for why, n := range r.Rules[i].Suppressed {
			st.Suppressed[why] += n
		}
	}
	return st
}

// ruleRows is the maximum number of ledger rows that the rules process before their cursor is saved.
const ruleRows = 100

// Rules returns the rule engine, or nil if it is off.
func (e *Engine) Rules() analysis.RuleService {
	if e.reflex == nil {
		return nil
	}
	return e.reflex
}
