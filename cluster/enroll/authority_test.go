package enroll

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

func pinOf(t *testing.T, text string) string {
	t.Helper()
	cert, err := identity.ParseCertificate("the answer", text)
	if err != nil {
		t.Fatal(err)
	}
	return identity.PinOf(cert)
}

// proves S-3: each phase of a CA rotation is idempotent, records who requested it, and takes effect only once it is
// journaled. A worker that joins again gets the current CA.
func TestAuthorityIsRotated(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)
	j := new(memory)
	ts := newTokens(t, j, func() time.Time { return now })
	a, ctx := ts.conf.Authority, core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "x"})
	phase := func(p auth.AuthorityPhase) (auth.AuthorityState, error) {
		now = now.Add(time.Hour)
		return a.Rotate(ctx, auth.AuthorityRotationRequest{Phase: p})
	}
	if _, err := phase(auth.AuthorityFinish); entropy.ErrorCode(err) != entropy.CodeConflict || entropy.AsError(err).Hint == "" {
		t.Errorf("nothing is under way: %v", err)
	}
	made, err := ts.Create(ctx, auth.TokenSpec{Role: core.RoleJoin})
	if err != nil {
		t.Fatal(err)
	}
	who := api.Joining{Token: made.ID, Worker: "w1", KeyHash: identity.Hash("w1's")}
	joined, err := ts.Join(ctx, who)
	if err != nil {
		t.Fatal(err)
	}
	first := a.Pin()
	j.full = true
	if _, err := phase(auth.AuthorityStart); !errors.Is(err, errFull) {
		t.Errorf("a phase that is not journaled: %v", err)
	}
	j.full = false
	started, err := phase(auth.AuthorityStart)
	again, err2 := phase(auth.AuthorityStart)
	if err != nil || err2 != nil || started.Next == "" || again.Next != started.Next || started.Pin != first || started.StartedBy != "admin:x" || !again.StartedAt.Equal(*started.StartedAt) {
		t.Errorf("%+v %v, again %+v %v", started, err, again, err2)
	}
	j.full = true
	if _, err := phase(auth.AuthorityFinish); !errors.Is(err, errFull) || a.Pin() != first {
		t.Errorf("a takeover that is not journaled: %v, in force is %s", err, a.Pin())
	}
	j.full = false
	ended, err := phase(auth.AuthorityFinish)
	again, err2 = phase(auth.AuthorityFinish)
	if err != nil || err2 != nil || ended.Pin != started.Next || ended.Next != "" || len(ended.Former) != 1 || ended.Former[0].Pin != first || again.Pin != ended.Pin {
		t.Errorf("%+v %v, again %+v %v", ended, err, again, err2)
	}
	if n := len(j.events[core.Entity(auth.KindAuthority, auth.AuthorityID)]); n != 2 {
		t.Errorf("%d events are journaled, want 2", n)
	}
	if told, err := ts.Join(ctx, who); err != nil || pinOf(t, joined.CA) != first || pinOf(t, told.CA) != ended.Pin || told.Authority != 2 {
		t.Errorf("a worker that follows it: %+v %v", told, err)
	}
	if told, err := ts.Join(ctx, api.Joining{Token: made.ID, Worker: "w2", KeyHash: identity.Hash("w2's")}); err != nil || pinOf(t, told.CA) != ended.Pin {
		t.Errorf("a new worker: %+v %v", told, err)
	}
}

// request returns a certificate signing request for a new key.
func request(t *testing.T) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// proves S-3: a worker's certificates are bound to one key. That key can renew a certificate for thirty days after it
// expires, even across a restart. A later renewal, or one with another key, requires a join token. A revoked worker
// gets no certificate.
func TestCertificatesOfWorkers(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)
	j := new(memory)
	clock := func() time.Time { return now }
	ts := newTokens(t, j, clock)
	made, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RoleJoin, Uses: 3})
	if err != nil {
		t.Fatal(err)
	}
	own, other := request(t), request(t)
	ask := func(token, csr string) error {
		joined, err := ts.Join(t.Context(), api.Joining{Token: token, Worker: "w1", KeyHash: identity.Hash("w1's"), CSR: csr})
		if (joined.Certificate == "") == (err == nil) {
			t.Errorf("the answer %+v and the error %v", joined, err)
		}
		return err
	}
	refused := func(what string, err error) {
		t.Helper()
		if entropy.ErrorCode(err) != entropy.CodeForbidden || !strings.Contains(err.Error(), "--token-file") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := ask(made.ID, own); err != nil {
		t.Fatalf("at joining: %v", err)
	}
	refused("by its credential and another key", ask("", other))
	now = now.Add(auth.CertificateLife + auth.CertificateGrace - time.Hour)
	ts = newTokens(t, j, clock)
	if err := ask("", own); err != nil {
		t.Errorf("within the grace: %v", err)
	}
	now = now.Add(auth.CertificateLife + auth.CertificateGrace + time.Hour)
	refused("after the grace", ask("", own))
	if err := ask(made.ID, own); err != nil {
		t.Errorf("after the grace, with a join token: %v", err)
	}
	if err := ask(made.ID, other); err != nil {
		t.Errorf("another key, with a join token: %v", err)
	}
	refused("a join token that is used up", ask(made.ID, own))
	if _, err := ts.RevokeWorker(t.Context(), "w1"); err != nil {
		t.Fatal(err)
	}
	if err := ask("", other); err == nil || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("revoked: %v", err)
	}
}

// proves S-3: each machine that uses a token is journaled once, and the number of machines per token is limited.
func TestCertificatesOfPeople(t *testing.T) {
	t.Parallel()
	j := new(memory)
	ts := newTokens(t, j, time.Now)
	made, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RolePerson, Name: "alice", Level: core.RoleUser})
	if err != nil {
		t.Fatal(err)
	}
	alice := core.Principal{Role: core.RolePerson, Name: "alice", Level: core.RoleUser, Token: made.ID}
	ctx := core.WithPrincipal(t.Context(), alice)
	laptop := request(t)
	for range 3 {
		got, err := ts.Certify(ctx, auth.CertificateRequest{CSR: laptop})
		if err != nil {
			t.Fatal(err)
		}
		block, _ := pem.Decode([]byte(got.Certificate))
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil || !ts.Judge(cert, alice).Good || ts.Judge(cert, core.Principal{Role: core.RoleAdmin, Name: "x"}).Good {
			t.Errorf("%v: it is not hers alone", err)
		}
	}
	if n := len(j.events[core.Entity(core.KindToken, made.ID)]); n != 2 {
		t.Errorf("%d events of the token, want that it was made, and one machine", n)
	}
	for i := range auth.MaxTokenKeys {
		if _, err = ts.Certify(ctx, auth.CertificateRequest{CSR: request(t)}); (err == nil) != (i < auth.MaxTokenKeys-1) {
			t.Fatalf("machine %d: %v", i+2, err)
		}
	}
	if _, err := ts.Certify(t.Context(), auth.CertificateRequest{CSR: laptop}); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("nobody: %v", err)
	}
}
