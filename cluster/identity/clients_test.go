package identity_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// handshake runs a TLS handshake between the two configurations, using the client's session cache if it has one. It
// returns the connection state and any error from either side.
func handshake(t *testing.T, server, client *tls.Config) (tls.ConnectionState, error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	type side struct {
		state tls.ConnectionState
		err   error
	}
	served := make(chan side, 1)
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			served <- side{err: err}
			return
		}
		defer conn.Close()
		s := tls.Server(conn, server)
		err = s.HandshakeContext(t.Context())
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		served <- side{s.ConnectionState(), err}
	}()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := tls.Client(conn, client)
	err = c.HandshakeContext(t.Context())
	if err == nil {
		_, err = c.Read(make([]byte, 1)) // in TLS 1.3 a refusal comes after the client's handshake
	}
	other := <-served
	return other.state, errors.Join(err, other.err)
}

// issuer returns a function that issues certificates for one worker and counts its calls.
func issuer(s *identity.Succession, now func() time.Time, calls *int) func(context.Context, string) (string, error) {
	return func(_ context.Context, csr string) (string, error) {
		*calls++
		r, err := identity.ParseRequest(csr)
		if err != nil {
			return "", err
		}
		cert, _, err := s.IssueClient(r, auth.WorkerURI("c1", "w1"), auth.CertificateLife, now())
		return cert, err
	}
}

// proves S-3: a client fetches its certificate when a server first asks for one, and caches it. It renews the
// certificate after two thirds of its lifetime, during a CA rotation, and when an earlier process left an expired one.
func TestClientCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	s := openSuccession(t, t.TempDir(), "", "")
	now := time.Now()
	clock, calls, dir := func() time.Time { return now }, 0, t.TempDir()
	fresh := func() *identity.ClientCertificate { // simulates a restart; a running client would not check the age of a certificate it just got
		return &identity.ClientCertificate{KeyFile: filepath.Join(dir, "client.key"), CertFile: filepath.Join(dir, "client.pem"), Fetch: issuer(s, clock, &calls), Now: clock}
	}
	conf := identity.NewServerCertificate(s, func() []string { return []string{"lab1"} }, nil).Config()
	conf.Time = clock
	server := s.AskClients(conf, true)
	show := func(what string, want int) *x509.Certificate {
		t.Helper()
		state, err := handshake(t, server, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: fresh().Get})
		if err != nil || calls != want {
			t.Fatalf("%s: %v, %d certificates were issued, want %d", what, err, calls, want)
		}
		return state.PeerCertificates[0]
	}
	first := show("at first", 1)
	if show("again", 1).SerialNumber.Cmp(first.SerialNumber) != 0 {
		t.Error("the certificate was not kept")
	}
	renew := identity.RenewAt(first)
	if part := renew.Sub(now).Hours() / auth.CertificateLife.Hours(); part < 0.56 || part > 0.67 {
		t.Errorf("it is renewed after %.2f of its life", part)
	}
	now = renew.Add(-time.Minute)
	show("shortly before two thirds", 1)
	now = renew.Add(time.Minute)
	second := show("after two thirds", 2)
	if string(second.RawSubjectPublicKeyInfo) != string(first.RawSubjectPublicKeyInfo) {
		t.Error("the key was replaced too")
	}
	if _, err := s.Prepare(time.Now()); err != nil {
		t.Fatal(err)
	}
	third := show("when another authority is to take over", 3)
	if err := s.Promote(); err != nil {
		t.Fatal(err)
	}
	if show("after the takeover", 3).SerialNumber.Cmp(third.SerialNumber) != 0 {
		t.Error("the certificate was not of the next authority")
	}
	if j := s.Judge(third, auth.WorkerURI("c1", "w1"), now); !j.Good || !j.Fresh {
		t.Errorf("%+v", j)
	}
	for why, j := range map[string]identity.Judgment{
		"another holder":    s.Judge(third, auth.WorkerURI("c1", "w2"), now),
		"none":              s.Judge(nil, auth.WorkerURI("c1", "w1"), now),
		"it has ended":      s.Judge(third, auth.WorkerURI("c1", "w1"), third.NotAfter.Add(time.Second)),
		"its authority has": s.Judge(second, auth.WorkerURI("c1", "w1"), now),
	} {
		if j.Good || j.Fresh {
			t.Errorf("%s: %+v", why, j)
		}
	}
}

// proves S-5, attack 12: a certificate from the old CA is valid until the rotation finishes. After that the handshake
// fails, even for a resumed session. It also fails for an expired certificate, one from an unknown CA, or a missing one
// if one is required.
func TestClientCertificatesRefused(t *testing.T) {
	t.Parallel()
	s, stranger := openSuccession(t, t.TempDir(), "", ""), openSuccession(t, t.TempDir(), "", "")
	now, calls := time.Now(), 0
	clock := func() time.Time { return now }
	own := func(s *identity.Succession, at time.Time) *tls.Config {
		t.Helper()
		dir := t.TempDir()
		c := &identity.ClientCertificate{KeyFile: filepath.Join(dir, "k"), CertFile: filepath.Join(dir, "c"), Fetch: issuer(s, func() time.Time { return at }, &calls)}
		if err := c.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		pair, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			t.Fatal(err)
		}
		// GetClientCertificate presents this certificate, whichever CAs the server asks for.
		return &tls.Config{InsecureSkipVerify: true, ServerName: "lab1", ClientSessionCache: tls.NewLRUClientSessionCache(8),
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }}
	}
	conf := identity.NewServerCertificate(s, func() []string { return []string{"lab1"} }, nil).Config()
	for _, required := range []bool{true, false} {
		server := s.AskClients(conf, required)
		old := own(s, clock())
		for what, c := range map[string]struct {
			conf *tls.Config
			ok   bool
		}{
			"a good one": {old, true}, "a stranger's": {own(stranger, now), false}, "one that has ended": {own(s, now.AddDate(-1, 0, 0)), false},
			"one from next year": {own(s, now.AddDate(1, 0, 0)), false}, "none": {&tls.Config{InsecureSkipVerify: true}, !required},
		} {
			if _, err := handshake(t, server, c.conf); (err == nil) != c.ok {
				t.Errorf("required=%v, %s: %v", required, what, err)
			}
		}
		if _, err := s.Prepare(now); err != nil {
			t.Fatal(err)
		}
		if state, err := handshake(t, server, old); err != nil || state.DidResume {
			t.Errorf("required=%v, while a rotation is under way: %v", required, err)
		}
		if err := s.Promote(); err != nil {
			t.Fatal(err)
		}
		if _, err := handshake(t, server, old); err == nil {
			t.Errorf("required=%v, after the takeover a certificate of the old authority is good", required)
		}
	}
}

// proves S-5, attack 20: a malformed certificate request is rejected with a hint.
func TestCertificateRequests(t *testing.T) {
	t.Parallel()
	long := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: make([]byte, 10_000)}))
	for name, text := range map[string]string{"nothing": "", "no PEM": "hello", "another type": strings.ReplaceAll(long[:200]+"\n-----END CERTIFICATE REQUEST-----\n", "REQUEST", "X"),
		"too long": long, "no request": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: []byte("x")}))} {
		if _, err := identity.ParseRequest(text); entropy.ErrorCode(err) != entropy.CodeInvalid || entropy.AsError(err).Hint == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}
