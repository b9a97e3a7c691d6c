package turnbox

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// These limits bound the job's record.
const (
	maxTimers   = 1000   // that have not fired
	maxOutbox   = 10_000 // at this length, a turn cannot add to the outbox; returned sends still can
	maxChildren = 10_000 // unfinished ones
)

// Delivery is the payload of an outbox entry. Exactly one of To, Start and Cancel is set.
type Delivery struct {
	To     jobs.ActorName    `json:"to,omitzero"`
	Bodies []json.RawMessage `json:"bodies,omitempty"`
	Return entropy.JobID     `json:"return,omitempty"` // if set, each body is a jobs.ReturnedSend of this job of the recipient
	Start  entropy.JobID     `json:"start,omitempty"`
	Cancel entropy.JobID     `json:"cancel,omitempty"`
	Spec   *entropy.JobSpec  `json:"spec,omitempty"` // see jobs.TurnEffect
	Action *jobs.TurnAction  `json:"action,omitempty"`
}

// draft collects the outcomes of turns into a commit.
type draft struct {
	turnlog.Commit
	job        *entropy.Job
	now        time.Time
	deliveries []Delivery
	latest     map[jobs.ActorName]int // the index of each recipient's latest delivery
}

func (d *draft) addTurn(m message, t *jobs.TurnResult) error {
	o := m.origin()
	if t.Reject != "" {
		d.Replies = append(d.Replies, turnlog.Reply{Number: m.Number, Body: t.Error, Rejected: t.Reject, Version: m.version})
		if d.job.State.Terminal() && (o.Returned || o.Child != "") { // see Keep
			d.Kept = append(d.Kept, turnlog.Message{Origin: o, From: string(m.From), Body: m.Body})
		}
		if o.Kind == "" {
			return nil
		}
		body, err := json.Marshal(jobs.ReturnedSend{To: *d.job.Spec.Named, Body: m.Body, Reason: t.Reject, Error: t.Error})
		d.send(Delivery{To: jobs.ActorName{Kind: o.Kind, Name: o.Name}, Return: m.From}, body)
		return err
	}
	d.Replies, d.Result = append(d.Replies, turnlog.Reply{Number: m.Number, Body: t.Reply}), t.Finish
	pending := len(d.job.ActorRecord().TurnRecord().Outbox)
	for i := range t.Effects {
		switch x := &t.Effects[i]; {
		case x.Timer != "":
			d.setTimer(x)
		case pending >= maxOutbox:
			return entropy.Errorf(entropy.CodeTooLarge, "the actor has %d pending deliveries; it can send and start jobs again below %d", pending, maxOutbox)
		case x.To.Kind != "":
			d.send(Delivery{To: x.To, Spec: x.Spec}, x.Body)
		default:
			d.deliveries = append(d.deliveries, Delivery{Start: x.Start, Cancel: x.Cancel, Spec: x.Spec, Action: x.Action})
		}
	}
	return nil
}

func (d *draft) setTimer(x *jobs.TurnEffect) {
	timer := turnlog.Timer{Name: x.Timer, Body: x.Body, Bytes: int64(len(x.Body))}
	if x.Body != nil { // round up, because now was rounded down
		timer.At = d.now.Add(max(x.Delay.D(), 0)).Add(time.Millisecond).Truncate(time.Millisecond)
	}
	d.Timers = append(slices.DeleteFunc(d.Timers, func(t turnlog.Timer) bool { return t.Name == x.Timer }), timer)
}

// send adds a message to its recipient's latest delivery, or begins the given one.
func (d *draft) send(next Delivery, body json.RawMessage) {
	i, found := d.latest[next.To]
	if !found || d.deliveries[i].Return != next.Return || len(d.deliveries[i].Bodies) == batchMessages {
		if d.latest == nil {
			d.latest = map[jobs.ActorName]int{}
		}
		i = len(d.deliveries)
		d.latest[next.To], d.deliveries = i, append(d.deliveries, next)
	}
	x := &d.deliveries[i]
	x.Bodies, x.Spec = append(x.Bodies, body), cmp.Or(x.Spec, next.Spec)
}

// seal encodes the deliveries, and checks the limits on children and timers.
func (d *draft) seal() error {
	children := len(d.job.ActorRecord().TurnRecord().Children)
	for i := range d.deliveries {
		x := &d.deliveries[i]
		payload, err := json.Marshal(x)
		if err != nil {
			return err
		}
		e := turnlog.Effect{ID: turnlog.EffectID{Version: d.job.Version + 1, Index: i}, Start: string(x.Start), Bytes: int64(len(payload)), Payload: payload}
		if x.To.Kind != "" {
			e.To = x.To.String()
		} else if x.Start != "" {
			children++
		}
		d.Effects = append(d.Effects, e)
	}
	if children > maxChildren {
		return entropy.Errorf(entropy.CodeTooLarge, "the actor would have %d unfinished children, at most %d are allowed", children, maxChildren)
	}
	return d.checkTimers()
}

func (d *draft) checkTimers() error {
	pending := d.job.ActorRecord().Timers
	if len(pending)+len(d.Timers) <= maxTimers {
		return nil
	}
	names := map[string]bool{}
	for _, t := range pending {
		names[t.Name] = true
	}
	for _, t := range d.Timers {
		if names[t.Name] = true; t.Body == nil {
			delete(names, t.Name)
		}
	}
	if len(names) > maxTimers {
		return entropy.Errorf(entropy.CodeTooLarge, "the actor would have %d timers, at most %d are allowed", len(names), maxTimers)
	}
	return nil
}
