package actions

import (
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// ExplainAction implements entropy.Service. It reports the action's own state, and then what blocks it: other
// actions, its command's limits, or the lack of an executor.
func (s *Service) ExplainAction(ctx context.Context, id entropy.ActionID) (entropy.ActionExplanation, error) {
	a, err := s.Action(ctx, id)
	if err != nil {
		return entropy.ActionExplanation{}, err
	}
	x := a.Explain(s.cfg.Clock.Now())
	var more []jobs.Hurdle
	switch live := a.Live(); {
	case a.State.Terminal() || a.State == actions.ActionAwaiting:
	case !s.issues(a.Spec.Command):
		more = []jobs.Hurdle{{Code: actions.HurdleNoBus, Text: "this control plane runs without a bus (--no-bus), so it cannot send orders to executors"}}
	case live == nil:
		v, err := s.turns.Ask(ctx, action.Why{ID: id}).Await(ctx)
		if err != nil {
			return entropy.ActionExplanation{}, err
		}
		more = v.([]jobs.Hurdle)
	case live.Executor == "":
		more, err = s.explainUnaccepted(ctx, &a.Action)
		if err != nil {
			return entropy.ActionExplanation{}, err
		}
	}
	if x.Causes = append(x.Causes, more...); len(more) > 0 {
		x.Summary = x.Causes[0].Text
	}
	return x, nil
}

// explainUnaccepted explains why no executor has accepted an action's order.
func (s *Service) explainUnaccepted(ctx context.Context, a *actions.Action) ([]jobs.Hurdle, error) {
	if s.cfg.Attending == nil {
		return nil, nil
	}
	command := a.Spec.Command
	free, known, err := s.cfg.Attending(ctx, a)
	if err != nil || free > 0 {
		return nil, err
	}
	h := jobs.Hurdle{Code: actions.HurdleNoExecutor, Text: fmt.Sprintf("no executor is available for %s: none is running, or all are busy", command)}
	if whom := a.Waits(); whom != "" {
		h.Text = "its order is waiting " + whom + "; " + h.Text
	}
	if !slices.Contains(known, command) {
		h.Text, h.Fix = "no executor is known for the command "+command, "entropy token create --role executor --name "+command+" --command "+command
		if meant := spelling.Closest(command, known); meant != "" {
			h.Text, h.Fix = h.Text+"; did you mean "+meant+"?", "entropy actions cancel "+string(a.ID)
		}
	}
	return []jobs.Hurdle{h}, nil
}
