package schedules

import (
	"cmp"
	"context"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// A schedule's name is unique within its tenant. The first schedule with a name is stored under NAME, and other
// tenants' schedules with the same name under TENANT/NAME.

func qualifiedName(s *entropy.ScheduleSpec) string { return s.Tenant() + "/" + s.Name }

func noSchedule(name string) error {
	return entropy.Errorf(entropy.CodeNotFound, "schedule %s not found", name).WithHint("list schedules with entropy schedule ls")
}

// unchanged reports whether the two arguments are states of the same schedule: it has not been deleted, or deleted and
// recreated, since it was looked up.
func unchanged(current, found *schedules.Schedule) bool {
	return current != nil && !current.Deleted && current.Born == found.Born
}

// schedule returns the schedule of an entity name, deleted or not, or CodeNotFound.
func (s *Service) schedule(ctx context.Context, entityName string) (*schedules.Schedule, error) {
	d, err := s.cfg.Jobs.Journal.Document(ctx, core.Entity(schedules.KindSchedule, entityName))
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, noSchedule(entityName)
	}
	if err != nil {
		return nil, err
	}
	return d.(*schedules.Schedule), nil
}

// findSchedule resolves NAME or TENANT/NAME to a schedule. qualified is set if the caller used the second form.
// If no live schedule matches, it may return a deleted one, so that a repeated deletion is recognized.
func (s *Service) findSchedule(ctx context.Context, name string) (found *schedules.Schedule, qualified string, err error) {
	if err := schedules.ValidateScheduleName(name); err != nil {
		return nil, "", err
	}
	within := core.PrincipalFrom(ctx).Within()
	tenant, short, ok := strings.Cut(name, "/")
	switch {
	case ok && within != "" && tenant != within:
		err = noSchedule(name)
	case ok:
		found, err = s.tenantSchedule(ctx, tenant, short)
		qualified = name
	case within != "":
		found, err = s.tenantSchedule(ctx, within, name)
	default:
		found, err = s.onlySchedule(ctx, name)
	}
	return found, qualified, err
}

// tenantSchedule returns a tenant's schedule by name, or else a deleted one that may have belonged to the tenant.
func (s *Service) tenantSchedule(ctx context.Context, tenant, name string) (*schedules.Schedule, error) {
	var deleted *schedules.Schedule
	for _, entityName := range []string{tenant + "/" + name, name} {
		switch x, err := s.schedule(ctx, entityName); {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
		case err != nil:
			return nil, err
		case x.Deleted:
			deleted = cmp.Or(deleted, x)
		case x.Tenant() == tenant:
			return x, nil
		}
	}
	if deleted == nil {
		return nil, noSchedule(name)
	}
	return deleted, nil
}

// onlySchedule looks a name up across all tenants, and fails if it is ambiguous. It falls back to a deleted
// schedule.
func (s *Service) onlySchedule(ctx context.Context, name string) (found *schedules.Schedule, err error) {
	var living []string
	err = s.cfg.Jobs.Journal.Documents(ctx, schedules.KindSchedule, func(d core.Document) error {
		switch x := d.(*schedules.Schedule); {
		case x.Name != name:
		case !x.Deleted:
			found, living = x, append(living, qualifiedName(&x.ScheduleSpec))
		case found == nil:
			found = x
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case len(living) > 1:
		return nil, entropy.Errorf(entropy.CodeConflict, "%d tenants have a schedule named %s", len(living), name).
			WithHint("add the tenant to the name: %s", strings.Join(living[:min(len(living), 5)], " or "))
	case found == nil:
		return nil, noSchedule(name)
	}
	return found, nil
}

// freeScheduleName returns the entity name for a new schedule, or that of the tenant's existing
// schedule of the same name. The caller holds s.naming.
func (s *Service) freeScheduleName(ctx context.Context, spec *entropy.ScheduleSpec) (string, error) {
	own, err := s.tenantSchedule(ctx, spec.Tenant(), spec.Name)
	if err == nil && !own.Deleted {
		return own.EntityName(), nil
	}
	if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
		return "", err
	}
	switch other, err := s.schedule(ctx, spec.Name); {
	case entropy.ErrorCode(err) == entropy.CodeNotFound, err == nil && other.Deleted:
		return spec.Name, nil
	default:
		return qualifiedName(spec), err
	}
}
