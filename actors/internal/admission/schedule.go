package admission

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// AdmitSchedule fills in the tenant of a schedule's job, and refuses a schedule whose every firing would be refused.
func (g *Gate) AdmitSchedule(ctx context.Context, s *entropy.ScheduleSpec) error {
	r := g.request(core.PrincipalFrom(ctx))
	if len(s.Action) > 0 {
		return rights.CheckAuthor(r.who, s)
	}
	subs, err := r.Admit(ctx, []entropy.Submission{{Spec: s.Job, Array: s.Array}})
	if err != nil {
		return err
	}
	s.Job = subs[0].Spec
	fired := s.Job // each firing gets the defaults of its own time
	if err := cmp.Or(subs[0].Ticket.Err(), g.Policy().CheckPriority(s.Tenant(), s.Job.Priority), r.applyLimits(g.Policy(), &fired)); err != nil {
		return err
	}
	for _, d := range s.Job.After {
		up, err := g.Jobs.Find(ctx, d.Job)
		if err != nil {
			return err
		}
		if d.NeedsSuccess() && up.State.Terminal() && up.State != entropy.Succeeded {
			return entropy.Errorf(entropy.CodeInvalid, "the scheduled jobs depend on the success of job %s, which has %s", d.Job, up.State)
		}
	}
	return g.Disk.ChargeInputs(ctx, &s.Job)
}

// BeginFiring begins the request for one firing of a schedule. Regardless of who triggers it, the job belongs
// to the schedule's author and gets their current permissions. It fails only if those no longer suffice.
func (g *Gate) BeginFiring(s *schedules.Schedule) (*Request, error) {
	author := s.Author()
	who, ok := g.current(author.Principal, author.At)
	_, person := rights.User(author.Principal)
	if !ok || rights.CheckAuthor(who, &s.ScheduleSpec) != nil {
		return nil, entropy.Errorf(entropy.CodeForbidden, "%s, who owns schedule %s, was removed or may no longer run it",
			rights.Describe(author.Principal), s.Name).
			WithHint("take it over with: entropy schedule resume %s/%s", s.Tenant(), s.Name)
	}
	r := g.request(who)
	if r.firing, r.owner = true, author.Principal; !person {
		r.owner = core.Entity(schedules.KindSchedule, s.Name)
	}
	return r, nil
}

// MayTakeOver returns an error unless the caller could have defined the schedule, because its new owner will be
// able to read its environment variables.
func MayTakeOver(who core.Principal, s *schedules.Schedule) error {
	if err := rights.CheckAuthor(who, &s.ScheduleSpec); err != nil {
		return entropy.AsError(err).WithHint("its owner may no longer run it; a user of tenant %s or an admin can take it over", s.Tenant())
	}
	if _, inAction := redact.Requests(s.Action); inAction && !redact.SeesAll(who) {
		return entropy.Errorf(entropy.CodeForbidden, "the owner of schedule %s may no longer run it, and some arguments of its action are hidden", s.Name).
			WithHint("delete the schedule and create it again, or ask an admin to resume it")
	}
	if !redact.SeesAll(who) && len(s.Job.Env) > 0 {
		return entropy.Errorf(entropy.CodeForbidden, "the owner of schedule %s may no longer run it, and its environment variables are hidden", s.Name).
			WithHint("first give each a value with entropy schedule update %s --env NAME=VALUE, or ask an admin to resume it", s.Name)
	}
	return nil
}
