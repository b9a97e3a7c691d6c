package executortest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// Config lists the executors and the faults to inject.
type Config struct {
	// Executors maps each executor's name to the commands that it may run.
	Executors map[string][]string
	// Verdict is called with each report and its verdict (the control plane's reply). It returns one delay for each
	// copy of the verdict to send; an empty result drops the verdict. It may be called concurrently. The default sends
	// one copy immediately.
	Verdict func(report *entropy.Event, v actions.ActionVerdict) []time.Duration
	// StartWithin is how long an accepted attempt may take to start before another is issued; 0 means no limit.
	StartWithin time.Duration
	// AckWait is the acknowledgment timeout of the order consumers; 0 means 30 s.
	AckWait time.Duration
}

// Once returns the result for Config.Verdict that sends one copy immediately.
func Once() []time.Duration { return []time.Duration{0} }

// Control is a fake control plane.
type Control struct {
	*Server
	conf Config

	mu      sync.Mutex
	changed chan struct{}
	actions map[entropy.ActionID]*Action
}

// Action is the state of an action in the fake control plane.
type Action struct {
	ID       entropy.ActionID
	State    actions.ActionState
	Attempts []*Attempt
	Last     actions.ActionReport // the last accepted result
	Cancel   bool                 // cancellation was requested
	Ends     int                  // number of reports that ended the action

	max int
	req actions.ActionOrder
}

// Attempt is one attempt of an action.
type Attempt struct {
	ID       actions.AttemptID
	Executor string   // the executor that accepted it
	Story    []string // reported event types in arrival order, without duplicates or progress
	Progress []actions.ActionReport

	seen    map[string]actions.ActionVerdict // the verdict that each report received, for answering duplicates
	issued  time.Time
	started bool
}

// Start starts a NATS server and a fake control plane. They stop when the test ends.
func Start(tb testing.TB, conf Config) *Control {
	tb.Helper()
	c := &Control{Server: startServer(tb, conf), conf: conf, changed: make(chan struct{}), actions: map[entropy.ActionID]*Action{}}
	for _, commands := range conf.Executors {
		for _, command := range commands {
			c.EnsureCommand(command)
		}
	}
	for _, stream := range []string{progress, results} {
		consumer, err := c.js.CreateOrUpdateConsumer(context.Background(), stream, jetstream.ConsumerConfig{
			Durable: "control", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 30 * time.Second})
		if err != nil {
			tb.Fatal(err)
		}
		consuming, err := consumer.Consume(c.report, jetstream.PullHeartbeat(500*time.Millisecond), jetstream.PullExpiry(2*time.Second))
		if err != nil {
			tb.Fatal(err)
		}
		tb.Cleanup(consuming.Stop)
	}
	return c
}

// Issue creates an action from order, and allows it up to max attempts. A missing ID and time limits get defaults.
func (c *Control) Issue(order actions.ActionOrder, max int) entropy.ActionID {
	c.tb.Helper()
	if order.ActionID == "" {
		order.ActionID = entropy.ActionID(entropy.NewID())
	}
	order.RemainingMS = cmp.Or(order.RemainingMS, 60_000)
	order.TimeoutMS = cmp.Or(order.TimeoutMS, 60_000)
	c.mu.Lock()
	a := &Action{ID: order.ActionID, State: actions.ActionRequested, max: max, req: order}
	c.actions[a.ID] = a
	msg := c.next(a)
	c.mu.Unlock()
	c.send(msg)
	return a.ID
}

type outgoing struct {
	subject, id string
	data        []byte
}

// next creates a new attempt and returns its order.
func (c *Control) next(a *Action) outgoing {
	t := &Attempt{ID: actions.AttemptID(entropy.NewID()), seen: map[string]actions.ActionVerdict{}, issued: time.Now()}
	a.Attempts = append(a.Attempts, t)
	o := a.req
	o.AttemptID, o.Attempt = t.ID, len(a.Attempts)
	ev := entropy.Event{ID: entropy.NewID(), TS: time.Now().UTC(), Type: "action.requested", EntityID: "job:abc123",
		CorrelationID: "slot:2025-08-10T16:30Z", IdempotencyKey: "act:" + string(a.ID), Source: entropy.Source{System: "entropy"},
		Tags: map[string]string{"action": o.Command}, Attrs: mustJSON(o), Schema: 1}
	return outgoing{"actions.requested." + o.Command, string(t.ID), mustJSON(ev)}
}

