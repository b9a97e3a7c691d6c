package fabric

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
)

// directOrders executes remedies and notifications in a control plane without a bus. It reports
// only results, so an order that a restart interrupts is issued again.
type directOrders struct {
	handlers map[string]executor.Handler // complete before run is called
	queue    chan *executor.Task
	taken    sync.Map // the attempts that are queued or running
}

func newDirectOrders() *directOrders {
	return &directOrders{handlers: make(map[string]executor.Handler), queue: make(chan *executor.Task, entropy.MaxBatch)}
}

// Handle implements [executor.Registry].
func (d *directOrders) Handle(command string, fn executor.Handler, _ ...executor.Option) {
	d.handlers[command] = fn
}

// Issue implements [action.Orders].
func (d *directOrders) Issue(_ context.Context, order entropy.ActionOrder, envelope entropy.Event) error {
	if _, repeat := d.taken.LoadOrStore(order.AttemptID, true); repeat {
		return nil
	}
	select {
	case d.queue <- &executor.Task{Order: order, Event: envelope}:
		return nil
	default:
		d.taken.Delete(order.AttemptID)
		return entropy.Errorf(entropy.CodeOverloaded, "too many orders are waiting")
	}
}

// runDirect executes the orders of a control plane without a bus, until ctx ends.
func (c *Control) runDirect(ctx context.Context) {
	if c.direct == nil {
		return
	}
	var working sync.WaitGroup
	defer working.Wait()
	for range ownSlots {
		working.Go(func() {
			for {
				select {
				case t := <-c.direct.queue:
					c.executeDirect(ctx, t)
				case <-ctx.Done():
					return
				}
			}
		})
	}
}

func (c *Control) executeDirect(ctx context.Context, t *executor.Task) {
	defer c.direct.taken.Delete(t.Order.AttemptID)
	t.Log = c.cfg.Logger.With("action", t.Order.ActionID)
	fn := c.direct.handlers[t.Order.Command]
	a, err := c.system.Action(ctx, t.Order.ActionID)
	if fn == nil || err != nil || a.Live() == nil || a.Live().ID != t.Order.AttemptID {
		return // it was canceled or has expired, or will expire
	}
	limited, cancel := context.WithTimeout(ctx, time.Duration(t.Order.TimeoutMS)*time.Millisecond)
	defer cancel()
	began := time.Now()
	result, err := fn(limited, t)
	typ, report := entropy.ActionSucceededType, entropy.ActionReport{ActionID: t.Order.ActionID, AttemptID: t.Order.AttemptID, DurationMS: time.Since(began).Milliseconds()}
	if err == nil {
		report.Result, err = json.Marshal(result)
	}
	if err != nil {
		if ctx.Err() != nil {
			return
		}
		f := executor.FailureOf(err)
		typ, report.Error, report.Kind, report.Final, report.RetryAfter = entropy.ActionFailedType, f.Error(), f.Kind, f.Final, min(f.After, entropy.MaxTTL).Milliseconds()
	}
	attrs, err := json.Marshal(&report)
	if err == nil {
		_, err = c.system.ReportAction(context.WithoutCancel(ctx), OwnExecutor, entropy.Event{ID: entropy.NewID(), Type: typ, Attrs: attrs})
	}
	if err != nil {
		t.Log.Warn("cannot record the result of an action; it will be executed again", "error", err)
	}
}
