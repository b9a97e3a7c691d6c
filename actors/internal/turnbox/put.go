package turnbox

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/outboxkey"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// longOutbox is the length of an outbox at which its actor refuses messages from outside. Its turns go on, or two actors
// with full mailboxes could wait for each other.
const longOutbox = 1000

// ErrEnded is the answer to a [Put] for a job that has ended.
var ErrEnded = errors.New("the actor's job has ended")

// Put appends messages to the mailbox, all or none. The answer is the [Receipt] of the first.
type Put struct {
	Bodies    []json.RawMessage
	From      entropy.JobID
	Principal string
	Origin    *turnlog.Origin // nil for a message from outside
	Asker     *Asker          // nil unless the sender waits for the reply
	// Key, if it has an ID, is stored with the messages, and the receipt is appended to its Digest. The journal refuses
	// a key that it already has, whichever job received it.
	Key core.OperationRecord
}

// Receipt locates a message.
type Receipt = outboxkey.Receipt

// Decide implements [Change].
func (p *Put) Decide(b *Box, now time.Time) (d Decision, _ error) {
	j := b.job
	if err := p.admit(j); err != nil {
		return d, err
	}
	for _, body := range p.Bodies {
		b.receive(&d, p, body, now)
	}
	b.Expect(d.Events[0].Attrs.Mail.Number, p.Asker)
	p.receipt(&d, Receipt{Job: j.ID, Created: j.CreatedAt.UnixMilli(), Number: d.Events[0].Attrs.Mail.Number, Version: j.Version + 1})
	return d, nil
}

// receipt makes r the answer, and stores it under the key.
func (p *Put) receipt(d *Decision, r Receipt) {
	if d.Answer = r; p.Key.ID != "" {
		d.Operation = outboxkey.WithReceipt(p.Key, r)
	}
}

// admit checks the limits of the mailbox. Other actors get a tenth more room, so that callers from outside cannot starve
// them. A returned send always fits.
func (p *Put) admit(j *entropy.Job) error {
	waiting, bytes, outbox := Waiting(j), j.Mail().Bytes, len(j.ActorRecord().TurnRecord().Outbox)
	switch outside := p.Origin == nil; {
	case j.State.Terminal():
		return ErrEnded
	case outside && (waiting >= jobs.MaxMailbox || bytes+int64(len(p.Bodies[0])) > jobs.MaxMailboxBytes),
		!outside && !p.Origin.Returned && (waiting >= jobs.MaxMailbox*11/10 || bytes >= jobs.MaxMailboxBytes*11/10):
		return entropy.Errorf(entropy.CodeConflict, "the mailbox of actor %q is full: it holds %d messages of %d bytes", j.Spec.Named, waiting, bytes)
	case outside && outbox >= longOutbox:
		return entropy.Errorf(entropy.CodeOverloaded, "actor %q has %d sends and children that are not delivered yet", j.Spec.Named, outbox)
	}
	return nil
}

// receive adds a message to d, which must hold only other messages so far.
func (b *Box) receive(d *Decision, p *Put, body json.RawMessage, now time.Time) {
	m := &jobs.MailAttrs{Number: max(b.job.Mail().Last, b.floor) + uint64(len(d.Events)) + 1, Bytes: int64(len(body)), Body: body, From: p.From}
	if p.Origin != nil {
		m.Turn = &turnlog.Attrs{Origin: p.Origin}
	}
	d.add(jobs.JobMessageReceived, now, entropy.JobAttrs{Principal: p.Principal, Mail: m})
}

// Settle removes delivered effects from the outbox, and puts the ends of children into the mailbox. Both happen in one
// change, so that a child that is reported as refused cannot be started later. Repeating it changes nothing.
type Settle struct {
	Delivered []turnlog.EffectID
	Ends      []jobs.ChildEnd
}

// Decide implements [Change].
func (s *Settle) Decide(b *Box, now time.Time) (d Decision, err error) {
	r, reported := b.job.ActorRecord().TurnRecord(), map[entropy.JobID]bool{}
	for _, end := range s.Ends {
		if reported[end.ID] || !awaitsEnd(b.job, string(end.ID)) {
			continue
		}
		body, err := json.Marshal(end)
		if err != nil {
			return d, err
		}
		reported[end.ID] = true
		b.receive(&d, &Put{From: end.ID, Origin: &turnlog.Origin{Child: string(end.ID)}}, body, now)
	}
	delivered := func(x turnlog.Effect) bool { return slices.Contains(s.Delivered, x.ID) }
	if !slices.ContainsFunc(r.Outbox, delivered) {
		return d, nil
	}
	d.add(jobs.JobEffectsDelivered, now, entropy.JobAttrs{Mail: &jobs.MailAttrs{Turn: &turnlog.Attrs{Delivered: s.Delivered}}})
	return d, nil
}

// awaitsEnd reports whether an actor must get the end of a child. One that has finished still learns of a failed start.
func awaitsEnd(j *entropy.Job, child string) bool {
	r := j.ActorRecord().TurnRecord()
	return slices.Contains(r.Children, child) || !j.State.Terminal() && slices.ContainsFunc(r.Outbox, func(x turnlog.Effect) bool { return x.Start == child })
}
