package actors

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/job"
)

var _ entropy.ActorService = (*System)(nil)

// defaultMailPage is the length of a page of messages when none is asked for.
const defaultMailPage = 100

// mailKey is the key that rings when an actor's mailbox changes, its last child ends, or it ends.
func mailKey(id entropy.JobID) string { return "mail:" + string(id) }

// jobEvents reads a range of a job's events.
func (s *System) jobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	journal, ok := s.cfg.Journal.(TreeJournal)
	if !ok {
		return nil, entropy.Errorf(entropy.CodeInvalid, "this control plane's journal does not support mailboxes")
	}
	return journal.JobEvents(ctx, id, first, last)
}

// askMailbox passes a message to a job's actor. An array's ID gets a better error than "not found".
func (s *System) askMailbox(ctx context.Context, id entropy.JobID, message any) (any, error) {
	if err := entropy.ValidateID("job id", string(id)); err != nil {
		return nil, err
	}
	v, err := s.jobs.Ask(ctx, string(id), message).Await(ctx)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		j, missing := s.existing(ctx, id)
		if missing == nil && j.Version == 0 {
			missing = notMade(j)
		}
		err = cmp.Or(missing, err)
	}
	return v, err
}

// mailAt returns the events of a mailbox that have the given versions.
func (s *System) mailAt(ctx context.Context, id entropy.JobID, versions []uint64) ([]entropy.JobEvent, error) {
	if len(versions) == 0 {
		return nil, nil
	}
	raw, err := s.jobEvents(ctx, id, versions[0], versions[len(versions)-1])
	if err != nil {
		return nil, err
	}
	events := make([]entropy.JobEvent, 0, len(versions))
	for i := range raw {
		if _, wanted := slices.BinarySearch(versions, raw[i].Version); wanted {
			e, err := entropy.DecodeJobEvent(raw[i])
			if err != nil {
				return nil, err
			}
			events = append(events, e)
		}
	}
	if len(events) != len(versions) {
		return nil, entropy.Errorf(entropy.CodeNotFound, "the messages of job %s are no longer stored", id)
	}
	return events, nil
}

// Send implements entropy.ActorService.
func (s *System) Send(ctx context.Context, to entropy.JobID, m entropy.Outgoing) (entropy.Sent, error) {
	body, err := entropy.CompactMail(m.Body)
	if err == nil && len(m.Key) > entropy.MaxMailKey {
		err = entropy.Errorf(entropy.CodeInvalid, "the key has %d bytes, at most %d are allowed", len(m.Key), entropy.MaxMailKey)
	}
	if err := cmp.Or(err, s.writable(), s.mailFits(ctx, to)); err != nil {
		return entropy.Sent{}, err
	}
	who := entropy.PrincipalFrom(ctx)
	put := entropy.PutMail{Body: body, Principal: who.String()}
	if who.Role == entropy.RoleJob {
		put.From = entropy.JobID(who.Name)
	}
	if m.Key != "" {
		put.Key = string(derivedID("mail", put.Principal, m.Key))
	}
	v, err := s.askMailbox(ctx, to, put)
	if err != nil {
		return entropy.Sent{}, err
	}
	repeated, ok := v.(job.Repeated)
	if !ok {
		return entropy.Sent{Number: v.(*job.Outcome).Job.Mail().Last, Created: true}, nil
	}
	first, err := s.mailAt(ctx, to, []uint64{repeated.Version})
	if err == nil && !sameJSON(first[0].Attrs.Mail.Body, body) {
		err = entropy.Errorf(entropy.CodeConflict, "the key %.80q was already used for message %d of job %s, which has another body", m.Key, repeated.Number, to)
	}
	return entropy.Sent{Number: repeated.Number}, err
}

// sameJSON compares compact JSON, of which the journal escapes some characters.
func sameJSON(a, b []byte) bool {
	var x, y bytes.Buffer
	json.HTMLEscape(&x, a)
	json.HTMLEscape(&y, b)
	return bytes.Equal(x.Bytes(), y.Bytes())
}

