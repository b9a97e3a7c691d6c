package mail

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/actors/internal/turns"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Receive implements jobs.ActorService.
func (s *Service) Receive(ctx context.Context, q jobs.MailQuery) (page jobs.MailPage, err error) {
	if err := turns.CheckCaller(ctx); err != nil {
		return page, err
	}
	find, keys := &job.FindMail{After: q.After, Limit: max(1, min(cmp.Or(q.Limit, defaultMailPage), entropy.MaxBatch))}, []string{Key(q.JobID)}
	who := core.PrincipalFrom(ctx)
	if who.Role == core.RoleJob && q.After != nil { // record that the job has read the messages up to q.After
		s.cfg.Jobs.Tell(string(q.JobID), &job.Command{Cmd: jobs.ReadMail{AssignmentID: entropy.AssignmentID(who.Token), Through: *q.After}})
	}
	if q.Confirm {
		return jobs.MailPage{Messages: []jobs.Mail{}}, nil
	}
	ends := func() ([]end, error) { return nil, nil }
	if q.Ends != nil {
		actor, err := s.actor(ctx, q.JobID)
		if err != nil {
			return page, err
		}
		if err := s.checkEnd(ctx, actor, *q.Ends); err != nil {
			return page, err
		}
		ends = func() ([]end, error) { return s.cfg.Ends.after(ctx, actor, max(*q.Ends, actor.ActorRecord().Ends)) }
		keys = append(keys, endsKey(q.JobID))
	}
	var j *entropy.Job
	result := claims.Received{Assignment: entropy.AssignmentID(who.Token)}
	err = s.await(ctx, q.Wait, func() (_ bool, err error) {
		page.Children, _ = s.cfg.Unfinished(q.JobID) // count first: if no child is left, the read below has all that they sent
		j, page.Messages, err = s.history(ctx, q.JobID, find, ends)
		if err == nil && who.Role == core.RoleJob {
			if result.Timeout, err = s.replay(ctx, j, result.Assignment, q, &page); err == nil {
				page.Messages, err = s.deliver(ctx, j, result.Assignment, page.Messages)
			}
		}
		return err == nil && (len(page.Messages) > 0 || j.State.Terminal() || page.TimedOut || q.WhileChildren && page.Children == 0), err
	}, keys...)
	if err != nil {
		return jobs.MailPage{}, err
	}
	result.Timeout, result.Messages = cmp.Or(result.Timeout, timeoutOf(j, q, &page)), slices.Clone(page.Messages)
	if who.Role == core.RoleJob && (result.Timeout != nil || len(page.Messages) > 0) {
		s.cfg.Jobs.Tell(string(q.JobID), result)
	}
	return page, nil
}

// timeoutOf returns the timeout to record if page ends the actor's receive without a message, and otherwise nil.
func timeoutOf(j *entropy.Job, q jobs.MailQuery, page *jobs.MailPage) *jobs.ReceiveTimeout {
	at := &jobs.ReceiveTimeout{After: j.Mail().Last, Childless: q.WhileChildren && page.Children == 0}
	if len(page.Messages) > 0 || !at.Childless && (q.Timeout == nil || !q.Final) {
		return nil
	}
	if !at.Childless {
		at.Waited = *q.Timeout
	}
	if q.Ends != nil {
		at.Ends = new(max(*q.Ends, j.ActorRecord().Ends))
	}
	return at
}

// replay makes a receive time out where the same receive did in an earlier attempt. It removes from the page the
// messages that arrived after that timeout. If none is left, it returns the timeout.
func (s *Service) replay(ctx context.Context, j *entropy.Job, attempt entropy.AssignmentID,
	q jobs.MailQuery, page *jobs.MailPage,
) (*jobs.ReceiveTimeout, error) {
	if j.ActorRecord().Unclaimed == 0 || q.Timeout == nil && !q.WhileChildren {
		return nil, nil
	}
	v, err := s.cfg.Jobs.Ask(ctx, string(j.ID), &claims.Replay{Assignment: attempt, Query: q, Messages: page.Messages}).Await(ctx)
	r, _ := v.(claims.Replayed)
	switch page.Messages = append([]jobs.Mail{}, r.Messages...); {
	case r.Timeout == nil:
	case r.Timeout.Childless:
		page.Children = 0
	default: // with Children at 0, the client would conclude that all children have ended
		page.TimedOut, page.Children = true, max(page.Children, 1)
	}
	return r.Timeout, err
}

