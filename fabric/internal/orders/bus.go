package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

// orderKept is how long an order (the message that tells an executor to run an action) stays on the bus after its start
// deadline. The bus then drops it, because executors no longer need to learn that it has expired.
const orderKept = time.Minute

// Issue implements [action.Orders]. It uses the attempt's ID as the NATS message ID, so that repeats are deduplicated.
func (d *Dispatcher) Issue(ctx context.Context, order actions.ActionOrder, envelope entropy.Event) error {
	if d.withholds(order.Command) {
		return nil // Run reissues it
	}
	if d.bus == nil {
		return d.direct.issue(order, envelope)
	}
	queue, id := order.Command, string(order.AttemptID)
	if own, _ := d.ownOrder(ctx, order.Command, order.Args, envelope.EntityID); own {
		if order.Command == sendactor.Command && d.serves[order.Command] {
			return d.direct.issue(order, envelope)
		}
		queue, id = bus.OwnQueue(order.Command), bus.OwnQueue(id) // a distinct ID, or an earlier copy for an external executor would suppress this one
	}
	if err := d.bus.EnsureCommand(ctx, queue); err != nil {
		return err
	}
	data, err := json.Marshal(&envelope)
	if err != nil {
		return fmt.Errorf("encode the order of action %s: %w", order.ActionID, err)
	}
	return d.bus.PublishOrder(ctx, bus.Message{Subject: bus.SubjectRequested + "." + queue, ID: id, Data: data,
		TTL: time.Duration(order.RemainingMS)*time.Millisecond + orderKept})
}

// reissueOrders reissues the orders that no executor has accepted.
func (d *Dispatcher) reissueOrders() {
	if s := d.system.Load(); s != nil {
		if err := s.ReissueActions(); err != nil {
			d.log.Warn("cannot reissue action orders", "error", err)
		}
	}
}

// The names of the control plane's durable JetStream consumers.
const (
	controlDurable = "control"
	inboxDurable   = "inbox"
	strayDurable   = "stray"
)

// maxParallel is how many requests and reports are processed at once. Each waits for a journal commit, so processing
// many at once lets them share one commit.
const maxParallel = 64

// runBus consumes requests and reports, and runs the control plane's own executor, until ctx ends.
func (d *Dispatcher) runBus(ctx context.Context) {
	if !d.bus.AwaitStart(ctx) {
		return
	}
	var working sync.WaitGroup
	defer working.Wait()
	// The control plane's own executor stops first, so that its last reports are still consumed.
	own := ctx
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	consume := func(stream, durable string, h bus.Handler, options ...bus.ConsumeOption) {
		working.Go(func() {
			if err := d.bus.Consume(ctx, stream, durable, "", h, options...); err != nil {
				d.log.Error("cannot consume from the bus", "stream", stream, "error", err)
			}
		})
	}
	consume(bus.StreamRequested, controlDurable, d.takeRequest, bus.Parallel(maxParallel, requestKey))
	byAction := bus.Parallel(maxParallel, reportKey)
	consume(bus.StreamReportsProgress, controlDurable, d.takeReport, byAction)
	consume(bus.StreamReportsResult, controlDurable, d.takeReport, byAction)
	consume(bus.StreamEventsIn, inboxDurable, d.takeEvent, bus.Batched(d.takeEvents))
	if d.external {
		consume(bus.StreamProgress, strayDurable, d.takeStray, bus.FromNow())
		consume(bus.StreamResult, strayDurable, d.takeStray, bus.FromNow())
		working.Go(func() { d.watchExternalExecutors(ctx) })
	}
	for _, asks := range d.asks {
		working.Go(func() {
			if err := asks.AnswerInOrder(ctx, maxParallel, askKey, d.takeAsk); err != nil {
				d.log.Error("cannot answer action requests on the bus", "error", err)
			}
		})
	}
	working.Go(func() {
		defer stop()
		d.execute(own)
	})
}

