package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// With mutual TLS, a worker's certificates are bound to one key: the first certificate records the key, and renewals
// must use it. A worker credential that is intercepted or leaked in a log is therefore useless by itself. Users may
// have several machines, each with its own key, and the journal records each new one.

var _ api.Certificates = (*Tokens)(nil)

// Judge implements [api.Certificates].
func (ts *Tokens) Judge(cert *x509.Certificate, who core.Principal) identity.Judgment {
	holder := auth.TokenURI(ts.conf.ClusterID, tokenOf(who))
	if who.KeyHash != "" {
		holder = auth.WorkerURI(ts.conf.ClusterID, entropy.WorkerID(who.Name))
	}
	return ts.conf.Authority.Judge(cert, holder, ts.conf.Now())
}

// tokenOf returns the ID of the token that a principal presented.
func tokenOf(who core.Principal) string {
	if who.Role == core.RolePerson {
		return who.Token
	}
	if who.Role == core.RoleJob {
		return "job-" + who.Token
	}
	return who.Name
}

// JobToken returns the token with which one attempt of an actor job calls the API.
func (ts *Tokens) JobToken(attempt entropy.Held) (string, error) {
	secret, err := ts.conf.Auth.JobToken(attempt.JobID, attempt.AssignmentID)
	return ts.ticket(secret), err
}

// Certify implements [api.Certificates].
func (ts *Tokens) Certify(ctx context.Context, r auth.CertificateRequest) (auth.Certificate, error) {
	request, err := identity.ParseRequest(r.CSR)
	if err != nil {
		return auth.Certificate{}, err
	}
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob { // a job's certificate is useless once its attempt ends, so the key is not recorded
		cert, until, err := ts.conf.Authority.IssueClient(request, auth.TokenURI(ts.conf.ClusterID, tokenOf(who)), auth.CertificateLife, ts.conf.Now())
		return auth.Certificate{Certificate: cert, NotAfter: until, CA: ts.conf.Authority.Bundle()}, err
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t, now := ts.tokens[tokenOf(core.PrincipalFrom(ctx))], ts.conf.Now()
	if t == nil {
		return auth.Certificate{}, entropy.Errorf(entropy.CodeForbidden, "a token is required to request a certificate").
			WithHint("a worker gets its certificate when it joins")
	}
	if !slices.Contains(t.Devices, request.Key) {
		if len(t.Devices) >= auth.MaxTokenKeys {
			return auth.Certificate{}, entropy.Errorf(entropy.CodeForbidden, "token %s has reached its limit of %d machines", t.ID, len(t.Devices)).
				WithHint("create another token; to see when each machine first used this one, run: entropy events --entity token:%s", t.ID)
		}
		change, err := t.Change(auth.TokenCertified, auth.TokenUse{KeyHash: request.Key, Principal: core.PrincipalFrom(ctx).String()}, now)
		if err == nil {
			err = ts.record(ctx, change)
		}
		if err != nil {
			return auth.Certificate{}, err
		}
	}
	cert, until, err := ts.conf.Authority.IssueClient(request, auth.TokenURI(ts.conf.ClusterID, t.ID), cmp.Or(r.TTL.D(), auth.CertificateLife), now)
	return auth.Certificate{Certificate: cert, NotAfter: until, CA: ts.conf.Authority.Bundle()}, err
}

// certifyWorker issues a certificate to an enrolled worker. If the key has changed or the last certificate expired
// too long ago, a join token is required to confirm that this is the same machine. The caller holds the lock.
func (ts *Tokens) certifyWorker(ctx context.Context, who api.Joining) (string, error) {
	request, err := identity.ParseRequest(who.CSR)
	if err != nil {
		return "", err
	}
	e, err := ts.enrollment(ctx, who.Worker)
	if err != nil {
		return "", err
	}
	now := ts.conf.Now()
	var changes []core.Change
	if why := refusal(e, request.Key, now); why != nil {
		t := ts.tokens[who.Token]
		if t == nil || t.Role != core.RoleJoin || t.State(now) != auth.TokenActive {
			return "", why
		}
		used, err := t.Change(auth.TokenUsed, auth.TokenUse{Worker: who.Worker, KeyHash: who.KeyHash}, now)
		if err != nil {
			return "", err
		}
		changes = append(changes, used)
	}
	cert, until, err := ts.conf.Authority.IssueClient(request, auth.WorkerURI(ts.conf.ClusterID, who.Worker), auth.CertificateLife, now)
	if err != nil {
		return "", err
	}
	issued, err := e.Certify(request.Key, until, now)
	if err != nil {
		return "", err
	}
	return cert, ts.record(ctx, append(changes, issued)...)
}

// refusal returns the reason that a worker needs a join token to get a certificate, or nil if it does not.
func refusal(e *auth.Enrollment, key string, now time.Time) *entropy.Error {
	switch {
	case e.CertKey == "":
		return nil
	case e.CertKey != key:
		return entropy.Errorf(entropy.CodeForbidden, "the certificates of worker %s were issued for a different key", e.ID).
			WithHint("copy %s from the old data directory, or start the worker with --token-file and a valid join token", identity.ClientKeyFile)
	case now.After(e.CertUntil.Add(auth.CertificateGrace)):
		return entropy.Errorf(entropy.CodeForbidden, "the last certificate of worker %s expired at %s, too long ago to renew automatically",
			e.ID, e.CertUntil.UTC().Format(time.RFC3339)).
			WithHint("start the worker with --token-file and a valid join token; create one with: entropy token create --role join --uses 1")
	}
	return nil
}
