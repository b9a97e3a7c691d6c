package enroll

import (
	"context"

	"github.com/entropy-fabric/entropy"
)

// Tell wraps a worker service so that its replies announce the current keyring and CA versions. The wrapper also
// records the versions that each worker reports.
func Tell(workers entropy.WorkerService, k *Keyring, a *Authority) entropy.WorkerService {
	return rotationAnnouncer{workers, k, a}
}

// rotationAnnouncer is the wrapper that [Tell] returns.
type rotationAnnouncer struct {
	entropy.WorkerService
	keyring   *Keyring
	authority *Authority
}

// Register implements [entropy.WorkerService].
func (t rotationAnnouncer) Register(ctx context.Context, r entropy.Registration) (entropy.Registered, error) {
	reply, err := t.WorkerService.Register(ctx, r)
	if err == nil {
		reply.Keyring, reply.Authority = t.keyring.recordVersion(reply.WorkerID, r.Keyring), t.authority.version()
	}
	return reply, err
}

// Heartbeat implements [entropy.WorkerService].
func (t rotationAnnouncer) Heartbeat(ctx context.Context, h entropy.Heartbeat) (entropy.HeartbeatReply, error) {
	reply, err := t.WorkerService.Heartbeat(ctx, h)
	if err == nil {
		id := entropy.WorkerID(entropy.PrincipalFrom(ctx).Name)
		reply.Keyring, reply.Authority = t.keyring.recordVersion(id, h.Keyring), t.authority.recordVersion(id, h.Authority)
	}
	return reply, err
}
