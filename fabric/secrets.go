package fabric

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/vault"
)

// secretsDir, in the data directory, holds the sealed values of secrets.
const secretsDir = "secrets"

func (c *Control) openVault(ctx context.Context, sealer *identity.Sealer) (err error) {
	c.vault, err = vault.Open(ctx, vault.Config{Dir: c.dir.Join(secretsDir), Journal: c.journal, Sealer: sealer, JobToken: c.tokens.JobToken, Logger: c.cfg.Logger,
		Job: func(ctx context.Context, id entropy.JobID) (*entropy.Job, error) { return c.system.Job(ctx, id) }})
	return err
}

// nearWorkers is the worker protocol for a worker in this process.
type nearWorkers struct {
	*actors.System
	entropy.SecretWorkerService
}

// plainJobs is the service on which actions act. Who may ask for an action is not who may
// read a secret, so no action submits a job with one. A job that runs again keeps its own.
type plainJobs struct{ entropy.Service }

// Submit implements [entropy.Service].
func (p plainJobs) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	for i := range subs {
		if len(subs[i].Spec.Secrets) > 0 {
			return nil, entropy.Errorf(entropy.CodeForbidden, "an action cannot submit a job that uses secrets").
				WithHint("submit the job yourself, or create a schedule and let the action rerun its last job")
		}
	}
	return p.Service.Submit(ctx, subs)
}
