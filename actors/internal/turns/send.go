package turns

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/outboxkey"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// SendNamed implements [jobs.ActorService].
func (s *Service) SendNamed(ctx context.Context, m jobs.NamedMessage) (_ jobs.NamedReceipt, err error) {
	if m.Tenant, err = s.cfg.Kinds.Tenant(ctx, m.Tenant); err != nil {
		return jobs.NamedReceipt{}, err
	}
	waiting, done := context.WithTimeout(ctx, min(m.Wait.D(), service.MaxWait))
	defer done()
	var asker *turnbox.Asker
	if m.Wait > 0 {
		asker = &turnbox.Asker{Waiting: waiting}
	}
	r, _, err := s.send(ctx, &m, asker, func() (entropy.JobID, error) { return s.cfg.Kinds.Ensure(ctx, nil, m.Tenant, m.To, m.Define) })
	receipt := jobs.NamedReceipt{JobID: r.Job, Number: r.Number}
	if err != nil || asker == nil {
		return receipt, err
	}
	reply, err := s.awaitReply(ctx, waiting, r, asker)
	switch receipt = receiptOf(r, reply); {
	case reply.Failed:
		return jobs.NamedReceipt{}, entropy.Errorf(entropy.CodeTurnFailed, "the turn of %s failed: %s", m.To, reply.Rejected).
			WithHint("it had no effect, so you can send the message again, also with the same key")
	case err == nil && reply.Number == 0:
		receipt.Obstacle = Manager{s}.obstacle(ctx, r.Job)
	}
	return receipt, err
}

// Receipt returns the receipt of the message that the caller has stored with out.Key, or the zero receipt. If out.Wait
// is set, it includes a reply that exists already. It neither stores nor waits.
func (m Manager) Receipt(ctx context.Context, out jobs.NamedMessage) (jobs.NamedReceipt, error) {
	key := callerKey(core.PrincipalFrom(ctx), &out, nil)
	stored, err := m.cfg.Operations.Journal.Operation(ctx, key.Principal, key.ID)
	if err != nil || stored == nil {
		return jobs.NamedReceipt{}, err
	}
	_, r, err := outboxkey.ParseReceipt(stored)
	if err != nil || out.Wait <= 0 {
		return jobs.NamedReceipt{JobID: r.Job, Number: r.Number}, err
	}
	over, end := context.WithCancel(ctx)
	end()
	reply, err := m.awaitReply(ctx, over, r, nil)
	if reply.Failed { // the key was freed just now
		return jobs.NamedReceipt{}, err
	}
	return receiptOf(r, reply), err
}

func receiptOf(r turnbox.Receipt, reply turnlog.Reply) jobs.NamedReceipt {
	if reply.Rejected != "" {
		return jobs.NamedReceipt{JobID: r.Job, Number: r.Number, Rejected: reply.Rejected, Error: reply.Body}
	}
	return jobs.NamedReceipt{JobID: r.Job, Number: r.Number, Reply: reply.Body}
}

// Send is jobs.ActorService's Send for the job of a named actor.
func (m Manager) Send(ctx context.Context, to entropy.JobID, out jobs.Outgoing) (jobs.Sent, error) {
	j, err := ask[*entropy.Job](ctx, m.Service, to, turnbox.Await{})
	if err != nil {
		return jobs.Sent{}, err
	}
	if out.Delay > 0 {
		return jobs.Sent{}, entropy.Errorf(entropy.CodeInvalid, "job %s is a named actor, which takes no delayed messages; its turns can set timers", to)
	}
	message := &jobs.NamedMessage{Tenant: j.TenantName(), To: *j.Spec.Named, Body: out.Body, Key: out.Key}
	r, created, err := m.send(ctx, message, nil, func() (entropy.JobID, error) {
		j, err := m.peek(ctx, to)
		if err == nil && j.State.Terminal() {
			err = entropy.Errorf(entropy.CodeConflict, "job %s has already finished (%s); the message was not stored", to, j.State)
		}
		return to, err
	})
	if err == nil && (r.Job != to || r.Created != j.CreatedAt.UnixMilli()) {
		return jobs.Sent{}, entropy.Errorf(entropy.CodeConflict, "the key %.80q was already used for another job of actor %q", out.Key, j.Spec.Named)
	}
	return jobs.Sent{Number: r.Number, Created: created}, err
}

