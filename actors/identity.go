package actors

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/fleet"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// RegisterLocal is Register for the worker in the control plane's own process. That worker
// cannot be a copy, and its previous boot ended with the control plane's.
func (s *System) RegisterLocal(ctx context.Context, r entropy.Registration) (entropy.Registered, error) {
	return s.register(ctx, &fleet.Register{Registration: r, Local: true})
}

// succeeds reports whether a key has replaced the one that a worker last registered with: an
// admin has freed the name, and this key has joined under it.
func (s *System) succeeds(ctx context.Context, id entropy.WorkerID, keyHash string) (bool, error) {
	if w, ok := s.registry.Info(id); !ok || w.KeyHash == keyHash {
		return false, nil
	}
	d, err := s.cfg.Journal.Document(ctx, entropy.Entity(entropy.KindEnrollment, string(id)))
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return false, nil
	}
	e, ok := d.(*entropy.Enrollment)
	return err == nil && ok && e.KeyHash == keyHash && !e.Revoked, err
}

// copyAlarms reports the copies of a worker.
func copyAlarms(w *entropy.WorkerInfo) (all []entropy.Alarm) {
	for _, c := range w.Copies {
		all = append(all, alarms.New(alarms.WorkerCopy, fmt.Sprintf("%s/%s", w.ID, c),
			"worker %s runs on %s, and a copy on %s was refused: %s", w.ID, w.Host(), c, c.CopyAdvice()))
	}
	return all
}
