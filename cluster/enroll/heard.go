package enroll

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Tell wraps a worker service so that its replies announce the current keyring and CA versions. The wrapper also
// records the versions that each worker reports.
func Tell(workers service.WorkerService, k *Keyring, a *Authority) service.WorkerService {
	return rotationAnnouncer{workers, k, a}
}

// rotationAnnouncer is the wrapper that [Tell] returns.
type rotationAnnouncer struct {
	service.WorkerService
	keyring   *Keyring
	authority *Authority
}

// Register implements [service.WorkerService].
func (t rotationAnnouncer) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	reply, err := t.WorkerService.Register(ctx, r)
	if err == nil {
		reply.Keyring, reply.Authority = t.keyring.recordVersion(reply.WorkerID, r.Keyring), t.authority.version()
	}
	return reply, err
}

// Heartbeat implements [service.WorkerService].
func (t rotationAnnouncer) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	reply, err := t.WorkerService.Heartbeat(ctx, h)
	if err == nil {
		id := entropy.WorkerID(core.PrincipalFrom(ctx).Name)
		reply.Keyring, reply.Authority = t.keyring.recordVersion(id, h.Keyring), t.authority.recordVersion(id, h.Authority)
	}
	return reply, err
}
