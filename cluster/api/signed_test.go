package api_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// wire is an HTTP transport between a worker and its control plane that records every request, as an eavesdropper would.
type wire struct {
	mu    sync.Mutex
	heard []*http.Request
	lost  bool // record requests without delivering them
}

// RoundTrip implements http.RoundTripper.
func (w *wire) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		r.Body.Close()
	}
	copied := r.Clone(context.Background())
	copied.Body, copied.GetBody = nil, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	w.mu.Lock()
	w.heard = append(w.heard, copied)
	lost := w.lost
	w.mu.Unlock()
	if lost {
		return nil, io.ErrUnexpectedEOF
	}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	return testClient.Transport.RoundTrip(r)
}

// last returns the most recent request, including its body.
func (w *wire) last() *http.Request {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.heard[len(w.heard)-1]
}

// sent returns how many requests there were.
func (w *wire) sent() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.heard)
}

// send replays a recorded request after modifying it with the change function.
func (w *wire) send(t *testing.T, heard *http.Request, change func(r *http.Request)) (status int, signFor string) {
	t.Helper()
	r := heard.Clone(t.Context())
	r.Body, _ = heard.GetBody()
	if change != nil {
		change(r)
	}
	resp, err := testClient.Do(r)
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, resp.Header.Get(auth.HeaderSignFor)
}

// tapped registers a worker that signs its calls, and returns its client and the wire that records them.
func (w *world) tapped(name entropy.WorkerID) (*workerclient.Client, jobs.Registered, *wire) {
	w.t.Helper()
	tap := new(wire)
	c := w.dialWorker(workerclient.Config{Token: w.join, HTTPClient: &http.Client{Transport: tap},
		Key: w.key(name), SigningKey: w.signer(name)})
	reply, err := c.Register(w.t.Context(), jobs.Registration{Nonce: entropy.NewID(), BootID: "boot-" + string(name), SpoolID: "spool-" + string(name), Slots: 1, KeyHash: identity.Hash(w.key(name))})
	if err != nil {
		w.t.Fatal(err)
	}
	return c, reply, tap
}

