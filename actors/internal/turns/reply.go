package turns

import (
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// maxSearch bounds the events that are read to find one reply.
const maxSearch = 10 * jobs.MaxMailbox

// AwaitReply is jobs.ActorService's AwaitReply for the job of a named actor.
func (m Manager) AwaitReply(ctx context.Context, id entropy.JobID, number uint64, wait time.Duration) (jobs.MailReply, error) {
	waiting, done := context.WithTimeout(ctx, min(wait, service.MaxWait))
	defer done()
	reply, err := m.awaitReply(ctx, waiting, turnbox.Receipt{Job: id, Number: number}, nil)
	if reply.Failed {
		err = entropy.Errorf(entropy.CodeTurnFailed, "the turn of job %s for message %d failed: %s", id, number, reply.Rejected)
	} else if reply.Rejected != "" {
		return jobs.MailReply{}, entropy.Errorf(entropy.CodeConflict, "job %s rejected message %d: %s", id, number, reply.Rejected)
	}
	return jobs.MailReply{Body: reply.Body}, err
}

// awaitReply returns the reply to a message, or the zero reply once waiting has ended. The asker may be nil.
func (s *Service) awaitReply(ctx, waiting context.Context, r turnbox.Receipt, asker *turnbox.Asker) (turnlog.Reply, error) {
	var v any
	q, err := turnbox.Await{Number: r.Number, Created: r.Created, Wait: true, Asker: asker}, waiting.Err()
	if err == nil {
		v, err = ask[any](waiting, s, r.Job, q)
	}
	if q.Wait = false; err != nil && waiting.Err() != nil { // a commit that saw the caller waiting is ahead of this question
		v, err = ask[any](ctx, s, r.Job, q)
	}
	reply, _ := v.(turnlog.Reply)
	switch j, ok := v.(*entropy.Job); {
	case r.Version != 0 && (entropy.ErrorCode(err) == entropy.CodeNotFound || ok && !q.Exists(j)): // the key has outlived its job
		err = replyGone(r)
	case !ok || q.Pending(j):
	case q.Exists(j):
		reply, err = s.storedReply(ctx, j, r)
	default:
		err = entropy.Errorf(entropy.CodeNotFound, "job %s has no message %d; a restore of the control plane may have lost it", r.Job, r.Number)
	}
	if reply.Number != 0 && reply.Rejected == "" && reply.Body == nil {
		reply.Body = json.RawMessage("null")
	}
	return reply, err
}

// storedReply searches the commits for a reply: forward from the message's event if that is known, and otherwise backward.
func (s *Service) storedReply(ctx context.Context, j *entropy.Job, r turnbox.Receipt) (reply turnlog.Reply, _ error) {
	over, forward := j.FilesDeletedAt != nil, r.Version != 0
	for read := uint64(0); !over && read < maxSearch && r.Version+read < j.Version; read += turnbox.Piece {
		first, last := r.Version+read+1, r.Version+read+turnbox.Piece
		if !forward {
			last = j.Version - read
			first = max(last, turnbox.Piece) - turnbox.Piece + 1
		}
		err := s.cfg.Events.Each(ctx, j.ID, jobs.JobTurnsCommitted, first, last, func(_ uint64, m *jobs.MailAttrs) {
			if found, ok := turnbox.ReplyIn(m, r.Number); ok {
				reply = found
			}
			over = over || forward == (m.Number >= r.Number)
		})
		if err != nil || reply.Number != 0 {
			return reply, err
		}
	}
	return reply, replyGone(r)
}

func replyGone(r turnbox.Receipt) error {
	return entropy.Errorf(entropy.CodeConflict, "job %s is done with message %d, and its reply is no longer stored", r.Job, r.Number)
}
