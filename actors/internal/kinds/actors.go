package kinds

import (
	"cmp"
	"context"
	"hash/crc32"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// maxName bounds the name of an actor and that of a job, in bytes.
const maxName = 256

// address identifies a named actor.
type address struct {
	tenant string
	jobs.ActorName
}

func (a address) validate() error {
	if a.Name == "" || len(a.Name) > maxName || !utf8.ValidString(a.Name) {
		return entropy.Errorf(entropy.CodeInvalid, "the name of an actor must be UTF-8 text of 1 to %d bytes", maxName)
	}
	return core.ValidateID("kind", a.Kind)
}

func (a address) stem() string { return actorid.Stem(a.tenant, a.ActorName) }

// jobName returns KIND/NAME, without control characters and cut to fit. Several actors can therefore share it. Jobs are
// looked up by it, so the result must never change.
func (a address) jobName() string {
	name := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, a.String())
	return strings.ToValidUTF8(name[:min(len(name), maxName)], "")
}

// Ensure returns the unfinished job of a named actor, and creates it (and, from define, a missing kind) if there is none.
// It checks that the sender may send to it. The sender is the job from, which needs no live attempt, or else the caller.
// It is cheap for a known actor. Call it again if the job has ended meanwhile.
func (m Manager) Ensure(ctx context.Context, from *entropy.Job, tenant string, to jobs.ActorName, define *entropy.JobSpec) (entropy.JobID, error) {
	from, a, err := m.resolve(ctx, from, tenant, to)
	if err != nil {
		return "", err
	}
	if define != nil && m.find(a.tenant, a.Kind).kind() == nil {
		if err := m.defineMissing(ctx, from, a.tenant, a.Kind, *define); err != nil {
			return "", err
		}
	}
	e := m.find(a.tenant, a.Kind)
	if err := m.checkKind(from, a, e.kind()); err != nil {
		return "", err
	}
	if id := m.known.get(a); id != "" {
		return id, nil
	}
	return m.findOrCreate(ctx, from, a, e)
}

// resolve returns the sending job, if any, and the recipient's address. It makes the checks that do not need the kind.
func (s *Service) resolve(ctx context.Context, from *entropy.Job, tenant string, to jobs.ActorName) (_ *entropy.Job, a address, err error) {
	who := core.PrincipalFrom(ctx)
	if from == nil && who.Role == core.RoleJob {
		if from, err = s.cfg.Jobs.FindJob(ctx, entropy.JobID(who.Name)); err != nil {
			return nil, a, err
		}
	}
	if from != nil {
		who = core.Principal{Role: core.RoleJob, Name: string(from.ID), Tenant: from.TenantName()}
	}
	a = address{cmp.Or(tenant, who.Within(), jobs.DefaultTenant), to}
	err = cmp.Or(a.validate(), core.ValidateID("tenant", a.tenant), rights.CheckOwner(who, &entropy.JobSpec{Tenant: a.tenant}))
	return from, a, err
}

// checkKind returns an error if the kind k of a recipient is nil, or if the sender may not use it.
func (s *Service) checkKind(from *entropy.Job, to address, k *jobs.ActorKind) error {
	switch {
	case k == nil:
		return noKind(to.tenant, to.Kind)
	case from != nil:
		return s.cfg.Gate.MaySend(from, k)
	}
	return nil
}

func (s *Service) findOrCreate(ctx context.Context, from *entropy.Job, a address, e *entry) (entropy.JobID, error) {
	e.creating.RLock()
	defer e.creating.RUnlock()
	k, stem := e.kind(), a.stem()
	if err := s.checkKind(from, a, k); err != nil { // it may have changed before the lock was taken
		return "", err
	}
	defer s.lockName(a)()
	last, ended, err := s.newest(ctx, a)
	if err != nil || last != "" && !ended {
		return last, err
	}
	request, err := s.cfg.Gate.BeginActor(k)
	if err != nil {
		return "", err
	}
	sub := entropy.Submission{ID: actorid.Next(stem, last), Spec: k.Spec}
	sub.Spec.Name, sub.Spec.Named, sub.Spec.Pool = a.jobName(), &a.ActorName, nil
	results, err := s.cfg.Submit(context.WithoutCancel(ctx), request, []entropy.Submission{sub}) // keep the locks until the outcome is known
	if err != nil {
		return "", err
	}
	return results[0].ID, results[0].Err()
}

// lockName takes the lock under which an actor's next job is chosen and created.
func (s *Service) lockName(a address) (unlock func()) {
	naming := &s.naming[uint8(crc32.ChecksumIEEE([]byte(a.stem())))]
	naming.Lock()
	return naming.Unlock
}

// newest returns an actor's newest job, or "".
func (s *Service) newest(ctx context.Context, a address) (id entropy.JobID, ended bool, _ error) {
	for j, err := range s.generations(ctx, a) {
		if err != nil {
			return "", false, err
		}
		return j.ID, j.State.Terminal(), nil
	}
	return "", false, nil
}

// NamedActor implements [jobs.ActorService].
func (s *Service) NamedActor(ctx context.Context, tenant string, name jobs.ActorName) (*entropy.Job, error) {
	tenant, err := callerTenant(ctx, tenant)
	a := address{tenant, name}
	if err := cmp.Or(err, a.validate()); err != nil {
		return nil, err
	}
	id, _, err := s.newest(ctx, a)
	if id == "" {
		return nil, cmp.Or[error](err, entropy.Errorf(entropy.CodeNotFound, "tenant %s has no actor %q", tenant, name))
	}
	j, err := s.cfg.Jobs.Journal.Job(ctx, id)
	if err != nil {
		return nil, err
	}
	return Manager{s}.Current(j), nil
}