// requestKey returns a request's ordering key, so that the requests about one entity are processed in order. Requests
// without an entity are unordered.
func requestKey(m *bus.Message) string {
	return cmp.Or(requestEntity(m), strconv.FormatUint(m.Seq, 10))
}

// requestEntity calls [openRequest], and returns the request's entity or "".
func requestEntity(m *bus.Message) string {
	var e struct {
		EntityID string `json:"entity_id"`
	}
	if !openRequest(m) || json.Unmarshal(m.Data, &e) != nil {
		return ""
	}
	return e.EntityID
}

// takeRequest records a producer's request.
func (d *Dispatcher) takeRequest(ctx context.Context, m bus.Message) bus.Disposition {
	if unread, ok := m.Note.(error); ok {
		return bus.Dead(unread.Error())
	}
	ctx = core.WithPrincipal(ctx, d.producer(m.Subject))
	if err := d.system.Load().TakeActionRequest(ctx, requestSubject(m.Subject), entropy.ActionRequest{Envelope: m.Data, StoredAt: m.Stored}); err != nil {
		return dispositionOf(err)
	}
	return bus.Ack()
}

// recordDeadLetter records, as a dead letter, a message that the bus has stopped trying to deliver.
func (d *Dispatcher) recordDeadLetter(ctx context.Context, letter bus.DeadLetter) error {
	s := d.system.Load()
	if s == nil {
		return entropy.Errorf(entropy.CodeUnavailable, "the control plane is starting")
	}
	err := s.TakeDeadLetter(core.WithPrincipal(ctx, d.producer(letter.Subject)), requestSubject(letter.Subject), letter.Data, letter.Reason)
	if errors.Is(err, actors.ErrDeadLettersFull) { // a flood of bad messages must not block good ones
		letter.Reason += "; it is on " + bus.SubjectDeadLetter + " only: " + err.Error()
		return d.bus.PublishDeadLetter(ctx, letter)
	}
	return err
}

// dispositionOf decides what happens to a message whose processing failed with err. Normally it is redelivered. If it
// is unreadable and the journal has no room for more dead letters, it is dead-lettered on the bus instead.
func dispositionOf(err error) bus.Disposition {
	if errors.Is(err, actors.ErrDeadLettersFull) {
		return bus.Dead("it could not be understood")
	}
	return bus.Later(0)
}

// openRequest converts m.Data from a CloudEvent to Entropy's event format, if necessary, and reports whether it
// succeeded. On failure, it stores the error in m.Note and leaves the whole CloudEvent in m.Data, for the dead letter.
func openRequest(m *bus.Message) bool {
	var err error
	if m.Data, err = cloudevent.Envelope(m.Header, m.Data); err != nil {
		m.Note = err
	}
	return err == nil
}

// takeEvent records an external event in the ledger.
func (d *Dispatcher) takeEvent(ctx context.Context, m bus.Message) bus.Disposition {
	if d.takeEvents(ctx, []bus.Message{m}) != nil {
		return bus.Later(0)
	}
	return bus.Ack()
}

// takeEvents records external events in one transaction, and returns when a standby has them too.
func (d *Dispatcher) takeEvents(ctx context.Context, messages []bus.Message) error {
	if err := d.inbox().TakeEach(ctx, func(yield func(string, []byte) bool) {
		for i := range messages {
			if m := &messages[i]; !yield("nats:"+m.Subject, cloudevent.Document(m.Header, m.Data)) {
				return
			}
		}
	}); err != nil {
		return err
	}
	return d.conf.Barrier(ctx)
}

// ensureCommands creates the queue of each command in advance, because executors cannot create one themselves.
func (d *Dispatcher) ensureCommands(ctx context.Context, commands []string) {
	for _, command := range commands {
		if err := d.bus.EnsureCommand(ctx, command); err != nil {
			d.log.Warn("cannot create the queue of a command; it will be created with the first order", "command", command, "error", err)
		}
	}
}
