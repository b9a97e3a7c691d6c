package orders

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// A producer that requests an action on actions.ask gets an answer at once, and then the
// action's progress and result.

// anonymous is the producer name used if a request's subject does not include one, as on an external NATS server
// without accounts.
const anonymous = "bus"

// askAnswer is the answer to a request on actions.ask.
type askAnswer struct {
	ActionID  entropy.ActionID    `json:"action_id,omitempty"`
	State     actions.ActionState `json:"state,omitempty"`
	Duplicate bool                `json:"duplicate,omitempty"` // the action was requested before; State is its current state
	Message   string              `json:"message,omitempty"`   // human-readable reason for a failure
	Result    json.RawMessage     `json:"result,omitempty"`    // set if the action has succeeded
	Error     *entropy.Error      `json:"error,omitempty"`     // set if the request was rejected
}

// askKey returns the ordering key of a request on actions.ask: its producer and entity, or "" if it has no entity.
func askKey(m *bus.Message) string {
	if entity := requestEntity(m); entity != "" {
		return m.Subject + " " + entity
	}
	return ""
}

// takeAsk records a request that [askKey] has opened, and answers with the action's ID or an error.
func (d *Dispatcher) takeAsk(ctx context.Context, m bus.Message) []byte {
	var a askAnswer
	if m.Note != nil {
		a.Error = entropy.Errorf(entropy.CodeInvalid, "cannot read the request: %v", m.Note)
		return encodeAnswer(a)
	}
	who := d.producer(m.Subject)
	r, err := d.system.Load().RequestAction(core.WithPrincipal(ctx, who), entropy.ActionRequest{Envelope: m.Data})
	if unconfirmed := d.conf.Barrier(ctx); unconfirmed != nil {
		err = entropy.Errorf(entropy.CodeUnknown, "the request was not confirmed: %v", unconfirmed)
	}
	switch {
	case err == nil:
		a = askAnswer{ActionID: r.Action.ID, State: r.Action.State, Duplicate: r.Duplicate}
		if r.Action.Principal == who.String() { // only the first requester may see the outcome
			a.Message, a.Result = r.Action.Message, r.Action.Result
		}
	case entropy.ErrorCode(err) == entropy.CodeInternal: // internal details stay in the log
		d.log.Error("cannot process an action request", "subject", m.Subject, "error", err)
		a.Error = entropy.Errorf(entropy.CodeInternal, "internal error in the control plane").WithHint("see the control plane's log, then try again")
	default:
		a.Error = entropy.AsError(err)
	}
	return encodeAnswer(a)
}

func encodeAnswer(a askAnswer) []byte {
	data, _ := json.Marshal(a) // cannot fail
	return data
}

// requestSubject returns the subject on which a producer originally published a request. It undoes the server's mapping
// of actions.requested to actions.asked.<producer>.
func requestSubject(subject string) string {
	if strings.HasPrefix(subject, bus.SubjectAsked+".") {
		return bus.SubjectRequested
	}
	return subject
}

// producer identifies the sender of a request from its subject, actions.ask.<name> or actions.asked.<name>.
func (d *Dispatcher) producer(subject string) core.Principal {
	for _, prefix := range []string{bus.SubjectAsk, bus.SubjectAsked} {
		if name, ok := strings.CutPrefix(subject, prefix+"."); ok {
			return d.tokens.Producer(name)
		}
	}
	return d.tokens.Producer(anonymous)
}

// askerOf implements [bus.AskerFunc].
func (d *Dispatcher) askerOf(id entropy.ActionID) string {
	s := d.system.Load()
	if s == nil || !d.external && !d.tokens.Producers() {
		return ""
	}
	a, err := s.Action(context.Background(), id)
	if err != nil {
		return ""
	}
	name, ok := strings.CutPrefix(a.Principal, string(core.RoleProducer)+":")
	if !ok || name == anonymous {
		return ""
	}
	if t, ok := d.tokens.Token(name); ok {
		return t.Name
	}
	return name
}

// publishProgress publishes the progress that an executor reports, but not a mere heartbeat.
func (d *Dispatcher) publishProgress(ctx context.Context, e *entropy.Event, v *actions.ActionVerdict) {
	if e == nil || !strings.EqualFold(e.Type, actions.ActionProgressType) || v.Verdict != actions.ReportAccepted {
		return
	}
	var said actions.ActionReport
	if json.Unmarshal(e.Attrs, &said) != nil || said.Percent == nil && said.Message == "" && said.Output == "" {
		return
	}
	seq := d.journal.Seq()
	a, err := d.system.Load().Action(ctx, v.ActionID)
	if err != nil || a.State != actions.ActionStarted || a.Progress == nil {
		return
	}
	progress := *a.Progress
	progress.Output = said.Output // only the new output
	attrs, err := json.Marshal(struct {
		ActionID entropy.ActionID    `json:"action_id"`
		Command  string              `json:"command"`
		Target   string              `json:"target,omitempty"`
		State    actions.ActionState `json:"state"`
		DryRun   bool                `json:"dry_run,omitempty"`
		Attempt  int                 `json:"attempt"`
		Executor string              `json:"executor"`
		*actions.ActionProgress
	}{a.ID, a.Spec.Command, a.Target, a.State, a.Spec.DryRun, len(a.Attempts), a.Live().Executor, &progress})
	if err != nil {
		return
	}
	d.facts.Say(entropy.Event{
		ID: e.ID, TS: time.Now().UTC(), Type: actions.ActionProgressType, EntityID: core.Entity(actions.KindAction, string(a.ID)),
		CorrelationID: a.CorrelationID, CausationID: string(a.ID),
		Source: entropy.Source{System: "entropy"}, Tags: a.Tags, Schema: 1, Attrs: attrs,
	}, seq)
}
