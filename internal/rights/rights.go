// Package rights implements the rules for ownership and tenant access. Admission applies them to new jobs, and the HTTP
// API to requests and responses.
//
// User names and job IDs can be reused, so no rule trusts a name alone.
package rights

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/settings/vaultref"
)

// User returns the name in a recorded principal such as "person:alice". It reports false for a
// shared token, a schedule or an executor.
func User(principal string) (name string, ok bool) {
	return strings.CutPrefix(principal, string(core.RolePerson)+":")
}

// Holder returns the principal, such as "person:alice", to which calls made with the token are attributed.
func Holder(t *auth.TokenInfo) string {
	if t.Role == core.RolePerson {
		return core.Principal{Role: t.Role, Name: t.Name}.String()
	}
	return core.Principal{Role: t.Role, Name: t.ID}.String()
}

// Describe formats a recorded user or shared token for use in a message.
func Describe(principal string) string {
	if name, ok := User(principal); ok {
		return "user " + name
	}
	return "token " + principal
}

// Is reports whether the caller is the principal named in a record that was made at the given time. A user who was
// created after that time is a different person, even if the name is the same.
func Is(who core.Principal, principal string, at time.Time) bool {
	return who.String() == principal && !at.Before(who.Since)
}

// Scope returns the namespace of a caller's idempotency keys. It includes the user's creation time, because a removed
// user with the same name may have used the same keys.
func Scope(who core.Principal) string {
	if who.Since.IsZero() {
		return who.String()
	}
	return fmt.Sprint(who.String(), " ", who.Since.UnixMilli())
}

// Newer reports whether job a was submitted after job b. If so, b cannot refer to a: any mention of that ID in b means
// an older job, which was pruned before the ID was reused.
func Newer(a, b *entropy.Job) bool {
	if a.Number != 0 && b.Number != 0 { // numbers only rise, whatever the clock does
		return a.Number > b.Number
	}
	return a.CreatedAt.After(b.CreatedAt)
}

// NotFound returns the error for a job or schedule that does not exist or belongs to another tenant, without revealing which.
func NotFound(tenant, kind, id string) error {
	return entropy.Errorf(entropy.CodeNotFound, "tenant %s has no %s %.64s", tenant, kind, id).
		WithHint("list yours with: entropy %s", map[string]string{"job": "jobs", "schedule": "schedule list"}[kind])
}

// Tenant returns the tenant of a job with this spec.
func Tenant(spec *entropy.JobSpec) string { return cmp.Or(spec.Tenant, jobs.DefaultTenant) }

// CheckTenant returns an error if the caller is confined to another tenant.
func CheckTenant(who core.Principal, tenant string) error {
	switch within := who.Within(); {
	case within == "" || tenant == within:
	case who.Role == core.RoleJob:
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s and its children belong to its tenant %s, not %.64s", who.Name, within, tenant)
	default:
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: you belong to tenant %s, not %.64s", within, tenant).
			WithHint("omit the tenant, or ask an admin to move you: entropy user set NAME --tenant %.64s", tenant)
	}
	return nil
}

// CheckSecrets returns an error unless the caller may set and use a tenant's stored secrets.
func CheckSecrets(who core.Principal, tenant string) error {
	switch {
	case tenant == vaultref.Tenant && !IsAdmin(who):
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: only admins manage the secrets of %s", tenant)
	case who.Role != core.RolePerson && who.Role != core.RoleJob, who.Level == core.RoleAdmin:
		return nil
	case tenant == who.Tenant, tenant == jobs.DefaultTenant && who.Level == core.RoleOperator:
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the secrets of tenant %.64s are not available to user %s of tenant %s",
		tenant, who.Name, who.Tenant).WithHint("ask an admin or a user of that tenant, or create your own with --tenant %s", who.Tenant)
}

// CheckOwner returns an error unless the caller's role and tenant allow a job with this spec.
func CheckOwner(who core.Principal, spec *entropy.JobSpec) error {
	if who.Level == core.RoleViewer {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: user %s has role viewer and cannot submit jobs", who.Name)
	}
	tenant := Tenant(spec)
	if err := CheckTenant(who, tenant); err != nil {
		return err
	}
	for _, ref := range spec.Secrets {
		if !strings.HasPrefix(ref, jobs.SecretFile) {
			return CheckSecrets(who, tenant)
		}
	}
	return nil
}

// CheckAuthor is like [CheckOwner], for the job or action that a schedule creates.
func CheckAuthor(who core.Principal, s *entropy.ScheduleSpec) error {
	if len(s.Action) > 0 && who.Within() != "" {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: role user can schedule jobs but not actions").
			WithHint("ask an operator to create this schedule")
	}
	return CheckOwner(who, &s.Job)
}

// IsAdmin reports whether the caller is an administrator, or the program that embeds the control plane.
func IsAdmin(who core.Principal) bool {
	return who.Role == "" || who.Role == core.RoleAdmin || who.Role == core.RolePerson && who.Level == core.RoleAdmin
}

// AdminOwns reports whether a job's recorded owner is an admin now. The owner "tenant:NAME" is none: it stands for a user who
// has lost the job. Any other owner that is not a user is an admin token, a schedule of one, or the control plane itself.
func AdminOwns(owner string, lookUp func(principal string) (core.Principal, bool)) bool {
	if _, person := User(owner); !person {
		return !strings.HasPrefix(owner, "tenant:")
	}
	who, ok := lookUp(owner)
	return ok && who.Level == core.RoleAdmin
}