func (c *Control) send(m outgoing) {
	ctx, done := context.WithTimeout(context.Background(), readyIn)
	defer done()
	for { // a server that just restarted may drop a request; the message ID makes retries safe
		try, end := context.WithTimeout(ctx, readyIn/10)
		_, err := c.js.Publish(try, m.subject, m.data, jetstream.WithMsgID(m.id))
		end()
		if err == nil || ctx.Err() != nil {
			if err != nil {
				c.tb.Errorf("issue: %v", err)
			}
			return
		}
	}
}

// Redeliver publishes the order of the newest attempt again, as if its ACK had
// been lost.
func (c *Control) Redeliver(id entropy.ActionID) {
	c.mu.Lock()
	a := c.actions[id]
	t := a.Attempts[len(a.Attempts)-1]
	o := a.req
	o.AttemptID, o.Attempt = t.ID, len(a.Attempts)
	m := outgoing{"actions.requested." + o.Command, entropy.NewID(),
		mustJSON(entropy.Event{ID: entropy.NewID(), Type: "action.requested", EntityID: "job:abc123", Attrs: mustJSON(o), Schema: 1})}
	c.mu.Unlock()
	c.send(m)
}

// Cancel cancels an action. It notifies the executor immediately, and again in every later verdict.
func (c *Control) Cancel(id entropy.ActionID) {
	c.mu.Lock()
	a := c.actions[id]
	a.Cancel = true
	t := a.Attempts[len(a.Attempts)-1]
	v := actions.ActionVerdict{ActionID: id, AttemptID: t.ID, Verdict: actions.ReportAccepted, Cancel: true}
	c.mu.Unlock()
	if t.Executor != "" {
		c.nc.Publish("actions.verdict."+t.Executor, mustJSON(v))
	}
}

// CancelQuietly is like Cancel, but the executor finds out only from the verdict on its next report.
func (c *Control) CancelQuietly(id entropy.ActionID) {
	c.mu.Lock()
	c.actions[id].Cancel = true
	c.mu.Unlock()
}

// Supersede issues a new attempt of an action, which replaces the current one.
func (c *Control) Supersede(id entropy.ActionID) {
	c.mu.Lock()
	msg := c.next(c.actions[id])
	c.mu.Unlock()
	c.send(msg)
}

// report handles one report from an executor.
func (c *Control) report(msg jetstream.Msg) {
	defer msg.Ack()
	var ev entropy.Event
	var rep actions.ActionReport
	if err := json.Unmarshal(msg.Data(), &ev); err != nil {
		c.tb.Errorf("a report is not an envelope: %v", err)
		return
	}
	if err := json.Unmarshal(ev.Attrs, &rep); err != nil {
		c.tb.Errorf("a report's attrs: %v", err)
		return
	}
	if msg.Subject() != "actions.progress."+rep.Executor && msg.Subject() != "actions.result."+rep.Executor {
		c.tb.Errorf("a report of %q came on %s", rep.Executor, msg.Subject())
	}
	if msg.Headers().Get("Nats-Msg-Id") == "" && ev.Type != actions.ActionProgressType {
		c.tb.Errorf("%s has no Nats-Msg-Id", ev.Type)
	}
	c.mu.Lock()
	v, again := c.judge(&ev, rep)
	close(c.changed)
	c.changed = make(chan struct{})
	c.mu.Unlock()
	after := Once()
	if c.conf.Verdict != nil {
		after = c.conf.Verdict(&ev, v)
	}
	say := func() { c.nc.Publish("actions.verdict."+rep.Executor, mustJSON(v)) }
	for _, d := range after {
		if d == 0 {
			say()
		} else {
			time.AfterFunc(d, say)
		}
	}
	if again != nil {
		c.send(*again)
	}
}