// proves S-3 and attacks 8 and 9: a captured request is refused when it is replayed, with or without changes.
func TestHeardOnTheWire(t *testing.T) {
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, func(c *api.Config) { c.Journal = third{} })
	c, reply, tap := w.tapped("w1")
	other, _, _ := w.tapped("w2")
	beat := func() error {
		_, err := c.Heartbeat(t.Context(), jobs.Heartbeat{Incarnation: reply.Incarnation, Seq: 1})
		return err
	}
	if err := beat(); err != nil {
		t.Fatal(err)
	}
	heard := tap.last()
	if status, signFor := tap.send(t, heard, nil); status != 401 || signFor == "" {
		t.Errorf("the same again: %d %q", status, signFor)
	}

	lost := func() *http.Request { // returns a signed call that never reached the control plane
		tap.lost = true
		defer func() { tap.lost = false }()
		if err := beat(); err == nil {
			t.Fatal("a lost call succeeded")
		}
		return tap.last()
	}
	heard = lost()
	resigned := func(change func(*auth.Signature), key ed25519.PrivateKey) func(*http.Request) {
		return func(r *http.Request) {
			s, err := auth.ParseSignature(r.Header.Get(auth.HeaderSignature))
			if err != nil {
				t.Fatal(err)
			}
			change(&s)
			if key != nil {
				r.Header.Del(auth.HeaderRunKey) // with this header, the server would not check the Ed25519 signature
				s.Sign(key, auth.SignedCall{KeyHash: identity.Hash(w.key("w1")), Method: r.Method, Target: auth.SignedTarget(r.URL), Epoch: r.Header.Get(service.HeaderEpoch)})
			}
			r.Header.Set(auth.HeaderSignature, s.String())
		}
	}
	for name, change := range map[string]func(*http.Request){
		"the key alone":      func(r *http.Request) { r.Header.Del(auth.HeaderSignature) },
		"two signatures":     func(r *http.Request) { r.Header.Add(auth.HeaderSignature, r.Header.Get(auth.HeaderSignature)) },
		"rubbish":            func(r *http.Request) { r.Header.Set(auth.HeaderSignature, "none") },
		"another worker":     func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+w.key("w2")) },
		"another path":       func(r *http.Request) { r.URL.Path = "/v1/worker/leave" },
		"another query":      func(r *http.Request) { r.URL.RawQuery = "x=1" },
		"another epoch":      func(r *http.Request) { r.Header.Set(service.HeaderEpoch, "9") },
		"another body":       func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(`{"incarnation":1,"seq":99}`)) },
		"another key":        resigned(func(*auth.Signature) {}, w.signer("w2")),
		"another nonce":      resigned(func(s *auth.Signature) { s.Nonce[0]++ }, nil),
		"another digest":     resigned(func(s *auth.Signature) { s.Body[0]++ }, nil),
		"a later time":       resigned(func(s *auth.Signature) { s.Run.Time++ }, nil),
		"of another cluster": resigned(func(s *auth.Signature) { s.Run.ID = "another" }, w.signer("w1")),
		"with a join token": func(r *http.Request) {
			r.Header.Set("Authorization", "Bearer "+w.join)
			r.Header.Set(service.HeaderWorkerKey, w.key("w1"))
			r.URL.Path = "/v1/worker/join"
		},
	} {
		if status, _ := tap.send(t, heard, func(r *http.Request) { r.ContentLength = -1; change(r) }); status != 401 {
			t.Errorf("%s: status %d", name, status)
		}
	}
	heard = lost() // one of the cases above used up the previous call's nonce
	var admitted atomic.Int32
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			if status, _ := tap.send(t, heard, nil); status == 200 {
				admitted.Add(1)
			}
		})
	}
	all.Wait()
	if n := admitted.Load(); n != 1 {
		t.Errorf("one call, sent 50 times at once, was admitted %d times", n)
	}
	for name, c := range map[string]*workerclient.Client{"w1": c, "w2": other} { // neither worker was locked out
		if _, err := c.Directives(t.Context(), jobs.DirectivesRequest{Incarnation: reply.Incarnation}); entropy.ErrorCode(err) == entropy.CodeUnauthorized {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// proves S-3 and attack 9: if the timestamp in a worker's signature is too far from the control plane's clock, the
// worker is told the right time and retries automatically. A captured call is still refused after the clock has
// changed. The same holds after a restart of the control plane.
func TestSignedForAnotherTime(t *testing.T) {
	var now atomic.Pointer[time.Time]
	set := func(at time.Time) { now.Store(&at) }
	begin := time.Unix(1_800_000_000, 0)
	set(begin)
	m := entropytest.NewMemory()
	join, token := newToken(t, core.RoleJoin)
	open := func() *identity.Authenticator {
		authenticator := identity.NewAuthenticator(identity.Config{Now: func() time.Time { return *now.Load() }})
		authenticator.Set([]auth.Token{token})
		return authenticator
	}
	w := newWorld(t, m, m, func(c *api.Config) { c.Auth = open() })
	w.join = join
	set(begin.Add(time.Hour))
	c, reply, tap := w.tapped("w1")
	beat := func(c *workerclient.Client) int {
		t.Helper()
		sent := tap.sent()
		if _, err := c.Heartbeat(t.Context(), jobs.Heartbeat{Incarnation: reply.Incarnation, Seq: 1}); err != nil {
			t.Error(err)
		}
		return tap.sent() - sent
	}
	if n := beat(c); n != 1 {
		t.Errorf("a heartbeat took %d calls", n)
	}
	for _, off := range []time.Duration{10 * time.Minute, -20 * time.Minute} {
		set(now.Load().Add(off))
		heard := tap.last()
		if status, signFor := tap.send(t, heard, nil); status != 401 || signFor == "" {
			t.Errorf("%s later, what was heard: %d %q", off, status, signFor)
		}
		if n := beat(c); n != 2 {
			t.Errorf("%s later, a heartbeat took %d calls", off, n)
		}
	}

	auth := open() // simulate a restarted control plane that knows the same keys
	auth.SetWorkerKey("w1", identity.Hash(w.key("w1")))
	auth.BindWorkerKey("w1", identity.Hash(w.key("w1")), [32]byte(w.signer("w1").Public().(ed25519.PublicKey)))
	next := newWorld(t, m, m, func(c *api.Config) { c.Auth = auth })
	heard := tap.last()
	if status, _ := tap.send(t, heard, func(r *http.Request) { r.URL.Host = strings.TrimPrefix(next.url, "http://") }); status != 401 {
		t.Errorf("after a restart, what was heard before: %d", status)
	}
	if err := c.SetServer(next.url); err != nil {
		t.Fatal(err)
	}
	if n := beat(c); n != 2 {
		t.Errorf("after a restart, a heartbeat took %d calls", n)
	}
	if log := w.log.String() + next.log.String(); strings.Contains(log, "level=WARN") {
		t.Errorf("a start or another time caused a warning:\n%s", log)
	}
}

// A replayed call logs a warning, but further replays cannot flood the log.
func TestRepeatedCallWarns(t *testing.T) {
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, func(c *api.Config) { c.Now = func() time.Time { return time.Unix(1_800_000_000, 0) } })
	c, reply, tap := w.tapped("w1")
	if _, err := c.Heartbeat(t.Context(), jobs.Heartbeat{Incarnation: reply.Incarnation, Seq: 1}); err != nil {
		t.Fatal(err)
	}
	const repeats = 70 // more than the burst of 60 failures allowed per address
	for range repeats {
		if status, signFor := tap.send(t, tap.last(), nil); status != 401 || signFor == "" {
			t.Fatalf("the same again: %d %q", status, signFor)
		}
	}
	if n := strings.Count(w.log.String(), "level=WARN"); n == 0 || n >= repeats {
		t.Errorf("%d repetitions caused %d warnings", repeats, n)
	}
}

// third is a fake journal of a control plane that has started for the third time.
type third struct{}

func (third) Position() entropy.Position         { return entropy.Position{Epoch: 3, Seq: 7} }
func (third) Contains(pos entropy.Position) bool { return pos.Epoch <= 3 && pos.Seq <= 7 }
