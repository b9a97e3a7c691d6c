package enroll

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// revoked reports whether a key of a worker was revoked.
func (ts *Tokens) revoked(id entropy.WorkerID, keyHash string) bool {
	e := ts.enrolled[id]
	return e != nil && (e.Revoked && e.KeyHash == keyHash || slices.Contains(strings.Fields(e.FormerKeys), keyHash))
}

// nameTakenHint is the advice for a worker whose name belongs to another key.
func nameTakenHint(id entropy.WorkerID) string {
	return "if this machine replaces that one, have an admin free the name with `entropy worker rm " + string(id) +
		"`; otherwise run entropy worker reset-identity here and join with another --name"
}

// enrolling returns the change that enrolls a worker under a new or freed name.
func (ts *Tokens) enrolling(e auth.Enrollment) (core.Change, error) {
	if freed := ts.enrolled[e.ID]; freed != nil {
		return freed.Replace(e)
	}
	return auth.NewEnrollment(e)
}

func errKeyRevoked(id entropy.WorkerID) *entropy.Error {
	return entropy.Errorf(entropy.CodeForbidden, "the key of worker %s was revoked", id).
		WithHint("to add the machine again, run entropy worker reset-identity on it, then join with a new token; it needs another --name unless it was removed")
}

// RevokeWorker implements [api.Tokens]. A worker that joined under an earlier release first gets an enrollment
// record. An in-process worker has no credential, and cannot be revoked.
func (ts *Tokens) RevokeWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error) {
	return ts.endWorker(ctx, id, false)
}

// RemoveWorker implements [api.Tokens].
func (ts *Tokens) RemoveWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error) {
	return ts.endWorker(ctx, id, true)
}

// endWorker revokes a worker's key, and frees its name if asked to.
func (ts *Tokens) endWorker(ctx context.Context, id entropy.WorkerID, free bool) (auth.RevokedWorker, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	hash, _, err := ts.keyOf(ctx, id)
	switch {
	case err != nil:
		return auth.RevokedWorker{}, err
	case hash == "" && ts.enrolled[id] == nil:
		return auth.RevokedWorker{}, entropy.Errorf(entropy.CodeNotFound, "no worker named %s has joined", id).WithHint("list workers with: entropy workers")
	case ts.conf.Keyring.Local(id):
		return auth.RevokedWorker{}, entropy.Errorf(entropy.CodeConflict, "worker %s runs in the control plane's own process", id).
			WithHint("stop the control plane and start it with entropy control, which runs no worker")
	}
	e, err := ts.enrollment(ctx, id)
	if err != nil {
		return auth.RevokedWorker{}, err
	}
	end, done := e.Revoke, e.Revoked
	if free {
		end, done = e.Free, e.Freed
	}
	if !done {
		change, err := end(core.PrincipalFrom(ctx).String(), ts.conf.Now())
		if err == nil {
			err = ts.record(ctx, change)
		}
		if err != nil {
			return auth.RevokedWorker{}, err
		}
		ts.conf.Logger.Warn("a worker's key was revoked", "worker", id, "name_freed", free, "by", core.PrincipalFrom(ctx))
	}
	return auth.RevokedWorker{WorkerID: id, Hostname: e.Hostname, JoinedAt: e.JoinedAt}, nil
}

// BindWorker implements [api.Tokens].
func (ts *Tokens) BindWorker(ctx context.Context, id entropy.WorkerID, public [ed25519.PublicKeySize]byte) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	e, err := ts.enrollment(ctx, id)
	signer := base64.RawURLEncoding.EncodeToString(public[:])
	if err != nil || e.Signer == signer {
		return err
	}
	change, err := e.Bind(signer, ts.conf.Now())
	if err != nil {
		return err
	}
	return ts.record(ctx, change)
}

// enrollment returns a worker's enrollment record, creating it if the worker joined under an earlier release. The
// caller holds the lock.
func (ts *Tokens) enrollment(ctx context.Context, id entropy.WorkerID) (*auth.Enrollment, error) {
	if e := ts.enrolled[id]; e != nil {
		return e, nil
	}
	hash, host, err := ts.keyOf(ctx, id)
	if err != nil {
		return nil, err
	}
	made, err := auth.NewEnrollment(auth.Enrollment{ID: id, KeyHash: hash, Hostname: host, JoinedAt: ts.conf.Now().UTC().Truncate(time.Millisecond)})
	if err == nil {
		err = ts.record(ctx, made)
	}
	return ts.enrolled[id], err
}
