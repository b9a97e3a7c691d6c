package transport_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// fakePlanes answers a client's requests by host, without a network.
type fakePlanes func(w http.ResponseWriter, r *http.Request)

func (f fakePlanes) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if f(w, r); r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func (f fakePlanes) client(t *testing.T, conf entropy.ClientConfig) *entropy.Client {
	conf.HTTPClient = &http.Client{Transport: f}
	c, err := entropy.NewClient(conf)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func announce(w http.ResponseWriter, epoch uint64, planes string) {
	w.Header().Set(service.HeaderAPI, service.APIVersion)
	w.Header().Set(service.HeaderEpoch, strconv.FormatUint(epoch, 10))
	w.Header().Set(service.HeaderPosition, entropy.Position{Epoch: epoch, Seq: 1}.String())
	w.Header().Set(service.HeaderPlanes, planes)
	w.Write([]byte("{}"))
}

func TestClientLearnsOnlyVerifiableServers(t *testing.T) {
	for _, tc := range []struct {
		conf entropy.ClientConfig
		want string
	}{
		{entropy.ClientConfig{Server: "https://a:1"}, "https://b:1"},
		{entropy.ClientConfig{Server: "https://127.0.0.1:1"}, "https://b:1 https://127.0.0.2:1"},
		{entropy.ClientConfig{Server: "http://127.0.0.1:1"}, "http://127.0.0.2:1"},
		{entropy.ClientConfig{Server: "http://127.0.0.1:9"}, ""},
		{entropy.ClientConfig{Server: "http://a:1"}, ""},
		{entropy.ClientConfig{Server: "https://a:1", ServerOnly: true}, ""},
		{entropy.ClientConfig{Server: "https://a:1", CAPin: "00"}, ""},
	} {
		tc.conf.Standbys = func() []string { return []string{"http://c:1"} }
		c := fakePlanes(func(w http.ResponseWriter, _ *http.Request) {
			announce(w, 1, "b:1 127.0.0.2:1 [fe80::1%eth0]:1 u@b:1 b:1/path")
		}).client(t, tc.conf)
		_, err := c.Status(t.Context())
		if got := strings.Join(c.Servers()[1:], " "); err != nil || got != tc.want {
			t.Errorf("%+v learned %q, want %q: %v", tc.conf, got, tc.want, err)
		}
	}
}

// A worker or login from before the control plane had --listen keeps its http:// address.
func TestLocalClientKeepsItsTLSStandby(t *testing.T) {
	for token, want := range map[string]string{"ent1.lab." + strings.Repeat("ab", 32) + ".secret": "https://b:1", "secret": ""} {
		c, err := entropy.NewClient(entropy.ClientConfig{Server: "http://127.0.0.1:1", Token: token,
			Standbys: func() []string { return []string{"https://b:1", "http://c:1"} }})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Servers()[1:], " "); got != want {
			t.Errorf("with %s it uses %q, want %q", token, got, want)
		}
	}
}

func TestClientForgetsAFormerStandby(t *testing.T) {
	var saved []string
	var planes string
	c := fakePlanes(func(w http.ResponseWriter, _ *http.Request) { announce(w, 1, planes) }).
		client(t, entropy.ClientConfig{Server: "https://a:1", Standbys: func() []string { return saved }, OnStandbys: func(s []string) { saved = s }})
	for _, planes = range []string{"a:1 b:1", "a:1 c:1", ""} {
		_, err := c.Status(t.Context())
		if got := strings.ReplaceAll(strings.Join(saved, " "), "https://", ""); err != nil || got != planes || len(c.Servers()) != max(1, len(saved)) {
			t.Errorf("after %q it saved %q and uses %q: %v", planes, got, c.Servers(), err)
		}
	}
}

// A client and the console's proxy switch from an unhealthy primary to its successor, even if the successor does not
// announce that it belongs to a pair.
func TestClientLeavesASickPrimary(t *testing.T) {
	for name, sick := range map[string]fakePlanes{
		"hangs":   func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"refuses": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
	} {
		synctest.Test(t, func(t *testing.T) {
			failed := false
			pair := fakePlanes(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case !failed:
					announce(w, 1, "a:1 b:1")
				case r.URL.Host == "a:1":
					sick(w, r)
				default:
					announce(w, 2, "")
				}
			})
			var saved []string
			c := pair.client(t, entropy.ClientConfig{Server: "https://a:1", OnStandbys: func(s []string) { saved = s }})
			proxy := pair.client(t, entropy.ClientConfig{Server: "https://a:1"}).Proxy()
			c.Status(t.Context())
			proxy.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/v1/status", nil))
			failed = true
			<-time.After(time.Second)
			c.Status(t.Context())
			if _, err := c.Status(t.Context()); err != nil || !slices.Equal(saved, []string{"https://b:1"}) {
				t.Errorf("the primary %s: the client saved %q: %v", name, saved, err)
			}
			w := httptest.NewRecorder()
			if proxy.ServeHTTP(w, httptest.NewRequest("GET", "/v1/status", nil)); w.Code != http.StatusOK {
				t.Errorf("the primary %s: the proxy answered %d", name, w.Code)
			}
		})
	}
}

func TestHeartbeatReportsWhetherTheStandbyIsReached(t *testing.T) {
	var open atomic.Bool
	standby := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if open.Load() {
			panic(http.ErrAbortHandler)
		}
		http.NotFound(w, r) // another program has the port
	}))
	defer standby.Close()
	var report atomic.Value
	primary := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		report.Store(r.Header.Get(service.HeaderReach))
		announce(w, 1, r.Host+" "+standby.Listener.Addr().String())
	}))
	defer primary.Close()
	c := newWorker(t, entropy.ClientConfig{Server: primary.URL}, "")
	for _, reached := range []bool{false, true} {
		open.Store(reached)
		want := strconv.FormatBool(reached) + " " + primary.Listener.Addr().String() + " " + standby.Listener.Addr().String()
		await.Until(t, "the report "+want, func() bool {
			_, err := c.Heartbeat(t.Context(), jobs.Heartbeat{})
			return err == nil && report.Load() == want
		})
	}
}

func TestResultDoesNotWaitAtAServerThatWasLeft(t *testing.T) {
	arrived, over := make(chan struct{}), make(chan struct{})
	dead := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(arrived); <-over }))
	defer dead.Close()
	defer close(over)
	next := httptest.NewServer(http.NotFoundHandler())
	defer next.Close()
	c := newWorker(t, entropy.ClientConfig{Server: dead.URL}, "")
	go func() { <-arrived; _ = c.SetServer(next.URL) }()
	_, err := c.Complete(t.Context(), jobs.CompleteRequest{Items: make([]jobs.Completion, 1)})
	if entropy.ErrorCode(err) != entropy.CodeUnknown || !strings.Contains(err.Error(), "moved") {
		t.Errorf("the call ended with %v", err)
	}
}
