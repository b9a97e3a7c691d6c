package orders

import (
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/executor"
	executors "github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// The attempts of the built-in send_actor run in [directOrders]. Their only effect is in the journal, so they need neither
// an order on the bus, which would hold the body, nor the executor's spool, which a standby lacks.

// announceSendActor makes an executor describe the command and its arguments. It gets no orders for it.
func (d *Dispatcher) announceSendActor(to executor.Registry) {
	to.Handle(sendactor.Command, d.sendActor, executor.DryRun(),
		executors.Args("sends a message to a named actor, or asks it", "to* object the actor's kind and name", "body* any the message",
			"tenant string the actor's tenant (default: the requester's)", "wait string how long to wait for the reply, such as 1m"))
}

// resumeSends runs the attempts again that an earlier control plane had started.
func (d *Dispatcher) resumeSends(ctx context.Context) {
	if !d.serves[sendactor.Command] {
		return
	}
	started := entropy.ActionFilter{Command: sendactor.Command, States: []actions.ActionState{actions.ActionStarted}}
	for a, err := range pages.Actions(ctx, d.journal.Actions, started) {
		if err != nil {
			d.log.Warn("cannot resume the messages to actors; their attempts will time out", "error", err)
			return
		}
		if l := a.Live(); l != nil && l.Executor == OwnExecutor {
			order := actions.ActionOrder{ActionID: a.ID, AttemptID: l.ID, Command: a.Spec.Command, Args: a.Spec.Args, DryRun: a.Spec.DryRun,
				TimeoutMS: a.Spec.TimeoutOrDefault().Milliseconds(), HeartbeatMS: a.Spec.Heartbeat * 1000}
			for d.direct.issue(order, entropy.Event{}) != nil && retry.Sleep(ctx, 10*time.Millisecond) == nil { //nolint:revive // it waits for room in the queue
			}
		}
	}
}

// maxHeartbeatInterval is how often a waiting ask checks whether its action was canceled.
const maxHeartbeatInterval = 10 * time.Second

// withHeartbeats returns a handler that reports its attempt as alive, and ends it once it is canceled or superseded.
func (d *Dispatcher) withHeartbeats(handle executor.Handler) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		every := maxHeartbeatInterval
		if t.Order.HeartbeatMS > 0 {
			every = min(every, time.Duration(t.Order.HeartbeatMS)*time.Millisecond/3)
		}
		first := time.AfterFunc(every, func() {
			for alive := true; alive; alive = retry.Sleep(ctx, every) == nil {
				if v := d.reportDirect(ctx, t, actions.ActionProgressType, actions.ActionReport{}); v.Cancel || v.Verdict == actions.ReportSuperseded {
					end(errors.New("the action has stopped waiting"))
				}
			}
		})
		defer first.Stop()
		return handle(ctx, t)
	}
}
