package orders

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
)

// directOrders runs self-healing and notification actions in a control plane without a bus. It reports only an
// attempt's result, not its start, so an attempt that a restart interrupts is issued again.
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
func (q *directOrders) issue(order entropy.ActionOrder, envelope entropy.Event) error {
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

// runDirect executes the orders of a control plane without a bus, until ctx ends.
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

func (d *Dispatcher) executeDirect(ctx context.Context, t *executor.Task) {
	defer d.direct.taken.Delete(t.Order.AttemptID)
	t.Log = d.log.With("action", t.Order.ActionID)
	fn := d.direct.handlers[t.Order.Command]
	a, err := d.system.Load().Action(ctx, t.Order.ActionID)
	if fn == nil || err != nil || a.Live() == nil || a.Live().ID != t.Order.AttemptID {
		return // the action was canceled, has expired, or will expire
	}
	limited, cancel := context.WithTimeout(ctx, time.Duration(t.Order.TimeoutMS)*time.Millisecond)
	defer cancel()
	began := time.Now()
	result, err := fn(limited, t)
	typ, report := entropy.ActionSucceededType, entropy.ActionReport{ActionID: t.Order.ActionID, AttemptID: t.Order.AttemptID,
		DurationMS: time.Since(began).Milliseconds()}
	if err == nil {
		report.Result, err = json.Marshal(result)
	}
	if err != nil {
		if ctx.Err() != nil {
			return
		}
		f := executor.FailureOf(err)
		typ, report.Error, report.Kind, report.Final = entropy.ActionFailedType, f.Error(), f.Kind, f.Final
		report.RetryAfter = min(f.After, entropy.MaxTTL).Milliseconds()
	}
	attrs, err := json.Marshal(&report)
	if err == nil {
		_, err = d.system.Load().ReportAction(context.WithoutCancel(ctx), OwnExecutor, entropy.Event{ID: entropy.NewID(), Type: typ, Attrs: attrs})
	}
	if err != nil {
		t.Log.Warn("cannot record the result of an action", "error", err)
	}
}
