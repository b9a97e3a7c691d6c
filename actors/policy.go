package actors

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
)

// loadPolicy loads the policy from the journal.
func (s *System) loadPolicy(ctx context.Context) error {
	entity, _ := new(entropy.Policy).Entity()
	d, err := s.cfg.Journal.Document(ctx, entity)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		d = new(entropy.Policy)
	case err != nil:
		return fmt.Errorf("load the policy: %w", err)
	}
	s.followPolicy(d.(*entropy.Policy))
	return nil
}

// Policy implements entropy.Service.
func (s *System) Policy(context.Context) (entropy.Policy, error) { return *s.policy.Load(), nil }

// SetPolicy implements entropy.Service. Of two concurrent changes to the same version, the second fails with a
// conflict.
func (s *System) SetPolicy(ctx context.Context, p entropy.Policy, op entropy.Operation) (entropy.Policy, error) {
	if err := p.Validate(); err != nil {
		return entropy.Policy{}, err
	}
	if _, err := uidrange.Parse(p.UIDRange); err != nil {
		return entropy.Policy{}, entropy.Errorf(entropy.CodeInvalid, "%v", err)
	}
	s.removal.RLock()
	defer s.removal.RUnlock()
	now := s.policy.Load()
	entity, version := now.Entity()
	record, done, err := s.ops.Lookup(ctx, op, "policy", entity)
	if err != nil || done {
		return *s.policy.Load(), err
	}
	if p.Version != version {
		return entropy.Policy{}, entropy.Errorf(entropy.CodeConflict,
			"the policy was changed concurrently: it is at version %d, but your change is based on version %d", version, p.Version).
			WithHint("get the current policy with entropy policy show, and apply your change to it")
	}
	if err := s.checkNewPins(ctx, now.Retention.Pinned, p.Retention.Pinned); err != nil {
		return entropy.Policy{}, err
	}
	// A change that omits one of these settings keeps it.
	p.UIDRange, p.Limits, p.ShowGPUHolders = cmp.Or(p.UIDRange, now.UIDRange), orKept(p.Limits, now.Limits), orKept(p.ShowGPUHolders, now.ShowGPUHolders)
	if p.NextJobNumber != now.NextJobNumber {
		if err := s.numbers.checkUnused(p.NextJobNumber); err != nil {
			return entropy.Policy{}, err
		}
	}
	event, next, err := now.Change(p, core.PrincipalFrom(ctx).String(), op, s.cfg.Now())
	if err != nil {
		return entropy.Policy{}, err
	}
	change := core.Change{Entity: entity, Expected: version, Events: []entropy.Event{event}, Before: now, State: next, Operation: record}
	// Keep the lock until the outcome is known, even if the caller gives up.
	if _, err := s.cfg.Journal.Append(context.WithoutCancel(ctx), change); err != nil {
		return entropy.Policy{}, err
	}
	s.disk.PolicyChanged(now, next)
	if s.cfg.Orders != nil && !maps.EqualFunc(now.Commands, next.Commands, sameExecutor) { // waiting orders may now belong to another executor
		if err := s.ReissueActions(); err != nil {
			s.cfg.Logger.Warn("cannot reissue orders after a policy change", "error", err)
		}
	}
	return *next, nil
}

// orKept returns a setting's new value, or the old one if that is nil. It returns nil for the zero value.
func orKept[T comparable](next, old *T) *T {
	if next != nil && *next == *new(T) {
		return nil
	}
	return cmp.Or(next, old)
}

// sameExecutor reports whether two command policies name the same executor.
func sameExecutor(a, b actions.CommandPolicy) bool { return a.Executor == b.Executor }

// followPolicy applies a committed policy. Calls must be in commit order.
func (s *System) followPolicy(p *entropy.Policy) {
	s.policy.Store(p)
	s.numbers.lowest.Store(p.NextJobNumber)
	s.retries.setPolicy(p)
}

// RemovalLock returns the lock that pruning holds from its final check that something may be removed until the removal
// is done. Policy changes, which may pin jobs, and submissions with dependencies wait for the lock. The journal's
// committer and its commit callbacks never take it, so the holder may wait for a commit.
func (s *System) RemovalLock() sync.Locker { return &s.removal }

// checkNewPins refuses to pin a job that does not exist: a prune may just have removed it.
func (s *System) checkNewPins(ctx context.Context, before, after []entropy.JobID) error {
	old := make(map[entropy.JobID]bool, len(before))
	for _, id := range before {
		old[id] = true
	}
	for _, id := range after {
		if old[id] {
			continue
		}
		if _, err := s.jobs.Find(ctx, id); entropy.ErrorCode(err) == entropy.CodeNotFound {
			return entropy.Errorf(entropy.CodeNotFound, "cannot pin job %s: it does not exist, or was pruned; the policy is unchanged", id).
				WithHint("repeat the change without this job")
		} else if err != nil {
			return err
		}
	}
	return nil
}
