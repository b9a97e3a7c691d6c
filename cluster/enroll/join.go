package enroll

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
)

// Join implements [api.Tokens].
func (ts *Tokens) Join(ctx context.Context, who api.Joining) (auth.Joined, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	answer, err := ts.join(ctx, who)
	if err == nil && who.CSR != "" {
		answer.Certificate, err = ts.certifyWorker(ctx, who)
	}
	if err != nil {
		return auth.Joined{}, err
	}
	return answer, nil
}

// join enrolls a new worker, or repeats the response for an enrolled one.
func (ts *Tokens) join(ctx context.Context, who api.Joining) (auth.Joined, error) {
	answer := auth.Joined{ClusterID: ts.conf.ClusterID, WorkerID: who.Worker, ClusterKey: ts.conf.Keyring.Current().Shared()}
	ts.conf.Authority.addCurrentCA(&answer)
	known, host, err := ts.keyOf(ctx, who.Worker)
	switch {
	case err != nil:
		return auth.Joined{}, err
	case ts.revoked(who.Worker, who.KeyHash):
		return auth.Joined{}, ts.refuse(ctx, who, errKeyRevoked(who.Worker))
	case known == who.KeyHash:
		ts.conf.Keyring.recordVersion(who.Worker, who.Keyring)
		return answer, nil // a repeat: the first response was lost, or the worker is refreshing its data
	case known != "":
		return auth.Joined{}, ts.refuse(ctx, who,
			entropy.Errorf(entropy.CodeConflict, "a worker named %s has already joined with a different key (host %s)", who.Worker, host).
				WithHint("%s", nameTakenHint(who.Worker)))
	}
	t, now := ts.tokens[who.Token], ts.conf.Now()
	if t == nil {
		return auth.Joined{}, entropy.Errorf(entropy.CodeUnauthorized, "a join token is required").
			WithHint("get one from an admin: entropy token create --role join")
	}
	if state := t.State(now); state != auth.TokenActive {
		return auth.Joined{}, ts.refuse(ctx, who,
			entropy.Errorf(entropy.CodeForbidden, "the join token is %s: %d of %d workers have joined with it", state, t.Uses, t.MaxUses).
				WithHint("get another from an admin: entropy token create --role join"))
	}
	if len(ts.enrolled) >= maxEnrolled {
		return auth.Joined{}, ts.refuse(ctx, who, entropy.Errorf(entropy.CodeForbidden, "the cluster has reached its limit of %d joined workers", maxEnrolled).
			WithHint("revoke the join tokens that are no longer needed (entropy token ls), and find out who is using them"))
	}
	used, err := t.Change(auth.TokenUsed, auth.TokenUse{Worker: who.Worker, KeyHash: who.KeyHash}, now)
	if err != nil {
		return auth.Joined{}, err
	}
	enrolled, err := ts.enrolling(auth.Enrollment{ID: who.Worker, KeyHash: who.KeyHash, Token: t.ID, Hostname: who.Hostname,
		JoinedAt: now.UTC().Truncate(time.Millisecond)})
	if err != nil {
		return auth.Joined{}, err
	}
	if err := ts.record(ctx, used, enrolled); err != nil {
		return auth.Joined{}, err
	}
	ts.conf.Logger.Info("a worker joined", "worker", who.Worker, "token", t.ID, "host", who.Hostname)
	return answer, nil
}

// keyOf returns the key hash and host name registered for a worker's name. The hash is "" if the name is free.
func (ts *Tokens) keyOf(ctx context.Context, id entropy.WorkerID) (hash, host string, err error) {
	if e := ts.enrolled[id]; e != nil {
		if e.Freed {
			return "", "", nil
		}
		return e.KeyHash, e.Hostname, nil
	}
	w, err := ts.conf.Journal.Worker(ctx, id) // registered by an earlier release, or in the control plane's process
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	return w.KeyHash, w.Hostname, nil
}

// refuse journals a rejected join for auditing, subject to a rate limit, and returns the given error unchanged.
func (ts *Tokens) refuse(ctx context.Context, who api.Joining, why *entropy.Error) error {
	t, now := ts.tokens[who.Token], ts.conf.Now()
	last, before := ts.refused[who.Token]
	if t == nil || before && now.Sub(last) < refusalEvery && !now.Before(last) {
		return why
	}
	ts.conf.Logger.Warn("a join was refused", "worker", who.Worker, "host", who.Hostname, "token", who.Token, "reason", why.Message)
	change, err := t.Change(auth.TokenRefused, auth.TokenUse{Worker: who.Worker, KeyHash: who.KeyHash, Reason: why.Message}, now)
	if err == nil {
		err = ts.record(ctx, change)
	}
	if err != nil {
		ts.conf.Logger.Warn("cannot record the refused join in the journal", "error", err)
		return why
	}
	ts.refused[who.Token] = now
	return why
}

// checkNameFree returns an error if a worker's name is taken by another key or the key was revoked. The error omits details,
// because the caller is unauthenticated.
func (ts *Tokens) checkNameFree(ctx context.Context, id entropy.WorkerID, keyHash string) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	_, err := ts.ownsName(ctx, id, keyHash)
	return err
}

// ownsName reports whether a worker's name already belongs to keyHash. It fails if the name belongs to another key, or
// if the key was revoked.
func (ts *Tokens) ownsName(ctx context.Context, id entropy.WorkerID, keyHash string) (bool, error) {
	known, _, err := ts.keyOf(ctx, id)
	if err == nil && known != "" && known != keyHash {
		err = entropy.Errorf(entropy.CodeConflict, "a worker named %s has already joined with a different key", id).
			WithHint("%s", nameTakenHint(id))
	}
	if err == nil && ts.revoked(id, keyHash) {
		err = errKeyRevoked(id)
	}
	return known != "", err
}

// enroll records that a user admitted a worker by pairing. Repeating it with the same key has no effect.
func (ts *Tokens) enroll(ctx context.Context, id entropy.WorkerID, keyHash, hostname string) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if mine, err := ts.ownsName(ctx, id, keyHash); err != nil || mine {
		return err
	}
	if len(ts.enrolled) >= maxEnrolled {
		return entropy.Errorf(entropy.CodeForbidden, "the cluster has reached its limit of %d joined workers", maxEnrolled)
	}
	change, err := ts.enrolling(auth.Enrollment{ID: id, KeyHash: keyHash, PairedBy: core.PrincipalFrom(ctx).String(), Hostname: hostname,
		JoinedAt: ts.conf.Now().UTC().Truncate(time.Millisecond)})
	if err != nil {
		return err
	}
	return ts.record(ctx, change)
}
