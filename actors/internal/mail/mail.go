// Package mail serves the mailboxes and saved states of actor jobs. Both are events of the job.
package mail

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/internal/turns"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Config configures a [Service].
type Config struct {
	Jobs       *jobdir.Directory
	Operations *operation.Log
	Bell       *bell.Bell
	Events     func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)
	Ends       *EndIndex
	Turns      turns.Manager                 // serves the calls for named actors
	TakenOver  map[entropy.AssignmentID]bool // attempts shown as running when the journal was restored or promoted from standby
	Disk       disk.Manager
	Room       func(ctx context.Context, n int) error // fails if n bytes would take the space of the jobs' own records
	Unfinished func(id entropy.JobID) (children, descendants int)
}

// Service implements the mailbox methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct{ cfg Config }

// New returns a service.
func New(cfg Config) *Service { return &Service{cfg} }

// defaultMailPage is the default number of messages per page.
const defaultMailPage = 100

// Key returns the bell key that rings when an actor's mailbox changes, its last child ends, or it ends.
func Key(id entropy.JobID) string { return "mail:" + string(id) }

// askMailbox passes a message to a job's actor. An array's ID gets a better error than "not found".
func (s *Service) askMailbox(ctx context.Context, id entropy.JobID, message any) (any, error) {
	if err := core.ValidateID("job id", string(id)); err != nil {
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

// stored is a message, a reply or a saved state.
type stored struct {
	jobs.Mail
	rejected string
}

// mailAt returns the events of a mailbox that have the given versions.
func (s *Service) mailAt(ctx context.Context, id entropy.JobID, versions []uint64) ([]stored, error) {
	if len(versions) == 0 {
		return nil, nil
	}
	raw, err := s.cfg.Events(ctx, id, versions[0], versions[len(versions)-1])
	if err != nil {
		return nil, err
	}
	events := make([]stored, 0, len(versions))
	for i := range raw {
		if _, wanted := slices.BinarySearch(versions, raw[i].Version); wanted {
			e, err := s.decode(ctx, id, &raw[i])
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

func (s *Service) decode(ctx context.Context, id entropy.JobID, raw *entropy.Event) (stored, error) {
	e, err := jobs.DecodeJobEvent(*raw)
	m := e.Attrs.Mail
	if err != nil || m == nil {
		return stored{}, cmp.Or[error](err, entropy.Errorf(entropy.CodeInternal, "event %d of job %s has no message", raw.Version, id))
	}
	found := []stored{{jobs.Mail{Body: m.Body, From: m.From, Sender: e.Attrs.Principal, SentAt: e.TS}, m.Rejected}}
	if m.Delayed != 0 {
		if found, err = s.mailAt(ctx, id, []uint64{m.Delayed}); err != nil {
			return stored{}, err
		}
	}
	found[0].Number, found[0].Seq = m.Number, raw.Seq
	return found[0], nil
}

// keySkew is the clock skew allowed between a message's timestamp and the time embedded in its generated key.
const keySkew = 10 * time.Minute

// setKey sets the deduplication key of a message. If an actor job sends a delayed message (a timer), setKey first
// matches it with the timers of earlier attempts, so that a retry of the job does not set it twice. It returns the
// result of that match; see package claims.
func (s *Service) setKey(ctx context.Context, put *jobs.PutMail, to entropy.JobID, key string, skipped int) (timer claims.Named, _ error) {
	who, made := core.PrincipalFrom(ctx), childkey.Generated(key)
	if put.Delay > 0 && who.Role == core.RoleJob && key != "" {
		r := claims.Request{Name: claims.Timer + key + strings.Repeat("+", skipped), Exact: made.IsZero()}
		if r.Work, _ = claims.Hash(to, put.Body); r.Exact { // the body was validated, so Hash cannot fail
			r.Name = claims.Timer + string(operation.DerivedID("timer", string(to), key))
		}
		names, err := (&claims.Claim{Requests: []claims.Request{r}}).Send(ctx, s.cfg.Jobs.Shards)
		if err != nil {
			return timer, err
		}
		if timer = names[0]; !r.Exact {
			key = strings.TrimPrefix(timer.Name, claims.Timer)
		}
	}
	if made = childkey.Generated(key); time.Since(made).Abs() < keySkew/2 {
		put.KeySince = made.Add(-keySkew)
	}
	if key != "" {
		put.Key = string(operation.DerivedID("mail", rights.Scope(who), key))
	}
	return timer, nil
}

// Send implements jobs.ActorService.
func (s *Service) Send(ctx context.Context, to entropy.JobID, m jobs.Outgoing) (jobs.Sent, error) {
	if actorid.Reserved(to) {
		return s.cfg.Turns.Send(ctx, to, m)
	} else if runnerid.Is(to) {
		return jobs.Sent{}, entropy.Errorf(entropy.CodeInvalid, "job %s is a runner, which receives no messages", to).
			WithHint("address one of its actors as KIND/NAME")
	}
	body, err := jobs.CompactMail(m.Body)
	if err == nil && len(m.Key) > jobs.MaxMailKey {
		err = entropy.Errorf(entropy.CodeInvalid, "the key has %d bytes, at most %d are allowed", len(m.Key), jobs.MaxMailKey)
	}
	if err := cmp.Or(turns.CheckCaller(ctx), err, ctx.Err(), s.cfg.Operations.Writable()); err != nil {
		return jobs.Sent{}, err
	}
	who := core.PrincipalFrom(ctx)
	put := jobs.PutMail{Body: body, Principal: who.String(), Delay: m.Delay.D(), KeySum: crc32.ChecksumIEEE([]byte(m.Key))}
	if who.Role == core.RoleJob {
		put.From = entropy.JobID(who.Name)
	}
	return s.send(ctx, to, m.Key, put, 0)
}

// hasReceived reports whether an actor job is known to have received the message with the given number.
func (s *Service) hasReceived(ctx context.Context, id entropy.JobID, number uint64) (bool, error) {
	j, err := s.cfg.Jobs.FindJob(ctx, id)
	return err == nil && number <= max(j.ActorRecord().Read, j.ActorRecord().Through), err
}

// send stores a message. A delayed message that an actor job sends to itself normally counts as a duplicate of an
// identical one from an earlier attempt. But if the job has already received that one, it must be setting a new timer.
// In that case send calls itself to try the next match; the skipped argument counts those calls.
func (s *Service) send(ctx context.Context, to entropy.JobID, key string, m jobs.PutMail, skipped int) (jobs.Sent, error) {
	put := m
	timer, err := s.setKey(ctx, &put, to, key, skipped)
	if err != nil {
		return jobs.Sent{}, err
	}
	v, err := s.put(ctx, to, put)
	if err != nil {
		return jobs.Sent{}, err
	}
	repeated, ok := v.(job.Repeated)
	if !ok {
		return jobs.Sent{Number: v.(*job.Outcome).Decision.Events[0].Attrs.Mail.Number, Created: true}, nil
	}
	if timer.Inherited && put.From == to && repeated.Number > 0 && !childkey.Generated(key).IsZero() {
		if spent, err := s.hasReceived(ctx, to, repeated.Number); err != nil {
			return jobs.Sent{}, err
		} else if spent {
			return s.send(ctx, to, key, m, skipped+1)
		}
	}
	if timer.Inherited { // do not compare the bodies, which may differ between attempts
		return jobs.Sent{Number: repeated.Number}, nil
	}
	if err = s.checkRepeat(ctx, to, repeated, key, put.Body); err != nil && timer.Name != "" {
		// Drop the claim, or a later attempt would accept the conflicting key.
		_, failed := (&claims.Claim{Refused: []string{timer.Name}}).Send(ctx, s.cfg.Jobs.Shards)
		err = cmp.Or(failed, err)
	}
	return jobs.Sent{Number: repeated.Number}, err
}

// checkRepeat returns an error if a key was first used for another body.
func (s *Service) checkRepeat(ctx context.Context, to entropy.JobID, r job.Repeated, key string, body json.RawMessage) error {
	first, err := s.mailAt(ctx, to, []uint64{r.Version})
	if err != nil || sameJSON(first[0].Body, body) {
		return err
	}
	which := "a delayed message"
	if r.Number > 0 {
		which = fmt.Sprint("message ", r.Number)
	}
	return entropy.Errorf(entropy.CodeConflict, "the key %.80q was already used for %s of job %s, which has another body", key, which, to)
}

// admit charges n bytes if the disk has room for them.
func (s *Service) admit(ctx context.Context, id entropy.JobID, n int) (done func(), err error) {
	if err := s.cfg.Room(ctx, n); err != nil {
		return nil, err
	}
	return s.cfg.Disk.ChargeMessage(ctx, id, n)
}

// admitOwn is like admit, for an actor's reply or state.
func (s *Service) admitOwn(ctx context.Context, id entropy.JobID, n int) error {
	if err := s.cfg.Room(ctx, n); err != nil {
		return err
	}
	return s.cfg.Disk.ChargeHistory(ctx, id, n)
}

// put charges a message to the tenant's quota and stores it. A duplicate succeeds even if the quota is used up.
func (s *Service) put(ctx context.Context, to entropy.JobID, m jobs.PutMail) (any, error) {
	done, refused := s.admit(ctx, to, len(m.Body))
	if refused != nil {
		v, err := s.askMailbox(ctx, to, jobs.PutMail{Key: m.Key})
		if _, repeated := v.(job.Repeated); repeated {
			return v, nil
		}
		return nil, cmp.Or(err, refused)
	}
	defer done()
	return s.askMailbox(ctx, to, m)
}

// sameJSON compares two compact JSON values, ignoring the HTML escaping that the journal adds.
func sameJSON(a, b []byte) bool {
	var x, y bytes.Buffer
	json.HTMLEscape(&x, a)
	json.HTMLEscape(&y, b)
	return bytes.Equal(x.Bytes(), y.Bytes())
}

// await calls check immediately and whenever one of the keys rings, until it reports true. It returns nil if
// wait elapses first.
func (s *Service) await(ctx context.Context, wait time.Duration, check func() (bool, error), keys ...string) error {
	limited, cancel := context.WithTimeout(ctx, min(wait, service.MaxWait))
	defer cancel()
	done, err := s.cfg.Bell.Wait(limited, func() (bool, error) {
		done, err := check()
		return done || wait <= 0, err
	}, keys...)
	if !done && err == nil && ctx.Err() != nil {
		return bell.Canceled(ctx)
	}
	return err
}

// readerOf returns the calling attempt, or an error unless the caller is the job that owns the mailbox.
func (s *Service) readerOf(ctx context.Context, id entropy.JobID) (entropy.AssignmentID, error) {
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob && who.Name == string(id) {
		return entropy.AssignmentID(who.Token), cmp.Or(turns.CheckCaller(ctx), s.cfg.Operations.Writable())
	}
	return "", entropy.Errorf(entropy.CodeForbidden, "permission denied: only job %s itself can reply to its messages, mark them as done or save its state", id)
}

// Reply implements jobs.ActorService.
func (s *Service) Reply(ctx context.Context, id entropy.JobID, number uint64, r jobs.MailReply) error {
	attempt, denied := s.readerOf(ctx, id)
	body, invalid := jobs.CompactMail(r.Body)
	if r.Reject != "" {
		body, invalid = nil, nil
	}
	if err := cmp.Or(denied, invalid); err != nil {
		return err
	}
	if refused := s.admitOwn(ctx, id, len(body)); refused != nil {
		v, err := s.askMailbox(ctx, id, job.FindReply{Number: number})
		if err != nil || len(v.(*job.FoundMail).Versions) == 0 {
			return cmp.Or(err, refused)
		}
		return v.(*job.FoundMail).Job.CheckAttempt(attempt) // the reply is already stored, so it needs no room
	}
	_, err := s.askMailbox(ctx, id, jobs.ReplyToMail{AssignmentID: attempt, Number: number, Body: body, Reject: r.Reject})
	return err
}

// DoneWithMail implements jobs.ActorService.
func (s *Service) DoneWithMail(ctx context.Context, id entropy.JobID, d jobs.MailDone) error {
	attempt, err := s.readerOf(ctx, id)
	if err == nil {
		_, err = s.askMailbox(ctx, id, jobs.FinishMail{AssignmentID: attempt, Through: d.Through})
	}
	return err
}

// AwaitReply implements jobs.ActorService.
func (s *Service) AwaitReply(ctx context.Context, id entropy.JobID, number uint64, wait time.Duration) (reply jobs.MailReply, err error) {
	if actorid.Reserved(id) {
		return s.cfg.Turns.AwaitReply(ctx, id, number, wait)
	}
	err = s.await(ctx, wait, func() (bool, error) {
		v, err := s.askMailbox(ctx, id, job.FindReply{Number: number})
		if err != nil {
			return false, err
		}
		found := v.(*job.FoundMail)
		reply.KeySum = found.KeySum
		switch j := found.Job; {
		case len(found.Versions) > 0:
			events, err := s.mailAt(ctx, id, found.Versions)
			if err == nil && events[0].rejected != "" {
				err = entropy.Errorf(entropy.CodeConflict, "job %s rejected message %d: %s", id, number, events[0].rejected)
			} else if err == nil {
				reply.Body = events[0].Body
			}
			return true, err
		case number == 0 || number > j.Mail().Last:
			return false, entropy.Errorf(entropy.CodeNotFound, "job %s has no message %d", id, number)
		case j.ActorRecord().Unread > 0 && number > j.Received():
			return false, entropy.Errorf(entropy.CodeConflict, "job %s has finished (%s) without a reply to message %d, which it left unread", id, j.State, number)
		case j.State.Terminal():
			return false, entropy.Errorf(entropy.CodeConflict, "job %s has finished (%s) without a reply to message %d", id, j.State, number)
		case number <= j.Mail().Done:
			return false, entropy.Errorf(entropy.CodeConflict, "job %s is done with message %d, and no reply is stored", id, number)
		}
		return false, nil
	}, Key(id))
	return reply, err
}
