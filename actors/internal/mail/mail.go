// Package mail serves the mailboxes of actor jobs. The messages are events of the receiving job.
package mail

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Config configures a [Service].
type Config struct {
	Jobs       *jobdir.Directory
	Operations *operation.Log
	Bell       *bell.Bell
	Events     func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)
	Disk       disk.Manager
	Unfinished func(id entropy.JobID) (children, descendants int)
}

// Service has the methods that actors.System exports. It is safe for concurrent use.
type Service struct{ cfg Config }

// New returns a service.
func New(cfg Config) *Service { return &Service{cfg} }

// defaultMailPage is the length of a page of messages when none is asked for.
const defaultMailPage = 100

// Key is the key that rings when an actor's mailbox changes, its last child ends, or it ends.
func Key(id entropy.JobID) string { return "mail:" + string(id) }

// askMailbox passes a message to a job's actor. An array's ID gets a better error than "not found".
func (s *Service) askMailbox(ctx context.Context, id entropy.JobID, message any) (any, error) {
	if err := entropy.ValidateID("job id", string(id)); err != nil {
		return nil, err
	}
	v, err := s.cfg.Jobs.Ask(ctx, string(id), message).Await(ctx)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		j, missing := s.cfg.Jobs.FindJob(ctx, id)
		if missing == nil && j.Version == 0 {
			missing = jobdir.NotMade(j)
		}
		err = cmp.Or(missing, err)
	}
	return v, err
}

