package worker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// startAgent runs the worker "w" in another process, and returns a function that kills it with SIGKILL. That agent can
// take jobs and renew their leases, but it can deliver and return nothing.
func startAgent(t *testing.T, s service.WorkerService, state, containerRuntime string) (kill func()) {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/register", serveCall(s.Register))
	mux.Handle("/claim", serveCall(s.Claim))
	mux.Handle("/ack", serveCall(s.Ack))
	mux.Handle("/heartbeat", serveCall(s.Heartbeat))
	server := httptest.NewServer(mux)
	cmd := exec.Command(os.Args[0], "agent", server.URL, state, containerRuntime)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		server.Close()
	})
	t.Cleanup(kill)
	return kill
}

// agentMain is the process of startAgent.
func agentMain(url, state, containerRuntime string) {
	nowhere := &link{f: &fabric{changed: make(chan struct{})}, calls: map[string]int{}}
	n, err := New(Config{DataDir: state, Name: "w", KeyHash: keyHash("w"), Service: parentLink{nowhere, url}, Slots: 4, Exec: true,
		Handlers: sleepers, ContainerRuntime: containerRuntime})
	if err == nil {
		n.slots.grants.opened = nil // a poll would take the queued grants from the supervisor if the kill came a second late
		err = n.Run(context.Background())
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// parentLink sends an agent's calls to the test's process. Those of the embedded link fail.
type parentLink struct {
	*link
	url string
}

func (p parentLink) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	return postCall[jobs.Registered](ctx, p.url+"/register", r)
}

func (p parentLink) Claim(ctx context.Context, r jobs.ClaimRequest) (jobs.ClaimReply, error) {
	return postCall[jobs.ClaimReply](ctx, p.url+"/claim", r)
}

func (p parentLink) Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	return postCall[[]jobs.ItemResult](ctx, p.url+"/ack", r)
}

func (p parentLink) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	return postCall[jobs.HeartbeatReply](ctx, p.url+"/heartbeat", h)
}

func (parentLink) Complete(context.Context, jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	return nil, errLost
}

// serveCall serves one method. After an error it sends an empty body, which postCall treats as a lost reply.
func serveCall[Q, R any](method func(context.Context, Q) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q Q
		if json.NewDecoder(r.Body).Decode(&q) != nil {
			return
		}
		if reply, err := method(r.Context(), q); err == nil {
			_ = json.NewEncoder(w).Encode(reply) // the agent may be dead
		}
	}
}

func postCall[R any](ctx context.Context, url string, q any) (reply R, err error) {
	body, err := json.Marshal(q)
	if err != nil {
		return reply, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return reply, errLost
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(&reply) != nil {
		return reply, errLost
	}
	return reply, nil
}
