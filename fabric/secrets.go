package fabric

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/vault"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/settings/vaultref"
)

// secretsDir, in the data directory, holds the encrypted values of secrets.
const secretsDir = "secrets"

func (c *Control) openVault(ctx context.Context, sealer *identity.Sealer) (err error) {
	if c.variables, err = sealed.NewBox(c.store, sealer.Derive); err != nil {
		return err
	}
	c.vault, err = vault.Open(ctx, vault.Config{Dir: c.dir.Join(secretsDir), Journal: c.journal, Sealer: sealer, JobToken: c.tokens.JobToken, Logger: c.cfg.Logger,
		Job: func(ctx context.Context, id entropy.JobID) (*entropy.Job, error) { return c.system.Job(ctx, id) }})
	return err
}

// bindSecrets connects the executors' vault references to this control plane's vault, and notes all references.
func (c *Control) bindSecrets(executors *all.Config) {
	c.vaultRefs = vaultref.Open(func(name string) (string, error) { return c.vault.ClusterSecret(name) })
	c.secretChecks = make(map[string]func() error)
	replaceSecrets(reflect.ValueOf(executors), func(ref string) string {
		bound := c.vaultRefs.Bind(ref)
		check := func() error {
			_, err := builtin.Secret(bound).Read()
			return err
		}
		if strings.HasPrefix(ref, "file:") { // a hung mount must not hang the status
			check = replica.Recent(check)
		}
		c.secretChecks[ref] = check
		return bound
	})
}

// replaceSecrets replaces each valid [builtin.Secret] in the structs and maps below v.
func replaceSecrets(v reflect.Value, replace func(string) string) {
	switch v = reflect.Indirect(v); {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[builtin.Secret]() && builtin.Secret(v.String()).Validate() == nil:
		v.SetString(replace(v.String()))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			replaceSecrets(field, replace)
		}
	case v.Kind() == reflect.Map:
		for _, key := range v.MapKeys() {
			item := reflect.New(v.Type().Elem()).Elem()
			item.Set(v.MapIndex(key))
			replaceSecrets(item, replace)
			v.SetMapIndex(key, item)
		}
	}
}

// secretAlarms returns an alarm for each secret of the executors that this host cannot read.
func (c *Control) secretAlarms() (missing []service.Alarm) {
	for _, ref := range slices.Sorted(maps.Keys(c.secretChecks)) {
		if err := c.secretChecks[ref](); err != nil {
			a := alarms.New(alarms.SecretMissing, ref, "the secret %s, which notifications or executors need, is missing or unreadable", ref)
			a.Hint = cmp.Or(entropy.AsError(err).Hint, "provide it on the control plane's host, or use a vault reference; see docs/actions/executors.md")
			missing = append(missing, a)
		}
	}
	return missing
}

// workerVault gives a worker in this process its jobs' secrets.
type workerVault struct {
	vault  service.SecretWorkerService
	worker core.Principal
}

func (v workerVault) JobSecrets(ctx context.Context, assignment entropy.Held) (auth.SecretValues, error) {
	return v.vault.JobSecrets(core.WithPrincipal(ctx, v.worker), assignment)
}