// send stores a caller's message in the job that find returns. It reports false for a repeat. The asker may be nil.
func (s *Service) send(ctx context.Context, m *jobs.NamedMessage, asker *turnbox.Asker, find func() (entropy.JobID, error),
) (turnbox.Receipt, bool, error) {
	body, err := jobs.CompactMail(m.Body)
	if err == nil && len(m.Key) > jobs.MaxMailKey {
		err = entropy.Errorf(entropy.CodeInvalid, "the key has %d bytes, at most %d are allowed", len(m.Key), jobs.MaxMailKey)
	}
	if err := cmp.Or(CheckCaller(ctx), err); err != nil {
		return turnbox.Receipt{}, false, err
	}
	who := core.PrincipalFrom(ctx)
	put := &turnbox.Put{Bodies: []json.RawMessage{body}, Principal: who.String(), Asker: asker}
	if who.Role == core.RoleJob {
		put.From = entropy.JobID(who.Name)
	}
	if m.Key != "" {
		put.Key = callerKey(who, m, body)
	}
	if asker != nil {
		asker.Key = put.Key
	}
	return s.put(ctx, put, find)
}

// callerKey returns the record of a message's key. The key comes first, because generated keys ascend, and their rows
// then share a page.
func callerKey(who core.Principal, m *jobs.NamedMessage, body json.RawMessage) core.OperationRecord {
	scope := rights.Scope(who) + "\x00" + m.Tenant + "\x00" + m.To.Kind + "\x00" + m.To.Name
	return core.OperationRecord{Principal: outboxkey.CallerPrincipal, ID: m.Key + hash([]byte(scope)), Digest: hash(body)}
}

func hash(b []byte) string {
	sum := sha256.Sum256(b)
	return base64.RawURLEncoding.EncodeToString(sum[:15])
}

// maxGenerations bounds how often one put finds that its recipient has just ended.
const maxGenerations = 8

// put stores messages in the job that find returns, unless their key is stored already. It then reports false.
func (s *Service) put(ctx context.Context, put *turnbox.Put, find func() (entropy.JobID, error)) (turnbox.Receipt, bool, error) {
	if r, found, err := s.lookup(ctx, &put.Key); found || err != nil {
		return r, false, err
	}
	for range maxGenerations {
		r, err := s.store(ctx, put, find)
		switch {
		case err == nil:
			return r, true, nil
		case errors.Is(err, turnbox.ErrEnded):
			continue
		case entropy.ErrorCode(err) == entropy.CodeUnknown:
			return r, false, err
		}
		r, found, unread := s.lookup(ctx, &put.Key) // a concurrent call may have stored it
		if found || unread != nil {
			err = unread
		}
		return r, false, err
	}
	return turnbox.Receipt{}, false, entropy.Errorf(entropy.CodeUnavailable, "the actor keeps ending; the message was not stored")
}

// store makes one try. Only a message from outside needs quota and room: any other got them with its sender's commit.
func (s *Service) store(ctx context.Context, put *turnbox.Put, find func() (entropy.JobID, error)) (r turnbox.Receipt, err error) {
	outside, size := put.Origin == nil, len(put.Bodies[0])
	if err = s.cfg.Operations.Writable(); err == nil && outside {
		err = s.cfg.Room(ctx, size)
	}
	if err != nil {
		return r, err
	}
	id, err := find()
	if err != nil {
		return r, err
	}
	if outside {
		done, err := s.cfg.Disk.ChargeMessage(ctx, id, size)
		if err != nil {
			return r, err
		}
		defer done()
	}
	return ask[turnbox.Receipt](ctx, s, id, put)
}

// lookup returns the receipt that is stored under a key.
func (s *Service) lookup(ctx context.Context, key *core.OperationRecord) (r turnbox.Receipt, found bool, err error) {
	if key.ID == "" {
		return r, false, nil
	}
	stored, err := s.cfg.Operations.Journal.Operation(ctx, key.Principal, key.ID)
	if err != nil || stored == nil {
		return r, false, err
	}
	digest, r, err := outboxkey.ParseReceipt(stored)
	if err == nil && digest != key.Digest {
		err = entropy.Errorf(entropy.CodeConflict, "the key was already used for message %d of job %s, which has another body", r.Number, r.Job)
	}
	return r, true, err
}
