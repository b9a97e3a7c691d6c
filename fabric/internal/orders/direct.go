package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// directOrders runs the attempts that do not pass through the bus: the messages to actors, and without a bus the
// self-healing and notification actions. They are safe to repeat, so an attempt that a restart or failover interrupts runs again.
type directOrders struct {
	handlers map[string]executor.Handler // all registered before Run is called
	queue    chan *executor.Task
	taken    sync.Map // the attempts that are queued or running
}

func newDirectOrders() *directOrders {
	return &directOrders{handlers: make(map[string]executor.Handler), queue: make(chan *executor.Task, entropy.MaxBatch)}
}

// Handle implements [executor.Registry].
func (q *directOrders) Handle(command string, fn executor.Handler, _ ...executor.Option) {
	q.handlers[command] = fn
}

// issue queues an order, unless it is queued or running already.
func (q *directOrders) issue(order actions.ActionOrder, envelope entropy.Event) error {
	if _, repeat := q.taken.LoadOrStore(order.AttemptID, true); repeat {
		return nil
	}
	select {
	case q.queue <- &executor.Task{Order: order, Event: envelope}:
		return nil
	default:
		q.taken.Delete(order.AttemptID)
		return entropy.Errorf(entropy.CodeOverloaded, "too many orders are waiting")
	}
}

// runDirect executes the orders of d.direct until ctx ends.
func (d *Dispatcher) runDirect(ctx context.Context) {
	var working sync.WaitGroup
	defer working.Wait()
	for {
		select {
		case t := <-d.direct.queue:
			working.Go(func() { d.executeDirect(ctx, t) }) // the handlers limit their own concurrency
		case <-ctx.Done():
			return
		}
	}
}

// errTimeout is the cause with which an attempt's context ends after its timeout.
var errTimeout = executor.OfKind(errors.New("the attempt timed out"), executor.KindTimeout)

func (d *Dispatcher) executeDirect(ctx context.Context, t *executor.Task) {
	defer d.direct.taken.Delete(t.Order.AttemptID)
	t.Log = d.log.With("action", t.Order.ActionID)
	fn := d.direct.handlers[t.Order.Command]
	limited, cancel := context.WithTimeoutCause(ctx, time.Duration(t.Order.TimeoutMS)*time.Millisecond, errTimeout)
	defer cancel()
	if fn == nil || !d.startDirect(ctx, t) {
		return // the action was canceled, has expired, or will expire
	}
	began := time.Now()
	result, err := fn(limited, t)
	typ, report := actions.ActionSucceededType, actions.ActionReport{DurationMS: time.Since(began).Milliseconds()}
	if err == nil || result != nil {
		var unencodable error
		report.Result, unencodable = json.Marshal(result)
		err = cmp.Or(err, unencodable)
	}
	if err != nil {
		if ctx.Err() != nil {
			return
		}
		f := executor.FailureOf(err)
		typ, report.Error, report.Kind, report.Final = actions.ActionFailedType, f.Error(), f.Kind, f.Final
		report.RetryAfter = min(f.After, actions.MaxTTL).Milliseconds()
	}
	d.reportDirect(ctx, t, typ, report)
}

// startDirect reports whether an attempt may run. Only a message to an actor records its start, because it may wait for a
// reply for longer than its TTL. Other attempts record only their result, so a restart issues them again.
func (d *Dispatcher) startDirect(ctx context.Context, t *executor.Task) bool {
	if t.Order.Command == sendactor.Command {
		return d.reportDirect(ctx, t, actions.ActionStartedType, actions.ActionReport{}).Verdict == actions.ReportAccepted
	}
	a, err := d.system.Load().Action(ctx, t.Order.ActionID)
	return err == nil && a.Live() != nil && a.Live().ID == t.Order.AttemptID
}

// reportDirect records a report on an attempt. It retries transient errors until ctx ends, and returns no verdict if it fails.
func (d *Dispatcher) reportDirect(ctx context.Context, t *executor.Task, typ string, r actions.ActionReport) (v actions.ActionVerdict) {
	r.ActionID, r.AttemptID = t.Order.ActionID, t.Order.AttemptID
	attrs, err := json.Marshal(&r)
	e := entropy.Event{ID: entropy.NewID(), Type: typ, Attrs: attrs}
	backoff := retry.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second, Jitter: true}
	for again := err == nil; again; again = retry.Transient(err) && backoff.Wait(ctx) {
		v, err = d.system.Load().ReportAction(context.WithoutCancel(ctx), OwnExecutor, e)
	}
	if err != nil {
		t.Log.Warn("cannot record a report on an action", "report", typ, "error", err)
	}
	return v
}
