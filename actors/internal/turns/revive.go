package turns

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/kinds"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A retry that directly follows a cancel waits up to cancelWait for it to complete. That covers the default grace period.
const cancelWait, cancelPoll = 10 * time.Second, 50 * time.Millisecond

// errUnsettled means that a job is still being canceled, or has children, messages or sends to dispose of.
var errUnsettled = errors.New("the cancellation is not complete")

// Revive brings back a canceled named actor. It returns the ID of a new job that has the old job's state and timers, and
// the messages that nobody else could be told of. The caller must be allowed to see the old job.
func (m Manager) Revive(ctx context.Context, old *entropy.Job, dryRun bool) (entropy.JobID, error) {
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob {
		return "", entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of job %s cannot retry jobs", who.Name)
	}
	if _, err := m.cfg.Kinds.Tenant(ctx, old.TenantName()); err != nil {
		return "", err
	}
	if old.State == entropy.Succeeded {
		return "", finished(old)
	}
	for began := time.Now(); ; {
		id, err := m.reviveSettled(ctx, old, dryRun)
		if !errors.Is(err, errUnsettled) {
			return id, err
		}
		if dryRun || time.Since(began) >= cancelWait || retry.Sleep(ctx, cancelPoll) != nil {
			return "", entropy.Errorf(entropy.CodeConflict,
				"actor %q is still being canceled: a child has not stopped, or its last sends are not delivered", old.Spec.Named).
				WithHint("repeat this command later")
		}
	}
}

func finished(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeInvalid, "the named actor %q has finished, which deleted its state", j.Spec.Named).
		WithHint("send it a message to create a new actor of that name")
}

// reviveSettled makes one try.
func (s *Service) reviveSettled(ctx context.Context, old *entropy.Job, dryRun bool) (entropy.JobID, error) {
	done := func() {}
	defer func() { done() }()
	return s.cfg.Kinds.Revive(ctx, kinds.Revival{Old: old, DryRun: dryRun, Resume: func() (jobs.JobCommand, error) {
		r, err := s.remains(ctx, old.ID)
		if err == nil {
			err = s.cfg.Room(ctx, r.Size())
		}
		if err != nil {
			return nil, err
		}
		release, err := s.cfg.Disk.ChargeMessage(ctx, old.ID, r.Size())
		if err == nil {
			done = release
		}
		return r.ResumeActor, err
	}})
}

// remains returns all that a canceled job has left. Its outbox must be empty, or the next job's sends could overtake it.
func (s *Service) remains(ctx context.Context, id entropy.JobID) (r turnbox.Remains, _ error) {
	j, err := s.peek(ctx, id)
	switch {
	case err != nil:
		return r, err
	case j.State == "":
		return r, entropy.Errorf(entropy.CodeNotFound, "job %s was removed by the retention policy, with its state", id)
	case j.State == entropy.Succeeded:
		return r, finished(j)
	case j.FilesDeletedAt != nil:
		return r, entropy.Errorf(entropy.CodeNotFound, "actor %q cannot be brought back, because its state was deleted with its files", j.Spec.Named)
	case !j.State.Terminal() || j.Actor.Unsettled():
		return r, errUnsettled
	}
	if r, err = s.cfg.Events.Remains(ctx, j); errors.Is(err, turnbox.ErrIncomplete) {
		return r, entropy.Errorf(entropy.CodeNotFound, "actor %q cannot be brought back, because a prune or a repair has removed its state or timers", j.Spec.Named)
	}
	for i := 0; i < len(r.Awaited) && err == nil; i++ {
		err = s.addEnd(ctx, j, entropy.JobID(r.Awaited[i]), &r)
	}
	return r, err
}

// addEnd adds the end of a child that was unfinished when its parent was canceled.
func (s *Service) addEnd(ctx context.Context, parent *entropy.Job, id entropy.JobID, r *turnbox.Remains) error {
	child, err := s.peek(ctx, id)
	if err != nil {
		return err
	}
	of := &round{Service: s, from: parent}
	if action, err := of.action(ctx, id); err == nil && action == nil && child.State == "" {
		return r.AddEnd(&jobs.ChildEnd{ID: id, State: entropy.Canceled, Message: "its parent was canceled; it never started, or has been pruned"})
	}
	end, err := of.endOf(ctx, child)
	if end == nil {
		return cmp.Or(err, errUnsettled)
	}
	return r.AddEnd(end)
}

// keep stores messages with the canceled job that has caused them. If the actor was brought back, it stores nothing, and
// returns the job that continues from that one.
func (s *Service) keep(ctx context.Context, canceled *entropy.Job, put *turnbox.Put) (heir entropy.JobID, _ error) {
	defer s.cfg.Kinds.Freeze(canceled)() // a revival must not read the job before they are stored
	later, err := s.cfg.Kinds.Successors(ctx, canceled)
	if err != nil {
		return "", err
	}
	if later.Heir != nil {
		return later.Heir.ID, nil
	}
	_, err = ask[any](ctx, s, canceled.ID, turnbox.Keep{Put: put})
	return "", err
}
