package transport_test

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// proves “an agent pointed at the wrong port”: the error describes the kind of server that responded.
func TestClientNotEntropy(t *testing.T) {
	html := httptest.NewServer(http.NotFoundHandler())
	defer html.Close()
	c := newClient(t, entropy.ClientConfig{Server: html.URL})
	_, err := c.Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "not an Entropy control plane", "404", "7600")
	_, err = newWorker(t, entropy.ClientConfig{Server: html.URL}, "").Register(t.Context(), jobs.Registration{})
	wantError(t, err, entropy.CodeUnavailable, "not an Entropy control plane")

	object := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"version":"1"}`)
	}))
	defer object.Close()
	_, err = newClient(t, entropy.ClientConfig{Server: object.URL}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "not an Entropy control plane")

	var followed atomic.Bool
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { followed.Store(true) }))
	defer target.Close()
	redirect := httptest.NewServer(http.RedirectHandler(target.URL, http.StatusTemporaryRedirect))
	defer redirect.Close()
	_, err = newClient(t, entropy.ClientConfig{Server: redirect.URL, Token: "secret"}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "307")
	if followed.Load() {
		t.Error("a redirect was followed")
	}

	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(502) }))
	defer proxy.Close()
	c = newClient(t, entropy.ClientConfig{Server: proxy.URL})
	_, err = c.Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "proxy")
	_, err = c.Cancel(t.Context(), "j", entropy.Operation{})
	wantError(t, err, entropy.CodeUnknown, "proxy")
}

// proves C-1: changing the client's server address ends the long polls to the old address. Other calls continue.
func TestClientMoves(t *testing.T) {
	arrived, gone := make(chan string, 2), make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrived <- r.URL.Path
		<-gone
		w.WriteHeader(http.StatusNoContent)
	}))
	defer silent.Close()
	defer close(gone)
	c := newWorker(t, entropy.ClientConfig{Server: silent.URL}, "")
	waiting, other := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := c.Directives(t.Context(), jobs.DirectivesRequest{Wait: entropy.Duration(time.Minute)})
		waiting <- err
	}()
	<-arrived
	go func() { other <- c.Probe(t.Context()) }()
	<-arrived
	if err := c.SetServer("http://127.0.0.1:1"); err != nil {
		t.Fatal(err)
	}
	wantError(t, <-waiting, entropy.CodeUnknown, "moved to http://127.0.0.1:1")
	select {
	case err := <-other:
		t.Errorf("the call that was under way ended: %v", err)
	default:
	}
	if err := c.SetServer(silent.URL); err != nil {
		t.Fatal(err)
	}
}

// proves that the client reports a port that does not speak HTTP, such as a NATS port.
func TestClientNotHTTP(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, "INFO {\"server_id\":\"N\"}\r\n")
			io.CopyN(io.Discard, conn, 10)
			conn.Close()
		}
	}()
	_, err = newClient(t, entropy.ClientConfig{Server: ln.Addr().String()}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "does not speak HTTP", "7600")
}

// proves S-3, attack 11: errors describe TLS mismatches, and the token is never sent to an unverified server.
func TestClientTLS(t *testing.T) {
	x509.SystemCertPool() // load the roots now, so that this does not count against the handshake timeout
	var secrets atomic.Int64
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			secrets.Add(1)
		}
		w.Header().Set(service.HeaderAPI, "v1")
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"version":"tls"}`)
	}))
	srv.Config.ErrorLog = log.New(io.Discard, "", 0) // failed handshakes are expected
	srv.StartTLS()
	defer srv.Close()
	cert := srv.Certificate()
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	pin := hex.EncodeToString(sum[:])

	_, err := newClient(t, entropy.ClientConfig{Server: srv.URL, Token: "secret"}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "not trusted", "ENTROPY_CA_FILE")
	_, err = newClient(t, entropy.ClientConfig{Server: srv.URL, Token: "secret", CAPin: strings.Repeat("ab", 32)}).Status(t.Context())
	wantError(t, err, entropy.CodeForbidden, "pinned key")
	_, err = newClient(t, entropy.ClientConfig{Server: strings.Replace(srv.URL, "127.0.0.1", "localhost", 1), Token: "secret", CAPin: pin}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "not trusted") // the host name is verified even with a pinned CA
	other := strings.Repeat("ab", 32)
	_, err = newClient(t, entropy.ClientConfig{Server: srv.URL, Token: "secret", CAPin: other, RootCAs: pool}).Status(t.Context())
	wantError(t, err, entropy.CodeForbidden, "pinned key")
	_, err = newClient(t, entropy.ClientConfig{Server: strings.Replace(srv.URL, "127.0.0.1", "localhost", 1), Token: "secret", CAPin: other, ProxyCAs: pool}).Status(t.Context())
	wantError(t, err, entropy.CodeForbidden, "pinned key") // a proxy's certificate must match the host name
	if secrets.Load() != 0 {
		t.Fatal("the token was sent to a server that had not proved itself")
	}
	for _, conf := range []entropy.ClientConfig{{RootCAs: pool}, {CAPin: pin}, {CAPin: "sha256:" + pin}, {HTTPClient: srv.Client()},
		{CAPin: other, ClusterID: "lab", ProxyCAs: pool}} {
		conf.Server, conf.Token = srv.URL, "secret"
		if st, err := newClient(t, conf).Status(t.Context()); err != nil || st.Version != "tls" {
			t.Errorf("%+v %v", st, err)
		}
	}
	_, err = newClient(t, entropy.ClientConfig{Server: strings.Replace(srv.URL, "https", "http", 1)}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "requires TLS", "https://")
	plain := fakeServer(t, func(w http.ResponseWriter, _ *http.Request) {})
	_, err = newClient(t, entropy.ClientConfig{Server: strings.Replace(plain.URL, "http", "https", 1)}).Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "does not use TLS", "http://")
}

