package fabric

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// Whoever asks for an action over the bus may hear what becomes of it: at once, as the
// answer to a request on actions.ask, and then by its progress and its result.

// anonymous is who asks on a bare subject: on an external server without accounts.
const anonymous = "bus"

// askAnswer is what a request on actions.ask is answered.
type askAnswer struct {
	ActionID  entropy.ActionID    `json:"action_id,omitempty"`
	State     entropy.ActionState `json:"state,omitempty"`
	Duplicate bool                `json:"duplicate,omitempty"` // it was asked for before, and this is how it stands
	Message   string              `json:"message,omitempty"`   // for people: why it failed
	Result    json.RawMessage     `json:"result,omitempty"`    // of one that has succeeded
	Error     *entropy.Error      `json:"error,omitempty"`     // why there is no action
}

// takeAsk records what is asked for, and says under which ID, or why not.
func (c *Control) takeAsk(ctx context.Context, m bus.Message) []byte {
	var a askAnswer
	if !openRequest(&m) {
		a.Error = entropy.Errorf(entropy.CodeInvalid, "cannot read the request: %v", m.Note)
		return answered(a)
	}
	who := c.producer(m.Subject)
	r, err := c.system.RequestAction(entropy.WithPrincipal(ctx, who), entropy.ActionRequest{Envelope: m.Data})
	if unconfirmed := c.barrier(ctx); unconfirmed != nil {
		err = entropy.Errorf(entropy.CodeUnknown, "the request was not confirmed: %v", unconfirmed)
	}
	switch {
	case err == nil:
		a = askAnswer{ActionID: r.Action.ID, State: r.Action.State, Duplicate: r.Duplicate}
		if r.Action.Principal == who.String() { // what became of it is for who asked first
			a.Message, a.Result = r.Action.Message, r.Action.Result
		}
	case entropy.ErrorCode(err) == entropy.CodeInternal: // what went wrong inside is not for strangers
		c.cfg.Logger.Error("cannot process an action request", "subject", m.Subject, "error", err)
		a.Error = entropy.Errorf(entropy.CodeInternal, "internal error in the control plane").WithHint("see the control plane's log, then try again")
	default:
		a.Error = entropy.AsError(err)
	}
	return answered(a)
}

func answered(a askAnswer) []byte {
	data, _ := json.Marshal(a) // it encodes
	return data
}

// requestSubject returns where a producer published a request, in its own words.
func requestSubject(subject string) string {
	if strings.HasPrefix(subject, bus.SubjectAsked+".") {
		return bus.SubjectRequested
	}
	return subject
}

// producer returns who has published on a subject below actions.ask or actions.asked.
func (c *Control) producer(subject string) entropy.Principal {
	for _, prefix := range []string{bus.SubjectAsk, bus.SubjectAsked} {
		if name, ok := strings.CutPrefix(subject, prefix+"."); ok {
			return c.tokens.Producer(name)
		}
	}
	return c.tokens.Producer(anonymous)
}

// askerOf implements [bus.AskerFunc].
func (c *Control) askerOf(id entropy.ActionID) string {
	s := c.running.Load()
	if s == nil || c.cfg.Bus.URL == "" && !c.tokens.Producers() {
		return ""
	}
	a, err := s.Action(context.Background(), id)
	if err != nil {
		return ""
	}
	name, ok := strings.CutPrefix(a.Principal, string(entropy.RoleProducer)+":")
	if !ok || name == anonymous {
		return ""
	}
	if t, ok := c.tokens.Token(name); ok {
		return t.Name
	}
	return name
}

// passOn publishes how far an executor says that it is. What it only says to be alive
// is not worth a message.
func (c *Control) passOn(ctx context.Context, e *entropy.Event, v *entropy.ActionVerdict) {
	if e == nil || !strings.EqualFold(e.Type, entropy.ActionProgressType) || v.Verdict != entropy.ReportAccepted {
		return
	}
	var said entropy.ActionReport
	if json.Unmarshal(e.Attrs, &said) != nil || said.Percent == nil && said.Message == "" && said.Output == "" {
		return
	}
	seq := c.journal.Seq()
	a, err := c.system.Action(ctx, v.ActionID)
	if err != nil || a.State != entropy.ActionStarted || a.Progress == nil {
		return
	}
	word := *a.Progress
	word.Output = said.Output // and not again what went out before
	attrs, err := json.Marshal(struct {
		ActionID entropy.ActionID    `json:"action_id"`
		Command  string              `json:"command"`
		Target   string              `json:"target,omitempty"`
		State    entropy.ActionState `json:"state"`
		DryRun   bool                `json:"dry_run,omitempty"`
		Attempt  int                 `json:"attempt"`
		Executor string              `json:"executor"`
		*entropy.ActionProgress
	}{a.ID, a.Spec.Command, a.Target, a.State, a.Spec.DryRun, len(a.Attempts), a.Live().Executor, &word})
	if err != nil {
		return
	}
	c.facts.Say(entropy.Event{
		ID: e.ID, TS: time.Now().UTC(), Type: entropy.ActionProgressType, EntityID: entropy.Entity(entropy.KindAction, string(a.ID)),
		CorrelationID: a.CorrelationID, CausationID: string(a.ID), Source: entropy.Source{System: "entropy"}, Tags: a.Tags, Schema: 1, Attrs: attrs,
	}, seq)
}
