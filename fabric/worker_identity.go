package fabric

import (
	"context"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// DefaultWorkerName returns the name that is recorded in the worker's key file in dataDir. If there is no key yet, it
// returns the host name.
func DefaultWorkerName(dataDir string) (entropy.WorkerID, error) {
	// Ignore an unreadable or damaged key here; OpenWorker reports it.
	if secret, err := identity.ReadSecretFile(filepath.Join(dataDir, identity.WorkerKeyFile)); err == nil {
		if key, err := identity.Parse(secret); err == nil && key.Role == core.RoleWorker {
			return entropy.WorkerID(key.ID), nil
		}
	}
	host, err := os.Hostname()
	if err != nil {
		return "", entropy.Errorf(entropy.CodeInvalid, "cannot determine the host name: %v", err).WithHint("set the worker's name with --name")
	}
	if err := core.ValidateID("worker name", host); err != nil {
		return "", entropy.AsError(err).WithHint("set the worker's name with --name, as in --name lab-3")
	}
	return entropy.WorkerID(host), nil
}

// inProcessWorkers implements the worker protocol for a worker in this process.
type inProcessWorkers struct{ *actors.System }

// Register implements [service.WorkerService].
func (n inProcessWorkers) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	return n.RegisterLocal(ctx, r)
}