// judge returns the verdict on a report, and the order for a retry if one is due. A duplicate report gets the
// original verdict.
func (c *Control) judge(ev *entropy.Event, rep actions.ActionReport) (v actions.ActionVerdict, again *outgoing) {
	v = actions.ActionVerdict{Report: ev.ID, ActionID: rep.ActionID, AttemptID: rep.AttemptID, Verdict: actions.ReportSuperseded}
	if ev.Type == actions.ExecutorAnnouncedType {
		v.Verdict = actions.ReportAccepted
		return v, nil
	}
	a := c.actions[rep.ActionID]
	if a == nil {
		v.Verdict, v.Message = actions.ReportRefused, "no such action"
		return v, nil
	}
	i := slices.IndexFunc(a.Attempts, func(t *Attempt) bool { return t.ID == rep.AttemptID })
	if i < 0 {
		v.Verdict, v.Message = actions.ReportRefused, "no such attempt"
		return v, nil
	}
	t := a.Attempts[i]
	if old, ok := t.seen[ev.ID]; ok {
		old.Cancel = a.Cancel && !a.State.Terminal()
		return old, nil
	}
	current := i == len(a.Attempts)-1 && !a.State.Terminal()
	if ev.Type == actions.ActionProgressType {
		t.Progress = append(t.Progress, rep)
	} else {
		t.Story = append(t.Story, ev.Type)
	}
	switch ev.Type {
	case actions.ActionAcceptedType:
		late := time.Since(t.issued) > time.Duration(a.req.RemainingMS)*time.Millisecond
		if current && !late && (t.Executor == "" || t.Executor == rep.Executor) {
			if t.Executor == "" && c.conf.StartWithin > 0 {
				time.AfterFunc(c.conf.StartWithin, func() { c.notStarted(a, t) })
			}
			t.Executor, v.Verdict = rep.Executor, actions.ReportAccepted
			if !t.started {
				a.State = actions.ActionAccepted
			}
		}
	case actions.ActionStartedType, actions.ActionProgressType:
		if current && t.Executor == rep.Executor {
			a.State, t.started, v.Verdict = actions.ActionStarted, true, actions.ReportAccepted
		}
	default:
		again = c.result(a, t, ev, rep, current, &v)
	}
	v.Cancel = a.Cancel && !a.State.Terminal()
	t.seen[ev.ID] = v
	return v, again
}

func (c *Control) result(a *Action, t *Attempt, ev *entropy.Event, rep actions.ActionReport, current bool, v *actions.ActionVerdict) *outgoing {
	if t.Executor == "" && current { // a result is valid without a prior acceptance
		t.Executor = rep.Executor
	}
	if a.State.Terminal() || !current && ev.Type != actions.ActionSucceededType || t.Executor != rep.Executor {
		return nil
	}
	v.Verdict, a.Last = actions.ReportAccepted, rep
	t.started = true
	switch {
	case ev.Type == actions.ActionSucceededType:
		a.State = entropy.ActionSucceeded
	case ev.Type == actions.ActionCanceledType:
		a.State = actions.ActionCanceled
	case !rep.Final && len(a.Attempts) < a.max:
		a.State = actions.ActionRetrying
		m := c.next(a)
		return &m
	default:
		a.State = actions.ActionFailed
	}
	a.Ends++
	return nil
}

// Action returns a copy of an action's state.
func (c *Control) Action(id entropy.ActionID) Action {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := *c.actions[id]
	a.Attempts = nil
	for _, t := range c.actions[id].Attempts {
		u := *t
		u.Story, u.Progress = slices.Clone(t.Story), slices.Clone(t.Progress)
		a.Attempts = append(a.Attempts, &u)
	}
	return a
}

// actionTimeout must exceed the 30 s after which a lost pull request or report is repeated.
const actionTimeout = 2 * time.Minute

// Until waits until an action satisfies ok, and returns it. The "what" argument describes the condition in the failure message.
func (c *Control) Until(id entropy.ActionID, what string, ok func(a Action) bool) Action {
	c.tb.Helper()
	limit := time.After(actionTimeout)
	for {
		c.mu.Lock()
		changed := c.changed
		c.mu.Unlock()
		a := c.Action(id)
		if ok(a) {
			return a
		}
		select {
		case <-changed:
		case <-limit:
			c.tb.Fatalf("not %s in time: the action is %s after %s%d orders are waiting", what, a.State, story(a), c.Waiting(a.req.Command))
		}
	}
}

// Done waits until an action has ended.
func (c *Control) Done(id entropy.ActionID) Action {
	c.tb.Helper()
	return c.Until(id, "ended", func(a Action) bool { return a.State.Terminal() })
}

// notStarted issues a new attempt if t was accepted but has not started.
func (c *Control) notStarted(a *Action, t *Attempt) {
	c.mu.Lock()
	if t.started || a.State.Terminal() || a.Attempts[len(a.Attempts)-1] != t {
		c.mu.Unlock()
		return
	}
	m := c.next(a)
	c.mu.Unlock()
	c.send(m)
}

func story(a Action) string {
	var s string
	for _, t := range a.Attempts {
		s += fmt.Sprintf("%v by %q; ", t.Story, t.Executor)
	}
	return s
}

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
