package mail

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// actor returns a job that has a mailbox. The caller must not change it.
func (s *Service) actor(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	v, err := s.askMailbox(ctx, id, &job.FindMail{})
	if err != nil {
		return nil, err
	}
	return v.(*job.FoundMail).Job, nil
}

// LoadState implements jobs.ActorService.
func (s *Service) LoadState(ctx context.Context, id entropy.JobID) (jobs.ActorState, error) {
	j, err := s.actor(ctx, id)
	if attempt, denied := s.readerOf(ctx, id); err == nil && denied == nil && !j.ActorRecord().Stateful {
		s.cfg.Jobs.Tell(string(id), &job.Command{Cmd: jobs.ReadMail{AssignmentID: attempt, State: true}})
	}
	if err != nil || j.ActorRecord().Saved == 0 {
		return jobs.ActorState{}, err
	}
	saved, err := s.mailAt(ctx, id, []uint64{j.Actor.Saved})
	if err != nil {
		return jobs.ActorState{}, err
	}
	return jobs.ActorState{Value: saved[0].Body, Through: j.Actor.Through, Ends: new(j.Actor.Ends), Sleep: j.Sleeping()}, nil
}

// SaveState implements jobs.ActorService.
func (s *Service) SaveState(ctx context.Context, id entropy.JobID, state jobs.ActorState) error {
	attempt, denied := s.readerOf(ctx, id)
	value, invalid := jobs.CompactMail(state.Value)
	if entropy.ErrorCode(invalid) == entropy.CodeTooLarge {
		invalid = entropy.Errorf(entropy.CodeTooLarge, "the state has more than the %d bytes that are allowed; the last saved one is kept", jobs.MaxMailBody)
	}
	err := cmp.Or(denied, invalid)
	save := claims.Save{AssignmentID: attempt, Value: value, Through: state.Through}
	if state.Ends != nil {
		save.Ends = *state.Ends
	}
	if err == nil && state.Sleep {
		err = s.planSleep(ctx, id, &save, state.Ends != nil)
	}
	if err != nil {
		return err
	}
	if err = s.admitOwn(ctx, id, len(value)); err == nil {
		_, err = s.askMailbox(ctx, id, save)
	}
	return err
}

// planSleep sets save.WakeAfter: a child that ends after this journal position wakes the sleeping actor job. Normally
// it is the position of the last termination notice that the job has received. If the job does not receive such
// notices, it is where the job last woke, because the job may have checked its children at any time since.
func (s *Service) planSleep(ctx context.Context, id entropy.JobID, save *claims.Save, receivesEnds bool) error {
	j, err := s.actor(ctx, id)
	if err != nil {
		return err
	}
	a := j.ActorRecord()
	after := max(save.Ends, a.Ends)
	if !receivesEnds && a.Began > 0 {
		start, err := s.cfg.Events(ctx, id, a.Began, a.Began)
		if err != nil {
			return err
		}
		for i := range start {
			after = start[i].Seq
		}
	}
	unread, err := s.cfg.Ends.Waking(ctx, j, after)
	save.WakeAfter, save.UnreadEnds = &after, unread > 0
	return err
}
