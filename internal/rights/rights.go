// Package rights has the rules on what belongs to whom. Admission applies them to new jobs, and
// the HTTP API to what it accepts and shows.
//
// The names of users and the IDs of jobs can be reused, so no rule trusts a name alone.
package rights

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// User returns the name in a recorded principal such as "person:alice". It reports false for a
// shared token, a schedule or an executor.
func User(principal string) (name string, ok bool) {
	return strings.CutPrefix(principal, string(entropy.RolePerson)+":")
}

// Holder returns the principal that is recorded for calls with a token.
func Holder(t *entropy.TokenInfo) string {
	if t.Role == entropy.RolePerson {
		return entropy.Principal{Role: t.Role, Name: t.Name}.String()
	}
	return entropy.Principal{Role: t.Role, Name: t.ID}.String()
}

// Describe names a recorded user or shared token in a message.
func Describe(principal string) string {
	if name, ok := User(principal); ok {
		return "user " + name
	}
	return "token " + principal
}

// Is reports whether who is the principal that was recorded at a time, and not a later user of that name.
func Is(who entropy.Principal, principal string, at time.Time) bool {
	return who.String() == principal && !at.Before(who.Since)
}

// Scope returns the namespace of a caller's idempotency keys. A removed user of the same name may have used the same keys.
func Scope(who entropy.Principal) string {
	if who.Since.IsZero() {
		return who.String()
	}
	return fmt.Sprint(who.String(), " ", who.Since.UnixMilli())
}

// Newer reports whether a was submitted after b. If b refers to the ID of a newer job, it means a pruned one.
func Newer(a, b *entropy.Job) bool {
	if a.Number != 0 && b.Number != 0 { // numbers only rise, whatever the clock does
		return a.Number > b.Number
	}
	return a.CreatedAt.After(b.CreatedAt)
}

// NotFound is the error both for what another tenant has and for what does not exist.
func NotFound(tenant, kind, id string) error {
	return entropy.Errorf(entropy.CodeNotFound, "tenant %s has no %s %.64s", tenant, kind, id).
		WithHint("users can access only their own tenant; operators can access all tenants")
}

// Tenant returns the tenant of a job with this spec.
func Tenant(spec *entropy.JobSpec) string { return cmp.Or(spec.Tenant, entropy.DefaultTenant) }

// CheckTenant returns an error if who is confined to another tenant.
func CheckTenant(who entropy.Principal, tenant string) error {
	switch within := who.Within(); {
	case within == "" || tenant == within:
	case who.Role == entropy.RoleJob:
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s and its children belong to its tenant %s, not %.64s", who.Name, within, tenant)
	default:
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: you belong to tenant %s, not %.64s", within, tenant).
			WithHint("omit the tenant, or ask an admin to move you: entropy user set NAME --tenant %.64s", tenant)
	}
	return nil
}

// CheckSecrets returns an error unless who may set and use the stored secrets of a tenant.
func CheckSecrets(who entropy.Principal, tenant string) error {
	switch {
	case who.Role != entropy.RolePerson && who.Role != entropy.RoleJob, who.Level == entropy.RoleAdmin:
		return nil
	case tenant == who.Tenant, tenant == entropy.DefaultTenant && who.Level == entropy.RoleOperator:
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the secrets of tenant %.64s are not available to user %s of tenant %s",
		tenant, who.Name, who.Tenant).WithHint("ask an admin or a user of that tenant, or create your own with --tenant %s", who.Tenant)
}

// CheckOwner returns an error unless the role and tenant of who allow a job with this spec.
func CheckOwner(who entropy.Principal, spec *entropy.JobSpec) error {
	if who.Level == entropy.RoleViewer {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: user %s has role viewer and cannot submit jobs", who.Name)
	}
	tenant := Tenant(spec)
	if err := CheckTenant(who, tenant); err != nil {
		return err
	}
	for _, ref := range spec.Secrets {
		if !strings.HasPrefix(ref, entropy.SecretFile) {
			return CheckSecrets(who, tenant)
		}
	}
	return nil
}

// CheckAuthor is CheckOwner for the job or action of a schedule.
func CheckAuthor(who entropy.Principal, s *entropy.ScheduleSpec) error {
	if len(s.Action) > 0 && who.Within() != "" {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: role user can schedule jobs but not actions").
			WithHint("ask an operator to create this schedule")
	}
	return CheckOwner(who, &s.Job)
}
