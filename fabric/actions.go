package fabric

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// orders issues what is to be carried out over the bus. It implements
// [action.Orders].
type orders struct{ *Control }

// orders returns who issues orders.
func (c *Control) orders() action.Orders {
	if c.bus == nil {
		return c.direct
	}
	return orders{c}
}

// orderedCommands returns the only commands whose orders are issued, or nil for all.
func (c *Control) orderedCommands() []string {
	if c.bus == nil {
		return inProcess
	}
	return nil
}

// orderKept is how long an order stays on the bus after nobody may begin it any
// more: its executors then need not hear that it is too late.
const orderKept = time.Minute

// Issue implements [action.Orders]. The attempt's ID names the message.
func (o orders) Issue(ctx context.Context, order entropy.ActionOrder, envelope entropy.Event) error {
	queue, id := order.Command, string(order.AttemptID)
	if own, _ := o.ownOrder(ctx, order.Command, order.Args, envelope.EntityID); own {
		queue, id = bus.OwnQueue(order.Command), bus.OwnQueue(id) // it may have been a subscriber's before
	}
	if err := o.bus.EnsureCommand(ctx, queue); err != nil {
		return err
	}
	data, err := json.Marshal(&envelope)
	if err != nil {
		return fmt.Errorf("encode the order of action %s: %w", order.ActionID, err)
	}
	return o.bus.PublishOrder(ctx, bus.Message{Subject: bus.SubjectRequested + "." + queue, ID: id, Data: data,
		TTL: time.Duration(order.RemainingMS)*time.Millisecond + orderKept})
}

// reissue has the facts checked, and the orders issued again that nobody has
// accepted: the bus has lost some, or its store was wiped.
func (c *Control) reissue() {
	c.eachRelay((*outbox.Relay).Audit)
	c.reissueOrders()
}

// reissueOrders has the orders issued again that nobody has accepted.
func (c *Control) reissueOrders() {
	if s := c.running.Load(); s != nil {
		if err := s.ReissueActions(); err != nil {
			c.cfg.Logger.Warn("cannot reissue action orders", "error", err)
		}
	}
}

// The names of the control plane's consumers, in its streams.
const (
	controlDurable = "control"
	inboxDurable   = "inbox"
	strayDurable   = "stray"
)

// reporters is how many requests and reports are judged at once: each waits for a commit, and a
// commit takes all that wait.
const reporters = 64

// runActions takes requests and reports off the bus until ctx ends, and carries out
// the commands that the control plane executes itself.
func (c *Control) runActions(ctx context.Context) {
	if c.bus == nil || !c.bus.AwaitStart(ctx) {
		return
	}
	var working sync.WaitGroup
	defer working.Wait()
	// The control plane's own executor stops first: what it has done is still heard.
	own := ctx
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	consume := func(stream, durable string, h bus.Handler, options ...bus.ConsumeOption) {
		working.Go(func() {
			if err := c.bus.Consume(ctx, stream, durable, "", h, options...); err != nil {
				c.cfg.Logger.Error("cannot consume from the bus", "stream", stream, "error", err)
			}
		})
	}
	consume(bus.StreamRequested, controlDurable, c.takeRequest, bus.Parallel(reporters, requestKey))
	byAction := bus.Parallel(reporters, reportKey)
	consume(bus.StreamReportsProgress, controlDurable, c.takeReport, byAction)
	consume(bus.StreamReportsResult, controlDurable, c.takeReport, byAction)
	consume(bus.StreamEventsIn, inboxDurable, c.takeEvent)
	if c.cfg.Bus.URL != "" {
		consume(bus.StreamProgress, strayDurable, c.takeStray, bus.FromNow())
		consume(bus.StreamResult, strayDurable, c.takeStray, bus.FromNow())
		working.Go(func() { c.hearStrangers(ctx) })
	}
	for _, asks := range c.asks {
		working.Go(func() {
			if err := asks.Answer(ctx, reporters, c.takeAsk); err != nil {
				c.cfg.Logger.Error("cannot answer action requests on the bus", "error", err)
			}
		})
	}
	working.Go(func() {
		defer stop()
		c.execute(own)
	})
}

// requestKey keeps the requests of one entity in order. One of no entity has none.
func requestKey(m *bus.Message) string {
	if !openRequest(m) {
		return ""
	}
	var e struct {
		EntityID string `json:"entity_id"`
	}
	if json.Unmarshal(m.Data, &e) != nil || e.EntityID == "" {
		return strconv.FormatUint(m.Seq, 10)
	}
	return e.EntityID
}

// takeRequest records what a producer asks for.
func (c *Control) takeRequest(ctx context.Context, m bus.Message) bus.Disposition {
	if unread, ok := m.Note.(error); ok {
		return bus.Dead(unread.Error())
	}
	ctx = entropy.WithPrincipal(ctx, c.producer(m.Subject))
	if err := c.system.TakeActionRequest(ctx, requestSubject(m.Subject), entropy.ActionRequest{Envelope: m.Data, StoredAt: m.Stored}); err != nil {
		return unless(err)
	}
	return bus.Ack()
}

// bury has the journal keep what the bus gives up, beside the other dead letters.
func (c *Control) bury(ctx context.Context, d bus.DeadLetter) error {
	s := c.running.Load()
	if s == nil {
		return entropy.Errorf(entropy.CodeUnavailable, "the control plane is starting")
	}
	err := s.TakeDeadLetter(ctx, requestSubject(d.Subject), d.Data, d.Reason)
	if errors.Is(err, actors.ErrDeadLettersFull) { // rubbish without end must not stop what is good
		d.Reason += "; it is on " + bus.SubjectDeadLetter + " only: " + err.Error()
		return c.bus.PublishDeadLetter(ctx, d)
	}
	return err
}

// unless says what becomes of a message that could not be taken: it comes again,
// unless it is one that nobody will ever understand, and there is no room for it.
func unless(err error) bus.Disposition {
	if errors.Is(err, actors.ErrDeadLettersFull) {
		return bus.Dead("it could not be understood")
	}
	return bus.Later(0)
}
