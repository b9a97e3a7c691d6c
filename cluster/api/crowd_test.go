package api_test

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// proves that long polls and streams do not use up the capacity for ordinary requests, with the same credential or any
// other. Clients cannot crowd out workers.
func TestWaitingLeavesRoom(t *testing.T) {
	m := entropytest.NewMemory()
	slow := &slowService{Memory: m, entered: make(chan struct{}, 16), release: make(chan struct{})}
	w := newWorld(t, slow, slow, func(c *api.Config) { c.MaxInFlight = 1 })
	submitOne(t, m, "a")
	wait := request{method: "GET", path: "/v1/jobs/a/wait?timeout=30s"}
	ctx, cancel := context.WithCancel(t.Context())
	var open sync.WaitGroup
	defer open.Wait()
	defer cancel()
	hold := func(token string) {
		req, err := http.NewRequestWithContext(ctx, wait.method, w.url+wait.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
		open.Go(func() {
			if resp, err := testClient.Do(req); err == nil {
				resp.Body.Close()
			}
		})
		<-slow.entered
	}
	hold(w.admin)
	wait.token = w.admin
	w.want(wait, 429, "with this credential")
	openStream(t, w, "/v1/events", "").Close()
	for _, path := range []string{"/v1/status", "/v1/jobs/a", "/v1/jobs/a/logs", "/v1/jobs/a/wait"} {
		w.want(request{method: "GET", path: path, token: w.admin}, 200)
		if path == "/v1/jobs/a/wait" { // without a timeout, this counts as an ordinary request
			<-slow.entered
		}
	}
	for i := range 7 { // reach the server-wide limit on waiting clients
		hold(w.person("p"+string(rune('0'+i)), core.RoleOperator, ""))
	}
	wait.token = w.person("late", core.RoleOperator, "")
	w.want(wait, 429, "too many clients")
	w.want(request{method: "GET", path: "/v1/jobs/a", token: wait.token}, 200)
	w.want(request{method: "POST", path: "/v1/worker/claim", token: w.knowWorker("w1"), body: `{"incarnation":1,"claim_seq":1,"want":1,"wait":"0s"}`}, 409, "stale")
}

// counting is a service that records how many callers read events concurrently.
type counting struct {
	*entropytest.Memory
	mu        sync.Mutex
	now, most int
}

func (c *counting) Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error) {
	if f.Wait > 0 { // long polls for new events are not counted
		return c.Memory.Events(ctx, f)
	}
	c.mu.Lock()
	c.now++
	c.most = max(c.most, c.now)
	c.mu.Unlock()
	runtime.Gosched()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.now--
	}()
	return c.Memory.Events(ctx, f)
}

// proves that streams that start far back in the history take turns reading, so that they do not slow other requests.
func TestFollowersTakeTurns(t *testing.T) {
	m := &counting{Memory: entropytest.NewMemory()}
	w := newWorld(t, m, m, func(c *api.Config) { c.KeepAlive = time.Hour })
	for i := range 20 {
		submitOne(t, m.Memory, entropy.JobID("job-"+string(rune('a'+i))))
	}
	var open sync.WaitGroup
	for range 32 {
		open.Go(func() {
			s := openStream(t, w, "/v1/events", "")
			defer s.Close()
			for range 20 {
				if e := s.next(); e.event != entropy.JobSubmitted {
					t.Errorf("it follows %+v", e)
				}
			}
		})
	}
	open.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	if limit := max(1, runtime.GOMAXPROCS(0)/2); m.most > limit {
		t.Errorf("%d followers read the past at once, not %d", m.most, limit)
	}
}
