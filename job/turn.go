package job

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Limits of one turn.
const (
	maxName        = 256 // bytes in the name of an actor or a timer
	maxEffects     = 1000
	maxEffectBytes = 1 << 20
)

// Turn is a named actor's handling of one message; see [ActorKind.Serve]. Its methods only record effects, which take
// place once the function has returned without an error. An invalid argument fails the turn at that point.
// A Turn is not safe for concurrent use, and recording an effect after the function has returned panics.
type Turn struct {
	ctx     context.Context
	actor   jobs.ActorName
	tenant  string
	message *jobs.TurnMessage
	own     recipient // the actor's own address

	result  jobs.TurnResult
	bytes   int   // approximate size of the effects
	err     error // the first invalid argument
	noticed bool  // Ended or Returned has returned a notice
	over    bool
}

// recipient is an [ActorRef] with any message type.
type recipient interface {
	message(body any) (jobs.NamedMessage, error)
}

// Context returns a context that is canceled when the turn times out or its runner must stop. [Current] accepts it.
func (t *Turn) Context() context.Context { return t.ctx }

// Name returns the actor's name, without its kind.
func (t *Turn) Name() string { return t.actor.Name }

// ID returns an ID that is unique to this message, and the same if its turn runs again. Use it as the idempotency key of
// calls to other systems.
func (t *Turn) ID() string { return t.message.ID }

// Ended returns the child whose end caused this turn, or nil. Such a turn gets the zero message, and fails unless it
// calls Ended.
func (t *Turn) Ended() *jobs.ChildEnd {
	t.noticed = t.noticed || t.message.Ended != nil
	return t.message.Ended
}

// Returned returns the undeliverable or rejected send that caused this turn, or nil. Such a turn gets the zero message,
// and fails unless it calls Returned.
func (t *Turn) Returned() *jobs.ReturnedSend {
	t.noticed = t.noticed || t.message.Returned != nil
	return t.message.Returned
}

// Send sends a message to an [ActorRef]. The body must have the recipient's message type. Messages to one recipient
// arrive in order, and their replies are discarded.
func (t *Turn) Send(to recipient, body any) {
	m, err := to.message(body)
	if m.Tenant != "" && m.Tenant != t.tenant {
		err = fmt.Errorf("%s is in tenant %s, but a turn can send only within its own tenant", m.To, m.Tenant)
	}
	if m.To.Kind == t.actor.Kind {
		m.Define = nil
	}
	t.record(jobs.TurnEffect{To: m.To, Body: m.Body, Spec: m.Define}, err)
}

// Timer sends a message to this actor after a delay. It replaces the timer of the same name, even if that is already
// due. A nil body cancels the timer.
func (t *Turn) Timer(name string, delay time.Duration, body any) {
	e, err := jobs.TurnEffect{Timer: name}, checkName("a timer", name)
	if body != nil {
		m, invalid := t.own.message(body)
		e.Body, e.Delay, err = m.Body, Duration(max(delay, 0)), cmp.Or(err, invalid)
	}
	t.record(e, err)
}

// Start starts a child job and returns its ID. A later turn gets the child's end or refusal from [Turn.Ended]. For a
// Go handler, use [Kind.StartIn].
func (t *Turn) Start(spec Spec) ID {
	id := ID(entropy.NewID())
	t.record(jobs.TurnEffect{Start: id, Spec: &spec}, nil)
	return id
}

// Cancel cancels a child job or an action, unless it has ended.
func (t *Turn) Cancel(id ID) {
	t.record(jobs.TurnEffect{Cancel: id}, core.ValidateID("the child's ID", string(id)))
}

// Finish deletes the actor's state and timers after this turn, and makes result the result of its job. The turn's
// reply and sends are still delivered. Any further message starts from a new state.
func (t *Turn) Finish(result any) {
	encoded, err := encodeValue("result", result)
	t.check(err)
	t.result.Finish = encoded
}

func (t *Turn) record(e jobs.TurnEffect, err error) {
	t.check(err)
	if e.Spec != nil { // copy it, because the caller may reuse its maps and slices
		encoded, err := json.Marshal(e.Spec)
		e.Spec = new(Spec)
		t.check(cmp.Or(err, json.Unmarshal(encoded, e.Spec)))
		t.bytes += len(encoded)
	}
	if t.bytes += len(e.Body); e.Action != nil {
		t.bytes += len(e.Action.Attrs)
	}
	if t.bytes > maxEffectBytes || len(t.result.Effects) == maxEffects {
		t.check(fmt.Errorf("a turn may have at most %d sends, timers and children, with %d bytes in all", maxEffects, maxEffectBytes))
	}
	if t.err == nil {
		t.result.Effects = append(t.result.Effects, e)
	}
}

// check makes the turn fail if err is not nil.
func (t *Turn) check(err error) {
	if t.over {
		panic("job: a Turn was used after its function returned")
	}
	t.err = cmp.Or(t.err, err)
}

// checkNoticed returns an error if the function may have mistaken a notice for an empty message.
func (t *Turn) checkNoticed() error {
	switch m := t.message; {
	case m.Ended != nil && !t.noticed:
		return fmt.Errorf("the function did not call Turn.Ended, but child %s has ended", m.Ended.ID)
	case m.Returned != nil && !t.noticed:
		return fmt.Errorf("the function did not call Turn.Returned, but a send to %s came back: %s", m.Returned.To, m.Returned.Reason)
	}
	return nil
}

func checkName(of, name string) error {
	if name == "" || len(name) > maxName || !utf8.ValidString(name) {
		return entropy.Errorf(entropy.CodeInvalid, "the name of %s must be 1 to %d bytes of UTF-8, not %.40q", of, maxName, name)
	}
	return nil
}
