package kinds

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	maxKinds         = 1000 // for each tenant
	deployRetryDelay = 5 * time.Second
)

// DefineKind implements [jobs.ActorService].
func (s *Service) DefineKind(ctx context.Context, kind string, spec entropy.JobSpec) error {
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s can define a kind only along with a message to it", who.Name)
	}
	next, err := s.admit(ctx, nil, kind, spec)
	if err != nil {
		return err
	}
	e := s.entryFor(next)
	e.defining.Lock()
	defer e.defining.Unlock()
	if err := ctx.Err(); err != nil { // the caller may have sent a newer definition since giving up
		return err
	}
	if old := e.kind(); old != nil {
		takeover, err := s.cfg.Gate.MayChangeKind(ctx, old, next)
		if err != nil {
			return err
		}
		if !takeover {
			next.Owner, next.OwnedSince = old.Owner, old.OwnedSince
		}
		if admission.DefinedByJob(old) { // the owner takes it over from the job, whose program must not get the right to request actions
			next.OwnedSince = time.Time{}
		}
	}
	if err = s.deploy(ctx, e); err == nil { // an interrupted takeover must reach all actors first
		err = s.store(ctx, e, next) // also the same spec, because the code on the workers may have changed
	}
	if err == nil {
		err = s.deploy(ctx, e)
	}
	if err != nil {
		retry.Wake(s.interrupted)
	}
	return err
}

// defineMissing defines a kind for the sender of a message, unless another sender is faster.
func (s *Service) defineMissing(ctx context.Context, from *entropy.Job, tenant, kind string, spec entropy.JobSpec) error {
	if spec.Tenant = cmp.Or(spec.Tenant, tenant); spec.Tenant != tenant {
		return entropy.Errorf(entropy.CodeInvalid, "the message is for tenant %s, but the definition of its kind is for %.64q", tenant, spec.Tenant)
	}
	k, err := s.admit(ctx, from, kind, spec)
	if err != nil {
		return err
	}
	e := s.entryFor(k)
	e.defining.Lock()
	defer e.defining.Unlock()
	if e.kind() != nil {
		return nil
	}
	return s.store(ctx, e, k)
}

func (s *Service) admit(ctx context.Context, from *entropy.Job, kind string, spec entropy.JobSpec) (*jobs.ActorKind, error) {
	k, err := s.cfg.Gate.AdmitKind(ctx, from, kind, spec)
	if err == nil && s.find(k.Tenant, kind).kind() == nil && len(s.list(k.Tenant)) >= maxKinds {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "tenant %s has %d kinds of actors, which is the limit", k.Tenant, maxKinds)
	}
	return k, err
}

// store records a definition. The caller holds e.defining.
func (s *Service) store(ctx context.Context, e *entry, k *jobs.ActorKind) error {
	e.creating.Lock()
	defer e.creating.Unlock()
	k.DefinedAt = s.now()
	k.OwnedSince = cmp.Or(k.OwnedSince, k.DefinedAt)
	if k.History = jobs.DefaultHistory; e.kind() != nil {
		k.History = e.kind().History
	}
	return s.record(ctx, e, jobs.ActorKindDefined, k)
}

func (s *Service) now() time.Time { return s.cfg.Now().UTC().Truncate(time.Millisecond) }

// record appends an event of a kind. The commit updates e through KindChanged. The caller holds e.defining.
func (s *Service) record(ctx context.Context, e *entry, eventType string, attrs any) error {
	text, err := json.Marshal(attrs)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the definition is not valid JSON: %v", err)
	}
	event := entropy.Event{ID: entropy.NewID(), TS: s.now(), Type: eventType, Source: entropy.Source{System: "entropy"}, Attrs: text, Schema: 1}
	next := *cmp.Or(e.stored.Load(), new(jobs.ActorKind))
	if err := cmp.Or(s.cfg.Operations.Writable(), next.Apply(event)); err != nil {
		return err
	}
	entity, version := next.Entity()
	_, err = s.cfg.Journal.Append(context.WithoutCancel(ctx), core.Change{Entity: entity, Expected: version - 1, Events: []entropy.Event{event}, State: &next})
	return err
}

// deploy ends the backoffs of a kind's actors and gives them its owner, unless that is done. The caller holds e.defining.
func (s *Service) deploy(ctx context.Context, e *entry) error {
	k := e.kind()
	if k == nil || !k.Deploying {
		return nil
	}
	f := actorsOf(k)
	if f.Limit = entropy.MaxBatch; k.DefinedAt.After(k.OwnedSince) {
		f.States = []entropy.State{entropy.Retrying}
	}
	for more := true; more; more = f.Cursor != "" {
		page, err := s.cfg.Jobs.Journal.Jobs(ctx, f)
		if err != nil {
			return err
		}
		errs := make([]error, len(page.Jobs))
		jobdir.Parallel(len(errs), func(i int) { // await each command, so that none overlaps the next definition
			_, errs[i] = s.cfg.Jobs.Command(context.WithoutCancel(ctx), page.Jobs[i].ID, &job.Command{Cmd: jobs.Redefine{Kind: k}})
		})
		if err := cmp.Or(errs...); err != nil {
			return entropy.Errorf(entropy.CodeUnknown, "the definition of kind %s is stored, but has not reached all of its actors yet: %v", k.Name, err)
		}
		f.Cursor = page.Next
	}
	return s.record(ctx, e, jobs.ActorKindDeployed, struct{}{})
}

// FinishDeploys completes the deploys that a crash or an error has interrupted, until ctx ends.
func (m Manager) FinishDeploys(ctx context.Context) {
	for {
		var again <-chan time.Time
		for name, v := range m.kinds.Range {
			e := v.(*entry)
			e.defining.Lock()
			err := m.deploy(ctx, e)
			e.defining.Unlock()
			if err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn("cannot update the actors of a kind; retrying later", "kind", name, "error", err)
				again = time.After(deployRetryDelay)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-m.interrupted:
		}
	}
}

// DeleteKind is like [entropy.Client.DeleteKind].
func (s *Service) DeleteKind(ctx context.Context, tenant, kind string) error {
	tenant, err := callerTenant(ctx, tenant)
	e := s.find(tenant, kind)
	if err != nil || e == nil {
		return cmp.Or(err, noKind(tenant, kind))
	}
	e.defining.Lock()
	defer e.defining.Unlock()
	k := e.kind()
	if k == nil {
		return nil
	}
	if _, err := s.cfg.Gate.MayChangeKind(ctx, k, nil); err != nil {
		return err
	}
	e.creating.Lock()
	defer e.creating.Unlock()
	if n, err := s.cfg.Journal.CountJobs(ctx, actorsOf(k)); err != nil {
		return err
	} else if n > 0 {
		return entropy.Errorf(entropy.CodeConflict, "kind %s has unfinished actors (%d); first cancel the jobs with the label %s=%[1]s", kind, n, jobs.LabelKind)
	}
	return s.record(ctx, e, jobs.ActorKindDeleted, map[string]string{"principal": core.PrincipalFrom(ctx).String()})
}