// proves H-8: a client remembers the highest epoch, sends it along, and refuses
// the answers of a control plane that was superseded
func TestClientRefusesASupersededControlPlane(t *testing.T) {
	var epoch, sent atomic.Uint64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e, _ := strconv.ParseUint(r.Header.Get(service.HeaderEpoch), 10, 64)
		sent.Store(e)
		w.Header().Set(service.HeaderAPI, service.APIVersion)
		w.Header().Set(service.HeaderEpoch, strconv.FormatUint(epoch.Load(), 10))
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte("{}"))
	}))
	defer server.Close()
	var told []uint64
	c, err := entropy.NewClient(entropy.ClientConfig{Server: server.URL, Token: "t", Epoch: 3, OnEpoch: func(e uint64) { told = append(told, e) }})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		epoch uint64
		ok    bool
	}{{2, false}, {3, true}, {5, true}, {3, false}, {5, true}} {
		epoch.Store(step.epoch)
		_, err := c.Status(t.Context())
		if (err == nil) != step.ok || err != nil && entropy.ErrorCode(err) != entropy.CodeUnavailable {
			t.Errorf("epoch %d: %v", step.epoch, err)
		}
	}
	if sent.Load() != 5 || len(told) != 1 || told[0] != 5 {
		t.Errorf("sent %d, told %v", sent.Load(), told)
	}
}

// proves P-7, H-8: if a call cannot reach the old primary, the client switches to the new one within the same call. It
// never switches to a server with a lower epoch than it has seen.
func TestClientMovesToAStandby(t *testing.T) {
	serve := func(epoch *atomic.Uint64) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/healthz" && r.Header.Get("Authorization") != "" {
				t.Error("a server that was not chosen got the credential")
			}
			w.Header().Set(service.HeaderAPI, service.APIVersion)
			w.Header().Set(service.HeaderEpoch, strconv.FormatUint(epoch.Load(), 10))
			w.Write([]byte("{}"))
		}))
		t.Cleanup(s.Close)
		return s
	}
	var epochs [3]atomic.Uint64
	stale, old, standby := serve(&epochs[0]), serve(&epochs[1]), serve(&epochs[2])
	c, err := entropy.NewClient(entropy.ClientConfig{Server: stale.URL + "," + old.URL + ", " + standby.URL + "/", Token: "t"})
	if err != nil {
		t.Fatal(err)
	}
	epochs[1].Store(5)
	if _, err := c.Status(t.Context()); err != nil || c.Server() != old.URL {
		t.Fatalf("it asks %s, want %s: %v", c.Server(), old.URL, err)
	}
	old.Close()
	c.CloseIdle()
	epochs[0].Store(4)
	if _, err := c.Status(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnavailable || c.Server() != old.URL {
		t.Fatalf("before the promotion it asks %s: %v", c.Server(), err)
	}
	epochs[2].Store(core.NextGeneration(5))
	if _, err := c.SetWorker(t.Context(), "w", "drain", entropy.Operation{}); err != nil || c.Server() != standby.URL+"/" {
		t.Errorf("it asks %s, want %s: %v", c.Server(), standby.URL, err)
	}
	if _, err := entropy.NewClient(entropy.ClientConfig{Server: old.URL + ",", Token: "t"}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("a list with an empty place: %v", err)
	}
}