// mailFits refuses a message to a job whose tenant has used up its storage.
func (s *System) mailFits(ctx context.Context, to entropy.JobID) error {
	policy := s.policy.Load()
	s.quotas.mu.Lock()
	limited := len(s.quotas.stored) > 0
	s.quotas.mu.Unlock()
	if !limited {
		return nil
	}
	j, err := s.existing(ctx, to)
	if err != nil {
		return err
	}
	s.quotas.mu.Lock()
	defer s.quotas.mu.Unlock()
	return s.quotas.storageLeft(j.TenantName(), policy)
}

// awaitMail calls look until it reports true, at first and whenever the mailbox of a job may
// have changed. It returns nil when wait has passed.
func (s *System) awaitMail(ctx context.Context, id entropy.JobID, wait time.Duration, look func() (bool, error)) error {
	over := time.NewTimer(min(wait, entropy.MaxWait))
	defer over.Stop()
	for {
		rung, quit := s.bell.listen(mailKey(id))
		done, err := look()
		if done || err != nil || wait <= 0 {
			quit()
			return err
		}
		select {
		case <-rung:
			continue
		case <-over.C:
		case <-s.done:
			err = errStopping()
		case <-ctx.Done():
			err = entropy.Errorf(entropy.CodeUnavailable, "the wait was canceled: %v", context.Cause(ctx))
		}
		quit()
		return err
	}
}

// Receive implements entropy.ActorService.
func (s *System) Receive(ctx context.Context, q entropy.MailQuery) (entropy.MailPage, error) {
	page := entropy.MailPage{Messages: []entropy.Mail{}}
	find := &job.FindMail{After: q.After, Limit: max(1, min(cmp.Or(q.Limit, defaultMailPage), entropy.MaxBatch))}
	err := s.awaitMail(ctx, q.JobID, q.Wait, func() (bool, error) {
		page.Children, _ = s.trees.unfinished(q.JobID) // first: a child sends before it ends
		v, err := s.askMailbox(ctx, q.JobID, find)
		if err != nil {
			return false, err
		}
		found := v.(*job.FoundMail)
		if who := entropy.PrincipalFrom(ctx); who.Role == entropy.RoleJob {
			if err := found.Job.CheckAttempt(entropy.AssignmentID(who.Token)); err != nil {
				return false, err
			}
		}
		events, err := s.mailAt(ctx, q.JobID, found.Versions)
		for _, e := range events {
			m := e.Attrs.Mail
			page.Messages = append(page.Messages, entropy.Mail{Number: m.Number, Body: m.Body, From: m.From, Sender: e.Attrs.Principal, SentAt: e.TS})
		}
		return len(events) > 0 || found.Job.State.Terminal() || q.WhileChildren && page.Children == 0, err
	})
	return page, err
}

// readerOf returns the attempt that makes a call about its own mailbox.
func (s *System) readerOf(ctx context.Context, id entropy.JobID) (entropy.AssignmentID, error) {
	if who := entropy.PrincipalFrom(ctx); who.Role == entropy.RoleJob && who.Name == string(id) {
		return entropy.AssignmentID(who.Token), s.writable()
	}
	return "", entropy.Errorf(entropy.CodeForbidden, "permission denied: only job %s itself can reply to its messages or mark them as done", id)
}

// Reply implements entropy.ActorService.
func (s *System) Reply(ctx context.Context, id entropy.JobID, number uint64, r entropy.MailReply) error {
	attempt, denied := s.readerOf(ctx, id)
	body, invalid := entropy.CompactMail(r.Body)
	if err := cmp.Or(denied, invalid); err != nil {
		return err
	}
	_, err := s.askMailbox(ctx, id, entropy.ReplyToMail{AssignmentID: attempt, Number: number, Body: body})
	return err
}