// checkEnd detects that a restore from backup has lost events that a running actor job had already seen. The seq
// argument is the journal position of the last "child ended" notice that the job received. If that event is gone,
// checkEnd returns an error: later notices could get lower positions, and the job would miss them.
func (s *Service) checkEnd(ctx context.Context, actor *entropy.Job, seq uint64) error {
	if seq <= actor.ActorRecord().Ends || !s.outlivedRestore(actor) { // a child that the saved state reflects may be pruned
		return nil
	}
	ends, err := s.cfg.Ends.after(ctx, actor, seq-1)
	if err == nil && (len(ends) == 0 || ends[0].seq != seq) {
		return entropy.Errorf(entropy.CodeConflict, "a restore has lost children's ends that job %s had received, and --no-retry prevents its restart", actor.ID)
	}
	return err
}

// deliver returns the messages and child termination notices from history that an attempt may receive now. Once a
// stateful actor job has failed, it gets one at a time, and each delivery is journaled. If it fails again, the journal
// shows which message it was handling.
func (s *Service) deliver(ctx context.Context, j *entropy.Job, attempt entropy.AssignmentID, history []jobs.Mail) ([]jobs.Mail, error) {
	a := j.ActorRecord()
	if err := j.CheckAttempt(attempt); err != nil || j.Failures == 0 || !a.Stateful || a.Stale {
		return history, err
	}
	var number uint64
	if len(history) > 0 {
		history, number = history[:1], history[0].Number
	}
	_, err := s.cfg.Jobs.Command(ctx, j.ID, &job.Command{Cmd: jobs.ReadMail{AssignmentID: attempt, Handling: &number}})
	return history, err
}

// history returns an actor job's next messages and child termination notices, merged in journal order. The two are read
// separately while commits continue. To leave no gap, it reads the notices before the messages and, if there are
// messages, again afterward.
func (s *Service) history(ctx context.Context, id entropy.JobID, find *job.FindMail, ends func() ([]end, error)) (*entropy.Job, []jobs.Mail, error) {
	ended, err := ends()
	if err != nil {
		return nil, nil, err
	}
	v, err := s.askMailbox(ctx, id, find)
	if err != nil {
		return nil, nil, err
	}
	found, until := v.(*job.FoundMail), uint64(math.MaxUint64)
	page, err := s.mailAt(ctx, id, found.Versions)
	if n := len(page); n > 0 {
		until = page[n-1].Seq
		ended, err = ends()
	}
	history := make([]jobs.Mail, 0, len(page))
	for _, e := range ended {
		if e.seq > until || len(history) == find.Limit {
			break
		}
		if e.child {
			history = append(history, jobs.Mail{Seq: e.seq, From: e.id, Ended: e.state, SentAt: e.at, Body: json.RawMessage("null")})
		}
	}
	for i := range page {
		history = append(history, page[i].Mail)
	}
	slices.SortStableFunc(history, func(a, b jobs.Mail) int { return cmp.Compare(a.Seq, b.Seq) })
	return found.Job, history[:min(len(history), find.Limit)], err
}

// outlivedRestore reports whether a no-retry actor's attempt has kept running across a restore or promotion. Such an
// attempt may have seen events that the journal has lost.
func (s *Service) outlivedRestore(j *entropy.Job) bool {
	return j.Spec.Retry.NoRetry && j.Lease != nil && s.cfg.TakenOver[j.Lease.AssignmentID]
}

// Ends implements jobs.ActorService.
func (s *Service) Ends(ctx context.Context, id entropy.JobID, q jobs.EndQuery) (jobs.EndPage, error) {
	page := jobs.EndPage{IDs: []entropy.JobID{}, Next: q.After}
	actor, err := s.actor(ctx, id)
	if err != nil {
		return page, err
	}
	if s.outlivedRestore(actor) { // on this error, the client falls back to waiting for each child by ID
		return page, entropy.Errorf(entropy.CodeNotFound, "job %s has lost its place among its children's ends in a restore or promotion", id)
	}
	if len(q.IDs) > 0 {
		return s.cfg.Ends.among(ctx, actor, q.IDs)
	}
	err = s.await(ctx, q.Wait.D(), func() (bool, error) {
		ends, err := s.cfg.Ends.after(ctx, actor, q.After)
		for _, e := range ends {
			page.IDs, page.Next = append(page.IDs, e.id), e.seq
		}
		return len(ends) > 0, err
	}, endsKey(id))
	return page, err
}
