package mail

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxResumed limits the states and messages that one transaction copies. It leaves room for one full mailbox.
const maxResumed = 2 * jobs.MaxMailboxBytes

// Resumption copies ended actors into the retries of one request.
type Resumption struct {
	Service *Service
	Now     func() time.Time

	bytes int // copied so far
}

// Commands returns the commands that give the job next the state, waiting messages and timers of old. The messages
// keep their numbers and keys.
func (r *Resumption) Commands(ctx context.Context, old *entropy.Job, next entropy.JobID) ([]jobs.JobCommand, error) {
	s, a, start := r.Service, old.ActorRecord(), jobs.ResumeActor{Through: position(old)}
	if a.Saved > 0 {
		saved, err := s.eventAt(ctx, old.ID, a.Saved)
		if err != nil {
			return nil, err
		}
		start.State = saved.Body
	}
	if err := r.checkRoom(ctx, old.ID, len(start.State)+int(old.Mail().Bytes)); err != nil {
		return nil, err
	}
	open, err := s.openMail(ctx, old)
	if err != nil {
		return nil, err
	}
	cmds := []jobs.JobCommand{jobs.ResumeActor{Through: start.Through}}
	for i := range slices.Backward(open) {
		e, source := &open[i], &open[i]
		if e.Delayed != 0 {
			if source, err = s.eventAt(ctx, old.ID, e.Delayed); err != nil {
				return nil, err
			}
		}
		put := jobs.PutMail{Body: source.Body, From: source.From, Principal: source.Attrs.Principal, Key: e.Key, KeySum: e.KeySum}
		if put.From == old.ID {
			if source.Type == jobs.JobMessageDelayed && a.Stateful && source.version > max(a.Saved, a.Began) {
				continue // the new actor repeats the work since the last save, and so sets this timer again
			}
			put.From = next
		}
		if e.Type == jobs.JobMessageDelayed {
			put.Delay = max(e.Attrs.RetryAt.Sub(r.Now()), 1)
		} else {
			put.Floor = e.Number - 1
		}
		cmds = append(cmds, put)
	}
	return append(cmds, start), nil // the state comes last, so that it covers the copied timers
}

// checkRoom returns an error unless the transaction, the disk and the tenant's quota have room for n more bytes.
func (r *Resumption) checkRoom(ctx context.Context, id entropy.JobID, n int) error {
	if r.bytes += n; r.bytes > maxResumed {
		return entropy.Errorf(entropy.CodeTooLarge, "the actors have more than %d MiB of state and messages; resume them one by one", maxResumed>>20)
	}
	done, err := r.Service.admit(ctx, id, r.bytes)
	if err == nil {
		done() // the new job's commit counts them
	}
	return err
}

// openMail returns the events of an actor's waiting messages and of its timers that have not fired, the newest first. It
// does not use the timers in the job's record, which release 0.4.0 cleared when the job ended.
func (s *Service) openMail(ctx context.Context, j *entropy.Job) (open []mailEvent, err error) {
	missing, rejected, fired := j.Mail().Bytes, map[uint64]bool{}, map[uint64]bool{}
	err = s.scanBackward(ctx, j, func(e mailEvent) bool {
		switch fired[e.Delayed] = true; {
		case e.Rejected != "":
			rejected[e.Number] = true
		case e.Type == jobs.JobMessageDelayed && !fired[e.version]:
			missing, open = missing-e.Bytes, append(open, e)
		case e.Type == jobs.JobMessageReceived && e.Number > j.Mail().Done:
			if missing -= e.Bytes; e.Number > position(j) && !rejected[e.Number] {
				open = append(open, e)
			}
		}
		return missing > 0
	})
	if err == nil && missing > 0 {
		err = entropy.Errorf(entropy.CodeConflict, "job %s cannot be resumed, because some of its messages are no longer stored", j.ID)
	}
	return open, err
}