// mailAt returns the events of a mailbox that have the given versions.
func (s *Service) mailAt(ctx context.Context, id entropy.JobID, versions []uint64) ([]entropy.JobEvent, error) {
	if len(versions) == 0 {
		return nil, nil
	}
	raw, err := s.cfg.Events(ctx, id, versions[0], versions[len(versions)-1])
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
func (s *Service) Send(ctx context.Context, to entropy.JobID, m entropy.Outgoing) (entropy.Sent, error) {
	body, err := entropy.CompactMail(m.Body)
	if err == nil && len(m.Key) > entropy.MaxMailKey {
		err = entropy.Errorf(entropy.CodeInvalid, "the key has %d bytes, at most %d are allowed", len(m.Key), entropy.MaxMailKey)
	}
	if err := cmp.Or(err, s.cfg.Operations.Writable()); err != nil {
		return entropy.Sent{}, err
	}
	who := entropy.PrincipalFrom(ctx)
	put := entropy.PutMail{Body: body, Principal: who.String()}
	if who.Role == entropy.RoleJob {
		put.From = entropy.JobID(who.Name)
	}
	if m.Key != "" {
		put.Key = string(operation.DerivedID("mail", rights.Scope(who), m.Key))
	}
	v, err := s.put(ctx, to, put)
	if err != nil {
		return entropy.Sent{}, err
	}
	repeated, ok := v.(job.Repeated)
	if !ok {
		return entropy.Sent{Number: v.(*job.Outcome).Job.Mail().Last, Created: true}, nil
	}
	first, err := s.mailAt(ctx, to, []uint64{repeated.Version})
	if err == nil && !sameJSON(first[0].Attrs.Mail.Body, body) {
		err = entropy.Errorf(entropy.CodeConflict, "the key %.80q was already used for message %d of job %s, which has another body",
			m.Key, repeated.Number, to)
	}
	return entropy.Sent{Number: repeated.Number}, err
}

// put charges a message and stores it. A repeat needs no space.
func (s *Service) put(ctx context.Context, to entropy.JobID, m entropy.PutMail) (any, error) {
	done, refused := s.cfg.Disk.ChargeMessage(ctx, to, len(m.Body))
	if refused != nil {
		v, err := s.askMailbox(ctx, to, entropy.PutMail{Key: m.Key})
		if _, repeated := v.(job.Repeated); repeated {
			return v, nil
		}
		return nil, cmp.Or(err, refused)
	}
	v, err := s.askMailbox(ctx, to, m)
	done(mayBeStored(ctx, v, err))
	return v, err
}

// mayBeStored reports whether a mailbox's answer means a new event. If the caller gave up waiting,
// the event may still be written.
func mayBeStored(ctx context.Context, answer any, err error) bool {
	if err != nil {
		return ctx.Err() != nil
	}
	out, ok := answer.(*job.Outcome)
	return ok && !out.Decision.Repeat
}

// sameJSON compares compact JSON, of which the journal escapes some characters.
func sameJSON(a, b []byte) bool {
	var x, y bytes.Buffer
	json.HTMLEscape(&x, a)
	json.HTMLEscape(&y, b)
	return bytes.Equal(x.Bytes(), y.Bytes())
}

// awaitMail calls check until it reports true, at first and whenever the mailbox of a job may
// have changed. It returns nil when wait has passed.
func (s *Service) awaitMail(ctx context.Context, id entropy.JobID, wait time.Duration, check func() (bool, error)) error {
	limited, cancel := context.WithTimeout(ctx, min(wait, entropy.MaxWait))
	defer cancel()
	done, err := s.cfg.Bell.Wait(limited, func() (bool, error) {
		done, err := check()
		return done || wait <= 0, err
	}, Key(id))
	if !done && err == nil && ctx.Err() != nil {
		return bell.Canceled(ctx)
	}
	return err
}

// Receive implements entropy.ActorService.
func (s *Service) Receive(ctx context.Context, q entropy.MailQuery) (entropy.MailPage, error) {
	page := entropy.MailPage{Messages: []entropy.Mail{}}
	find := &job.FindMail{After: q.After, Limit: max(1, min(cmp.Or(q.Limit, defaultMailPage), entropy.MaxBatch))}
	err := s.awaitMail(ctx, q.JobID, q.Wait, func() (bool, error) {
		page.Children, _ = s.cfg.Unfinished(q.JobID) // first: a child sends before it ends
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
func (s *Service) readerOf(ctx context.Context, id entropy.JobID) (entropy.AssignmentID, error) {
	if who := entropy.PrincipalFrom(ctx); who.Role == entropy.RoleJob && who.Name == string(id) {
		return entropy.AssignmentID(who.Token), s.cfg.Operations.Writable()
	}
	return "", entropy.Errorf(entropy.CodeForbidden, "permission denied: only job %s itself can reply to its messages or mark them as done", id)
}

// Reply implements entropy.ActorService.
func (s *Service) Reply(ctx context.Context, id entropy.JobID, number uint64, r entropy.MailReply) error {
	attempt, denied := s.readerOf(ctx, id)
	body, invalid := entropy.CompactMail(r.Body)
	if err := cmp.Or(denied, invalid); err != nil {
		return err
	}
	done, refused := s.cfg.Disk.ChargeReply(ctx, id, len(body))
	if refused != nil {
		v, err := s.askMailbox(ctx, id, job.FindReply{Number: number})
		if err != nil || len(v.(*job.FoundMail).Versions) == 0 {
			return cmp.Or(err, refused)
		}
		return v.(*job.FoundMail).Job.CheckAttempt(attempt) // a repeat needs no space
	}
	v, err := s.askMailbox(ctx, id, entropy.ReplyToMail{AssignmentID: attempt, Number: number, Body: body})
	done(mayBeStored(ctx, v, err))
	return err
}

// DoneWithMail implements entropy.ActorService.
func (s *Service) DoneWithMail(ctx context.Context, id entropy.JobID, d entropy.MailDone) error {
	attempt, err := s.readerOf(ctx, id)
	if err == nil {
		_, err = s.askMailbox(ctx, id, entropy.FinishMail{AssignmentID: attempt, Through: d.Through})
	}
	return err
}

// AwaitReply implements entropy.ActorService.
func (s *Service) AwaitReply(ctx context.Context, id entropy.JobID, number uint64, wait time.Duration) (reply entropy.MailReply, err error) {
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
