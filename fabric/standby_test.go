package fabric_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// proves P-7, H-8: an up-to-date standby takes over with every acknowledged job, but does not serve until it is
// promoted. An admin can replicate the data only if the control plane allows standbys. The test promotes the standby
// while it is still replicating. The new control plane then tells the old one to stop, and a client that knows both
// addresses switches over.
func TestStandbyTakesOver(t *testing.T) {
	t.Parallel()
	start := func(dir, listen string, allow bool) (c *fabric.Control, stop func()) {
		t.Helper()
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: listen, NoDiscovery: true, Bus: fabric.BusConfig{Off: true}, AllowStandby: allow, TLS: true})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Run(ctx) }()
		return c, func() { cancel(); <-done }
	}
	next := testenv.FreeAddress(t)
	client := func(c *fabric.Control) *entropy.Client {
		t.Helper()
		cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL() + ",https://" + next, Token: secret(t, c, fabric.AdminTokenFile)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.CloseIdle)
		return cl
	}
	closed, stop := start(t.TempDir(), "127.0.0.1:0", false)
	err := fabric.RunStandby(t.Context(), client(closed), fabric.ControlConfig{DataDir: t.TempDir()}, func(backup.Commit, error) {})
	if entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("a copy that nobody has allowed: %v", err)
	}
	stop()

	first, stopFirst := start(t.TempDir(), "127.0.0.1:0", true)
	cl := client(first)
	submit := func() {
		t.Helper()
		jobs := make([]entropy.Submission, 100)
		for i := range jobs {
			jobs[i].Spec = entropy.JobSpec{Command: []string{"true"}}
		}
		if _, err := cl.Submit(t.Context(), jobs); err != nil {
			t.Fatal(err)
		}
	}
	submit()
	dir := filepath.Join(t.TempDir(), "standby")
	commits, ended := make(chan backup.Commit, 10_000), make(chan error, 1)
	go func() {
		ended <- fabric.RunStandby(t.Context(), cl, fabric.ControlConfig{DataDir: dir}, func(c backup.Commit, err error) {
			if err == nil {
				commits <- c
			}
		})
	}()
	await.Value(t, "the first copy", commits)
	idle := filepath.Join(t.TempDir(), "idle")
	if err := errors.Join(os.Mkdir(idle, 0o700), os.Link(filepath.Join(dir, backup.StandbyFile), filepath.Join(idle, backup.StandbyFile))); err != nil {
		t.Fatal(err)
	}
	submit()
	status, err := cl.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for have := uint64(0); have < status.Seq; {
		pos, err := core.ParsePosition(await.Value(t, "the copy to have all", commits).Position)
		if have = pos.Seq; err != nil {
			t.Fatal(err)
		}
	}
	if _, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: idle, Listen: "127.0.0.1:0"}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("a standby starts by itself: %v", err)
	}
	if pos, err := fabric.Promote(t.Context(), dir); err != nil || pos.Seq < status.Seq {
		t.Fatalf("it goes on from %s, %v", pos, err)
	}
	if err := await.Value(t, "the standby to end", ended); !errors.Is(err, fabric.ErrPromoted) {
		t.Fatal(err)
	}
	_, stopSecond := start(dir, next, false)
	defer stopSecond()
	await.Until(t, "the old control plane is fenced", func() bool {
		_, err := os.Stat(filepath.Join(first.DataDir(), fabric.SupersededFile))
		return err == nil
	})
	stopFirst()
	cl.CloseIdle()
	if s, err := cl.Status(t.Context()); err != nil || s.Jobs[entropy.Pending] != 200 || core.Generation(s.Epoch) != 1 {
		t.Errorf("the standby has %v at epoch %d, %v", s.Jobs, s.Epoch, err)
	}
}

// A promoted standby sends a fence request, which tells the old control plane to stop. Another server may have that
// address by now, so the request must carry no credential. The proof of the takeover that it does carry must be useless
// against the new control plane.
func TestFenceCarriesNoCredential(t *testing.T) {
	t.Parallel()
	calls := make(chan string, 1)
	stranger := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		whole, _ := httputil.DumpRequest(r, true)
		select {
		case calls <- string(whole):
		default:
		}
	}))
	defer stranger.Close()
	c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", NoDiscovery: true, Bus: fabric.BusConfig{Off: true}, Gossip: fabric.GossipConfig{Off: true}})
	if err == nil {
		err = os.WriteFile(filepath.Join(c.DataDir(), "standby.followed"), []byte(`{"server":"`+stranger.URL+`"}`), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- c.Run(t.Context()) }()
	t.Cleanup(func() { <-done })

	head, body, _ := strings.Cut(await.Value(t, "the call", calls), "\r\n\r\n")
	for line := range strings.SplitSeq(head, "\r\n") {
		switch name, _, _ := strings.Cut(line, ":"); name {
		case "POST /v1/fence HTTP/1.1", "Host", "Content-Length", "Content-Type", "User-Agent", "Entropy-Api-Level":
		default:
			t.Errorf("the stranger got %q", line)
		}
	}
	var f entropy.Fence
	if err := json.Unmarshal([]byte(body), &f); err != nil {
		t.Fatal(err)
	}
	cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: f.Proof})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.CloseIdle()
	if err := cl.Fence(t.Context(), f); err != nil {
		t.Errorf("its own fence: %v", err)
	}
	for _, proof := range []string{f.Proof, ""} {
		if err := cl.Fence(t.Context(), entropy.Fence{Epoch: core.NextGeneration(f.Epoch), Proof: proof}); entropy.ErrorCode(err) != entropy.CodeForbidden {
			t.Errorf("a later epoch with the proof %q: %v", proof, err)
		}
	}
	if _, err := cl.Status(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnauthorized {
		t.Errorf("the proof as a token: %v", err)
	}
}

