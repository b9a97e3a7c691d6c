package fabric

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/vault"
)

// secretsDir, in the data directory, holds the encrypted values of secrets.
const secretsDir = "secrets"

func (c *Control) openVault(ctx context.Context, sealer *identity.Sealer) (err error) {
	c.vault, err = vault.Open(ctx, vault.Config{Dir: c.dir.Join(secretsDir), Journal: c.journal, Sealer: sealer, JobToken: c.tokens.JobToken, Logger: c.cfg.Logger,
		Job: func(ctx context.Context, id entropy.JobID) (*entropy.Job, error) { return c.system.Job(ctx, id) }})
	return err
}

// inProcessWorkers implements the worker protocol for a worker in this process.
type inProcessWorkers struct {
	*actors.System
	entropy.SecretWorkerService
}