// DoneWithMail implements entropy.ActorService.
func (s *System) DoneWithMail(ctx context.Context, id entropy.JobID, d entropy.MailDone) error {
	attempt, err := s.readerOf(ctx, id)
	if err == nil {
		_, err = s.askMailbox(ctx, id, entropy.FinishMail{AssignmentID: attempt, Through: d.Through})
	}
	return err
}

// AwaitReply implements entropy.ActorService.
func (s *System) AwaitReply(ctx context.Context, id entropy.JobID, number uint64, wait time.Duration) (reply entropy.MailReply, err error) {
	err = s.awaitMail(ctx, id, wait, func() (bool, error) {
		v, err := s.askMailbox(ctx, id, job.FindReply{Number: number})
		if err != nil {
			return false, err
		}
		found := v.(*job.FoundMail)
		switch j := found.Job; {
		case len(found.Versions) > 0:
			events, err := s.mailAt(ctx, id, found.Versions)
			if err == nil {
				reply.Body = events[0].Attrs.Mail.Body
			}
			return true, err
		case number == 0 || number > j.Mail().Last:
			return false, entropy.Errorf(entropy.CodeNotFound, "job %s has no message %d", id, number)
		case j.State.Terminal():
			return false, entropy.Errorf(entropy.CodeConflict, "job %s has finished (%s) without a reply to message %d", id, j.State, number)
		case number <= j.Mail().Done:
			return false, entropy.Errorf(entropy.CodeConflict, "job %s is done with message %d, and no reply is stored", id, number)
		}
		return false, nil
	})
	return reply, err
}

// Signal implements entropy.ActorService.
func (s *System) Signal(ctx context.Context, id entropy.JobID, r entropy.SignalRequest) error {
	name, invalid := entropy.ParseSignal(r.Signal)
	j, missing := s.existing(ctx, id)
	if err := cmp.Or(invalid, missing, s.writable()); err != nil {
		return err
	}
	if err := s.deliversSignals(j); err != nil {
		return err
	}
	out, err := s.command(ctx, id, &job.Command{Cmd: entropy.RequestSignal{Signal: name, Principal: entropy.PrincipalFrom(ctx).String()}})
	if err != nil {
		return err
	}
	if err := s.deliversSignals(out.Job); err != nil { // another attempt may run by now
		return err
	}
	lease := out.Job.Lease
	conn, err := s.tunnels.Open(ctx, lease.WorkerID, entropy.TunnelOrder{JobID: id, AssignmentID: lease.AssignmentID, Signal: name, Steps: r.Steps && j.Spec.Batch != nil})
	if err != nil {
		return entropy.Errorf(entropy.CodeConflict, "the signal was not sent: %s", entropy.AsError(err).Message)
	}
	defer conn.Close()
	limited, cancel := context.WithTimeout(ctx, signalWithin)
	defer cancel()
	defer context.AfterFunc(limited, func() { _ = conn.Close() })()
	var refusal *entropy.Error
	if err := json.NewDecoder(io.LimitReader(conn, 1<<16)).Decode(&refusal); err != nil {
		return entropy.Errorf(entropy.CodeUnknown, "worker %s did not confirm the signal; it may or may not have been sent", lease.WorkerID)
	}
	if refusal != nil {
		return entropy.Errorf(entropy.CodeConflict, "the signal was not sent: %.500s", refusal.Message)
	}
	return nil
}

// signalWithin is how long a worker that has taken a signal order has to confirm it.
const signalWithin = 10 * time.Second

// deliversSignals refuses a job whose worker would take a signal order for another kind.
func (s *System) deliversSignals(j *entropy.Job) error {
	if j.Lease == nil {
		return nil
	}
	if w, ok := s.registry.Info(j.Lease.WorkerID); ok && w.Labels[entropy.LabelActors] == "" {
		return entropy.Errorf(entropy.CodeInvalid, "worker %s cannot deliver signals until it is upgraded and its running jobs have finished", w.ID)
	}
	return nil
}
