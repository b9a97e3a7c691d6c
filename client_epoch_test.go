package entropy_test

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves H-8: a client remembers the highest epoch, sends it along, and refuses
// the answers of a control plane that was superseded
func TestClientRefusesASupersededControlPlane(t *testing.T) {
	var epoch, sent atomic.Uint64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e, _ := strconv.ParseUint(r.Header.Get(entropy.HeaderEpoch), 10, 64)
		sent.Store(e)
		w.Header().Set(entropy.HeaderAPI, entropy.APIVersion)
		w.Header().Set(entropy.HeaderEpoch, strconv.FormatUint(epoch.Load(), 10))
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

// proves P-7, H-8: a client with several servers moves to the one that took over, within the
// call that misses the old one, and never goes back to a lower epoch.
func TestClientMovesToAStandby(t *testing.T) {
	serve := func(epoch *atomic.Uint64) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/healthz" && r.Header.Get("Authorization") != "" {
				t.Error("a server that was not chosen got the credential")
			}
			w.Header().Set(entropy.HeaderAPI, entropy.APIVersion)
			w.Header().Set(entropy.HeaderEpoch, strconv.FormatUint(epoch.Load(), 10))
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
	epochs[2].Store(entropy.NextGeneration(5))
	if _, err := c.SetWorker(t.Context(), "w", "drain", entropy.Operation{}); err != nil || c.Server() != standby.URL+"/" {
		t.Errorf("it asks %s, want %s: %v", c.Server(), standby.URL, err)
	}
	if _, err := entropy.NewClient(entropy.ClientConfig{Server: old.URL + ",", Token: "t"}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("a list with an empty place: %v", err)
	}
}
