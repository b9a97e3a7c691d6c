package entropytest

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/job"
)

// executePrefix begins the name of a handler of [Execute]. No job's handler can have such a name.
const executePrefix = "action:"

// Execute returns a handler for [Serve] that stands in for the executor of an action. An error from [job.Permanent] prevents
// a retry. The test approves an action with SetAction.
func Execute[In, Out any](action job.Action[In, Out], do func(ctx context.Context, in In) (Out, error)) job.Handler {
	return job.Define[In, Out](executePrefix + action.Command()).Handle(do)
}

// executor carries out the orders of a [Memory].
type executor struct {
	t        testing.TB
	system   *actors.System
	handlers map[string]job.Func // by command

	mu       sync.Mutex // orders the start of an attempt before the test's end
	attempts sync.WaitGroup
}

// newExecutor returns an executor for the handlers of [Execute], or nil if there are none, and the other handlers.
func newExecutor(t testing.TB, all []job.Handler) (*executor, []job.Handler) {
	x := &executor{t: t, handlers: map[string]job.Func{}}
	others := slices.DeleteFunc(slices.Clone(all), func(h job.Handler) bool {
		command, executes := strings.CutPrefix(h.Name, executePrefix)
		if executes {
			x.handlers[command] = h.Do
		}
		return executes
	})
	if len(x.handlers) == 0 {
		return nil, others
	}
	t.Cleanup(func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.attempts.Wait()
	})
	return x, others
}

// Issue starts an attempt, unless the test has ended.
func (x *executor) Issue(_ context.Context, o actions.ActionOrder, _ entropy.Event) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if ctx := x.t.Context(); ctx.Err() == nil {
		x.attempts.Go(func() { x.carryOut(ctx, &o) })
	}
	return nil
}

func (x *executor) carryOut(ctx context.Context, o *actions.ActionOrder) {
	r := actions.ActionReport{ActionID: o.ActionID, AttemptID: o.AttemptID}
	if !x.report(ctx, actions.ActionAcceptedType, &r) || !x.report(ctx, actions.ActionStartedType, &r) {
		return
	}
	result, err := x.handlers[o.Command](ctx, &job.Run{Payload: o.Args})
	if err == nil {
		r.Result, err = lossless.Marshal("result", result)
	}
	if err == nil {
		x.report(ctx, actions.ActionSucceededType, &r)
		return
	}
	verdict, _ := errors.AsType[*job.Verdict](err)
	r.Error, r.Final = handler.Cut(err.Error()), verdict != nil && verdict.Permanent
	if coded, ok := errors.AsType[*job.Error](err); ok {
		r.Kind, r.Result = coded.Code, coded.Details
	}
	x.report(ctx, actions.ActionFailedType, &r)
}

// report sends a report, and returns whether it was accepted.
func (x *executor) report(ctx context.Context, typ string, r *actions.ActionReport) bool {
	attrs, _ := json.Marshal(r) // cannot fail: the result is JSON
	v, err := x.system.ReportAction(ctx, serveName, entropy.Event{ID: entropy.NewID(), Type: typ, Attrs: attrs})
	if err != nil && ctx.Err() == nil {
		x.t.Errorf("entropytest: the executor of action %s: %v", r.ActionID, err)
	}
	return err == nil && v.Verdict == actions.ReportAccepted
}
