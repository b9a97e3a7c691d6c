package api_test

import (
	"context"
	"crypto/ed25519"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// world is a server on loopback with one admin token, one join token and a key
// per worker.
type world struct {
	t           testing.TB
	url         string
	server      *api.Server
	auth        *identity.Authenticator
	admin, join string
	adminToken  auth.Token
	stop        func() error // ends Serve and returns its error
	log         *logBuffer

	mu      sync.Mutex
	keys    map[entropy.WorkerID]string
	signers map[entropy.WorkerID]ed25519.PrivateKey
}

// logBuffer collects log lines.
type logBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func newWorld(t testing.TB, service entropy.Service, worker service.WorkerService, change func(*api.Config)) *world {
	t.Helper()
	w := &world{t: t, auth: identity.NewAuthenticator(identity.Config{}), keys: map[entropy.WorkerID]string{}, signers: map[entropy.WorkerID]ed25519.PrivateKey{}, log: &logBuffer{}}
	var joinToken auth.Token
	w.admin, w.adminToken = newToken(t, core.RoleAdmin)
	w.join, joinToken = newToken(t, core.RoleJoin)
	w.auth.Set([]auth.Token{w.adminToken, joinToken})
	conf := api.Config{Service: service, Worker: worker, Auth: w.auth, Logger: slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelInfo}))}
	if change != nil {
		change(&conf)
	}
	var err error
	if w.server, err = api.New(conf); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w.url = "http://" + ln.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- w.server.Serve(ctx, ln) }()
	w.stop = sync.OnceValue(func() error { cancel(); return <-served })
	t.Cleanup(func() { w.stop() })
	return w
}

func newToken(t testing.TB, role core.Role) (string, auth.Token) {
	t.Helper()
	secret, tok, err := identity.New(role)
	if err != nil {
		t.Fatal(err)
	}
	return secret, tok
}

// person adds a person and returns their token.
func (w *world) person(name string, level core.Role, tenant string) string {
	w.t.Helper()
	secret, t := newToken(w.t, core.RolePerson)
	t.Name, t.Level, t.Tenant = name, level, tenant
	w.auth.Add(t)
	return secret
}

// key returns a worker's key, which it creates on first use.
func (w *world) key(name entropy.WorkerID) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys[name] == "" {
		k, err := identity.NewWorkerKey(name)
		if err != nil {
			w.t.Fatal(err)
		}
		w.keys[name] = k
	}
	return w.keys[name]
}

func (w *world) client(conf entropy.ClientConfig) *entropy.Client {
	w.t.Helper()
	conf.Server = w.url
	c, err := entropy.NewClient(conf)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(c.CloseIdle)
	return c
}

func (w *world) dialWorker(conf workerclient.Config) *workerclient.Client {
	w.t.Helper()
	conf.Server = w.url
	c, err := workerclient.New(conf)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(c.CloseIdle)
	return c
}

func (w *world) adminClient() *entropy.Client {
	return w.client(entropy.ClientConfig{Token: w.admin})
}

func (w *world) workerClient(name entropy.WorkerID) *workerclient.Client {
	return w.dialWorker(workerclient.Config{Token: w.join, Key: w.key(name)})
}

// signedClient is a workerClient that signs its calls.
func (w *world) signedClient(name entropy.WorkerID) *workerclient.Client {
	return w.dialWorker(workerclient.Config{Token: w.join, Key: w.key(name), SigningKey: w.signer(name)})
}

// signer returns a worker's signing key, which it creates on first use.
func (w *world) signer(name entropy.WorkerID) ed25519.PrivateKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.signers[name] == nil {
		_, w.signers[name], _ = ed25519.GenerateKey(nil) // never fails: crypto/rand documents it
	}
	return w.signers[name]
}

func (w *world) fabric() entropytest.Fabric {
	return entropytest.Fabric{
		Service: w.adminClient(),
		Worker:  func(name entropy.WorkerID) service.WorkerService { return w.signedClient(name) },
		KeyHash: func(name entropy.WorkerID) string { return identity.Hash(w.key(name)) },
	}
}

// knowWorker makes the server accept a worker's key without a registration, and returns the key.
func (w *world) knowWorker(name entropy.WorkerID) string {
	w.auth.SetWorkerKey(name, identity.Hash(w.key(name)))
	return w.key(name)
}

// request describes a raw HTTP request that a test sends.
type request struct {
	method, path, token, body string
	header                    map[string]string
	host                      string
}

func (w *world) do(q request) (*http.Response, string) {
	w.t.Helper()
	req, err := http.NewRequest(q.method, w.url+q.path, strings.NewReader(q.body))
	if err != nil {
		w.t.Fatal(err)
	}
	if q.body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if q.token != "" {
		req.Header.Set("Authorization", "Bearer "+q.token)
	}
	for k, v := range q.header {
		req.Header.Set(k, v)
	}
	if q.host != "" {
		req.Host = q.host
	}
	resp, err := testClient.Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return resp, string(b)
}

// testClient follows no redirects and keeps no connections.
var testClient = &http.Client{
	Timeout:       20 * time.Second,
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// want sends q and fails the test unless the response has the given status and its body contains all of texts.
func (w *world) want(q request, status int, texts ...string) (*http.Response, string) {
	w.t.Helper()
	resp, body := w.do(q)
	if resp.StatusCode != status {
		w.t.Errorf("%s %s: status %d, want %d: %.300s", q.method, q.path, resp.StatusCode, status, body)
	}
	for _, text := range texts {
		if !strings.Contains(body, text) {
			w.t.Errorf("%s %s: %.300q lacks %q", q.method, q.path, body, text)
		}
	}
	return resp, body
}

// memoryWorld returns a world backed by an in-memory service.
func memoryWorld(t testing.TB) (*world, *entropytest.Memory) {
	m := entropytest.NewMemory()
	return newWorld(t, m, m, nil), m
}