// proves P-7, H-8: a restarted standby keeps its copy when the control plane has come back from
// an older snapshot, and that control plane stops.
func TestStandbyRefusesAnOlderSnapshot(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir, snapshot, copied := t.TempDir(), filepath.Join(t.TempDir(), "snapshot"), t.TempDir()
	// run starts a control plane, and a standby with a new client. Stop returns the control plane's error.
	run := func(dir string, told func(backup.Commit, error)) (client *entropy.Client, stop func() error) {
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", NoDiscovery: true, Bus: fabric.BusConfig{Off: true}, Gossip: fabric.GossipConfig{Off: true}, AllowStandby: true})
		if err != nil {
			t.Fatal(err)
		}
		client = dialTo(t, c.URL(), entropy.ClientConfig{Token: secret(t, c, fabric.AdminTokenFile)})
		ctx, cancel := context.WithCancel(t.Context())
		served, followed := make(chan error, 1), make(chan error, 1)
		go func() { served <- c.Run(ctx) }()
		go func() { followed <- fabric.RunStandby(ctx, client, fabric.ControlConfig{DataDir: copied}, told) }()
		return client, func() error { cancel(); <-followed; return <-served }
	}
	_, stop := run(dir, func(backup.Commit, error) {})
	if err := errors.Join(stop(), os.CopyFS(snapshot, os.DirFS(dir)), exec.Command("chmod", "-R", "go=", snapshot).Run()); err != nil {
		t.Fatal(err)
	}
	client, stop := run(dir, func(backup.Commit, error) {})
	if _, err := client.Submit(t.Context(), []entropy.Submission{{ID: "newer", Spec: entropy.JobSpec{Command: []string{"true"}}}}); err != nil {
		t.Fatal(err)
	}
	hasJob := func() bool {
		journal, _ := os.ReadFile(filepath.Join(copied, fabric.JournalFile))
		return strings.Contains(string(journal), "job:newer")
	}
	await.Until(t, "the standby to have the job", hasJob)
	stop()

	stranger, _ := startControl(t, fabric.ControlConfig{AllowStandby: true})
	other := dialTo(t, stranger.URL(), entropy.ClientConfig{Token: secret(t, stranger, fabric.AdminTokenFile)})
	for _, err := range []error{fabric.RunStandby(t.Context(), other, fabric.ControlConfig{DataDir: copied}, nil), fabric.JoinPair(t.Context(), other, copied)} {
		if entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), "is a copy of cluster") {
			t.Errorf("following another cluster: %v", err)
		}
	}

	outcome := make(chan error, 100)
	_, stop = run(snapshot, func(_ backup.Commit, err error) { outcome <- err })
	if await.Value(t, "the standby to connect", outcome) == nil {
		t.Error("the standby follows the older snapshot")
	}
	stop()
	if _, err := os.Stat(filepath.Join(snapshot, fabric.SupersededFile)); err != nil || !hasJob() {
		t.Errorf("the control plane is not stopped (%v), or the job is lost (%v)", err, !hasJob())
	}
}

// A control plane refuses a new standby until it notices that the previous one has stopped.
func TestJoinPairRetriesAConflict(t *testing.T) {
	t.Parallel()
	var joins atomic.Int32
	control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(service.HeaderAPI, "1")
		switch {
		case r.URL.Path != "/v1/standby/join":
			json.NewEncoder(w).Encode(entropy.Status{ClusterID: "lab"})
		case joins.Add(1) == 1:
			w.WriteHeader(http.StatusConflict)
			json.NewEncoder(w).Encode(map[string]any{"error": entropy.Errorf(entropy.CodeConflict, "already has a standby")})
		default:
			json.NewEncoder(w).Encode(core.StandbyInvitation{ID: "pair", Secret: make([]byte, 32)})
		}
	}))
	defer control.Close()
	err := fabric.JoinPair(t.Context(), dialTo(t, control.URL, entropy.ClientConfig{Token: "token"}), filepath.Join(t.TempDir(), "standby"))
	if err != nil || joins.Load() != 2 {
		t.Errorf("JoinPair returned %v after %d requests; want success after 2", err, joins.Load())
	}
}
