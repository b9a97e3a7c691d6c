// Package vault stores the secrets that jobs refer to by name. The journal records who set each secret and when. The
// value is encrypted in a separate file, which is deleted when the secret is changed or removed. It never appears in
// an event or a bus message.
//
// A secret belongs to a tenant. Callers other than admins can access only their own tenant's secrets. Operators can
// also access those of the tenant "default", which their jobs use unless they specify another.
package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/rights"
	"github.com/entropy-fabric/entropy/internal/settings/vaultref"
)

// Journal is the part of the event journal that the vault uses.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
}

// Config configures a [Vault]. All fields except Now and JobToken are required.
type Config struct {
	Dir     string // directory of the encrypted values; created if missing
	Journal Journal
	Sealer  *identity.Sealer
	// Job returns a job with its lease.
	Job func(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	// JobToken returns the token with which one attempt of an actor job calls the API. Nil means that actors get none.
	JobToken func(entropy.Held) (string, error)
	Logger   *slog.Logger
	Now      func() time.Time // nil means time.Now
}

// Vault keeps secrets. It is safe for concurrent use.
type Vault struct {
	Config
	mu   sync.Mutex // held while a change is journaled, which is acceptable because changes are rare
	kept map[string]*auth.Secret
}

// Open loads the secrets' metadata from the journal, and deletes value files that a crash left orphaned.
func Open(ctx context.Context, conf Config) (*Vault, error) {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	v := &Vault{Config: conf, kept: map[string]*auth.Secret{}}
	if err := os.MkdirAll(v.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the directory of secrets: %w", err)
	}
	used := map[string]bool{}
	err := v.Journal.Documents(ctx, auth.KindSecret, func(d core.Document) error {
		s := d.(*auth.Secret)
		v.kept[s.Tenant+"/"+s.Name] = s
		used[s.File] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(v.Dir)
	if err != nil {
		return nil, fmt.Errorf("read the directory of secrets: %w", err)
	}
	for _, f := range files {
		if !used[f.Name()] {
			v.discard(f.Name())
		}
	}
	return v, nil
}

// discard deletes a value file that is no longer referenced.
func (v *Vault) discard(file string) {
	if file == "" {
		return
	}
	if err := os.Remove(filepath.Join(v.Dir, file)); err != nil {
		v.Logger.Warn("cannot remove an unused encrypted secret value from disk", "error", err)
	}
}

// tenantOf returns the given tenant or, if it is empty, the default tenant of the caller's jobs. It fails if the caller
// may not access that tenant.
func tenantOf(ctx context.Context, tenant string) (string, error) {
	who := core.PrincipalFrom(ctx)
	tenant = cmp.Or(tenant, who.Within(), jobs.DefaultTenant)
	if err := rights.CheckSecrets(who, tenant); err != nil {
		return "", err
	}
	if tenant == vaultref.Tenant {
		return tenant, nil
	}
	return tenant, core.ValidateID("tenant", tenant)
}

// Set creates or replaces a secret. An empty to.Tenant means the caller's tenant.
func (v *Vault) Set(ctx context.Context, name string, to auth.SecretValue) (auth.SecretInfo, error) {
	tenant, err := tenantOf(ctx, to.Tenant)
	if err == nil {
		err = core.ValidateID("secret", name)
	}
	value, invalid := auth.SecretText(to.Value)
	if err := cmp.Or(err, invalid); err != nil {
		return auth.SecretInfo{}, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	old := v.kept[tenant+"/"+name]
	if old == nil || old.File == "" {
		if v.count(tenant) >= jobs.MaxTenantSecrets {
			return auth.SecretInfo{}, entropy.Errorf(entropy.CodeOverloaded, "tenant %s has reached its limit of %d secrets", tenant, jobs.MaxTenantSecrets).
				WithHint("list them with entropy secret ls, and remove those that are not needed")
		}
	}
	file := entropy.NewID()
	if err := identity.WriteSecretFile(filepath.Join(v.Dir, file), v.Sealer.Seal(sealName(tenant, name, file), value)); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			return auth.SecretInfo{}, entropy.Errorf(entropy.CodeDiskFull, "the control plane's disk is full; nothing was recorded")
		}
		return auth.SecretInfo{}, err
	}
	return v.change(ctx, tenant, name, file)
}

// sealName returns the associated data for encrypting a secret's value. It includes the tenant, name and file, so that
// a value that is swapped with another fails to decrypt.
func sealName(tenant, name, file string) string { return "secret " + tenant + "/" + name + " " + file }

func (v *Vault) count(tenant string) (n int) {
	for _, s := range v.kept {
		if s.Tenant == tenant && s.File != "" {
			n++
		}
	}
	return n
}

// change records in the journal which file now holds a secret's value, and deletes the previous file. An empty file
// name removes the secret. The caller holds the lock.
func (v *Vault) change(ctx context.Context, tenant, name, file string) (auth.SecretInfo, error) {
	old := v.kept[tenant+"/"+name]
	if old == nil {
		old = &auth.Secret{Tenant: tenant, Name: name}
	}
	change, err := old.Set(file, core.PrincipalFrom(ctx).String(), v.Now())
	if err == nil {
		_, err = v.Journal.Append(context.WithoutCancel(ctx), change)
	}
	if err != nil {
		if entropy.ErrorCode(err) != entropy.CodeUnknown { // after CodeUnknown the change may have been journaled, so leave the file for Open to check
			v.discard(file)
		}
		return auth.SecretInfo{}, err
	}
	v.kept[tenant+"/"+name] = change.State.(*auth.Secret)
	v.discard(old.File)
	return info(v.kept[tenant+"/"+name]), nil
}

func info(s *auth.Secret) auth.SecretInfo {
	return auth.SecretInfo{Tenant: s.Tenant, Name: s.Name, SetBy: s.SetBy, SetAt: s.SetAt}
}

// Remove deletes a secret. It fails with CodeNotFound if the secret does not exist.
func (v *Vault) Remove(ctx context.Context, name, tenant string) (auth.SecretInfo, error) {
	tenant, err := tenantOf(ctx, tenant)
	if err != nil {
		return auth.SecretInfo{}, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.missing(tenant, name); err != nil {
		return auth.SecretInfo{}, err
	}
	return v.change(ctx, tenant, name, "")
}

// missing returns an error when there is no such secret. The caller holds the lock.
func (v *Vault) missing(tenant, name string) error {
	if s := v.kept[tenant+"/"+name]; s != nil && s.File != "" {
		return nil
	}
	return entropy.Errorf(entropy.CodeNotFound, "tenant %s has no secret %.64s", tenant, name).
		WithHint("create it with: entropy secret set %.64s --tenant %s", name, tenant)
}

// List returns the secrets that the caller may access, sorted by tenant and name.
func (v *Vault) List(ctx context.Context) []auth.SecretInfo {
	who := core.PrincipalFrom(ctx)
	v.mu.Lock()
	defer v.mu.Unlock()
	list := []auth.SecretInfo{}
	for _, s := range v.kept {
		if s.File != "" && rights.CheckSecrets(who, s.Tenant) == nil {
			list = append(list, info(s))
		}
	}
	slices.SortFunc(list, func(a, b auth.SecretInfo) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// names maps a job's environment variables to the names of the vault secrets that supply their values. It omits secrets
// that are files on the worker.
func names(spec *entropy.JobSpec) map[string]string {
	kept := map[string]string{}
	for variable, ref := range spec.Secrets {
		if !strings.HasPrefix(ref, jobs.SecretFile) {
			kept[variable] = ref
		}
	}
	return kept
}

// Check returns an error if spec refers to a secret that does not exist, or that the caller may not access.
func (v *Vault) Check(ctx context.Context, spec *entropy.JobSpec) error {
	kept := names(spec)
	if len(kept) == 0 {
		return nil
	}
	tenant, err := tenantOf(ctx, cmp.Or(spec.Tenant, jobs.DefaultTenant))
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range kept {
		if err := v.missing(tenant, name); err != nil {
			return err
		}
	}
	return nil
}

// JobSecrets implements [service.SecretWorkerService]. It decrypts the secrets of a job that the calling worker is about
// to start.
func (v *Vault) JobSecrets(ctx context.Context, held entropy.Held) (auth.SecretValues, error) {
	none, who := auth.SecretValues{}, core.PrincipalFrom(ctx)
	attempt := core.Principal{Role: core.RoleJob, Name: string(held.JobID), Token: string(held.AssignmentID)}
	j, err := v.Job(core.WithPrincipal(ctx, attempt), held.JobID) // the control plane has an actor's job in memory for its attempt
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil &&
		(who.Role != core.RoleWorker || !j.Holds(held.AssignmentID) || string(j.Holder(held.AssignmentID)) != who.Name) {
		return none, entropy.Errorf(entropy.CodeSuperseded, "the worker %.64s does not hold the assignment %.64s", who.Name, held.AssignmentID)
	}
	if err != nil {
		return none, err
	}
	values := map[string][]byte{}
	if j.Spec.Actor && v.JobToken != nil {
		token, err := v.JobToken(held)
		if err != nil {
			return none, err
		}
		values[jobs.EnvToken] = []byte(token)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for variable, name := range names(j.LiveSpec()) {
		if err := v.missing(j.TenantName(), name); err != nil {
			return none, err
		}
		if values[variable], err = v.open(v.kept[j.TenantName()+"/"+name]); err != nil {
			return none, err
		}
	}
	return auth.SecretValues{Values: values}, nil
}

// UsedBy returns the values of a job's secrets, so that they can be removed from its output. It reports false if some
// value is unknown, because that secret is a file on the worker or has changed since the job started.
func (v *Vault) UsedBy(j *entropy.Job) (values []string, complete bool) {
	if j.StartedAt == nil {
		return nil, true
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if slices.ContainsFunc(j.Specs(), func(s *entropy.JobSpec) bool { return !maps.Equal(s.Secrets, j.Spec.Secrets) }) {
		return nil, false // an edit has replaced some
	}
	kept := names(&j.Spec)
	for _, name := range kept {
		s := v.kept[j.TenantName()+"/"+name]
		if s == nil || s.File == "" || s.SetAt.After(*j.StartedAt) {
			return nil, false
		}
		value, err := v.open(s)
		if err != nil {
			return nil, false
		}
		values = append(values, string(value))
	}
	return values, len(kept) == len(j.Spec.Secrets)
}

// ClusterSecret returns a secret of the pseudo-tenant "_cluster", for the control plane's own executors. Only admins can
// set these secrets, and no job can have that tenant.
func (v *Vault) ClusterSecret(name string) (string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.missing(vaultref.Tenant, name); err != nil {
		return "", err
	}
	value, err := v.open(v.kept[vaultref.Tenant+"/"+name])
	return string(value), err
}

// open returns the value of a secret.
func (v *Vault) open(s *auth.Secret) ([]byte, error) {
	sealed, err := os.ReadFile(filepath.Join(v.Dir, s.File))
	if errors.Is(err, os.ErrNotExist) {
		return nil, entropy.Errorf(entropy.CodeNotFound, "the value of secret %s of tenant %s is missing from the control plane's disk", s.Name, s.Tenant).
			WithHint("restore the secrets directory from the same backup as the journal, or set the secret again: entropy secret set %s --tenant %s", s.Name, s.Tenant)
	}
	if err != nil {
		return nil, fmt.Errorf("read the secret %s: %w", s.Name, err)
	}
	return v.Sealer.Open(sealName(s.Tenant, s.Name, s.File), strings.TrimSpace(string(sealed)))
}
