package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves C-1, S-2, S-3 by hand, as a person would: a worker joins a TLS control plane with a single-use token and runs
// a job. A second worker, and one with a revoked token, are told why they cannot join. The worker's identity can be
// shown and deleted.
func TestJoinAsAPersonDoes(t *testing.T) {
	testenv.Integration(t)
	data, mine := t.TempDir(), t.TempDir()
	r := startRole(t, "control", "--data", data, "--listen", "127.0.0.1:0", "--tls")
	if !strings.HasPrefix(r.url, "https://") {
		t.Fatalf("it listens at %q: %s", r.url, r.Log())
	}
	b := r.client(t, data)
	token := strings.TrimSpace(b.ok(t, "token", "create", "--role", "join", "--uses", "1", "--ttl", "1h", "--note", "for lab-1"))
	ticket, err := auth.ParseTicket(token)
	if err != nil {
		t.Fatalf("%q: %v", token, err)
	}
	file := write(t, filepath.Join(t.TempDir(), "join.token"), token+"\n")
	if err := os.Chmod(file, 0o600); err != nil {
		t.Fatal(err)
	}
	worker := startProgram(t, "worker", "--data", mine, "--name", "lab-1", "--slots", "1", "--server", r.url, "--token-file", file)
	await.Until(t, "the worker does not join", func() bool { return b.run("workers") == 0 && strings.Contains(b.stdout.String(), "lab-1") })
	b.ok(t, "submit", "--wait", "--wait-timeout", "30s", "--", "true")

	var tokens []auth.TokenInfo
	if err := json.Unmarshal([]byte(b.ok(t, "token", "ls", "-o", "json")), &tokens); err != nil || len(tokens) != 3 {
		t.Fatalf("%+v %v", tokens, err)
	}
	id := tokens[2].ID
	if out := b.ok(t, "token", "ls"); !strings.Contains(out, "1 of 1") || !strings.Contains(out, "exhausted") || strings.Contains(out, ticket.Secret) {
		t.Errorf("token ls: %s", out)
	}
	refused := func(says string) {
		t.Helper()
		worker := startProgram(t, "worker", "--data", t.TempDir(), "--name", "lab-2", "--slots", "1", "--server", r.url, "--token-file", file)
		if code := worker.Wait(); code != 4 || !strings.Contains(worker.Log(), says) || !strings.Contains(worker.Log(), "next: ") {
			t.Errorf("exit %d, want 4: %s", code, worker.Log())
		}
	}
	refused("the join token is exhausted")
	if out := b.ok(t, "token", "revoke", id); !strings.Contains(out, "revoked") {
		t.Errorf("token revoke: %s", out)
	}
	refused("has been revoked")

	if out := b.ok(t, "ca", "show", "--data", data); !strings.Contains(out, ticket.CAPin) || !strings.Contains(out, ticket.ClusterID) {
		t.Errorf("ca show: %s", out)
	}
	holder, _ := os.ReadFile(filepath.Join(mine, "worker-state", "agent.lock"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(holder)))
	if err != nil {
		t.Fatal(err)
	}
	syscall.Kill(pid, syscall.SIGINT)
	worker.Wait()
	if out := b.ok(t, "worker", "reset-identity", "--data", mine); !strings.Contains(out, "cluster.json, cluster.key, worker.key") {
		t.Errorf("reset-identity: %s%s", out, worker.Log())
	}
	if out := b.ok(t, "worker", "reset-identity", "--data", mine); !strings.Contains(out, "nothing was changed") {
		t.Errorf("reset-identity again: %s", out)
	}
}

// proves S-2, bad input: the token commands reject invalid arguments before sending a request.
func TestTokenCommandsRefuse(t *testing.T) {
	b := newBench(t)
	for _, c := range []struct {
		code int
		args []string
	}{
		{2, []string{"token", "create"}}, {2, []string{"token", "create", "--role", "worker"}}, {2, []string{"token", "create", "--role", "join", "--uses", "0"}},
		{2, []string{"token", "create", "--role", "admin", "--uses", "1"}}, {2, []string{"token", "create", "--role", "join", "--ttl", "-1s"}},
		{2, []string{"token", "revoke"}}, {2, []string{"token", "revoke", "ent1.a b"}}, {3, []string{"ca", "show", "--data", t.TempDir()}},
		{3, []string{"worker", "reset-identity", "--data", filepath.Join(t.TempDir(), "gone")}},
	} {
		if code := b.run(c.args...); code != c.code || !strings.Contains(b.stderr.String(), "next: ") {
			t.Errorf("%v: exit %d, want %d: %s", c.args, code, c.code, b.stderr.String())
		}
	}
	if b.dialed.Server != "" {
		t.Error("a server was asked")
	}
}

// proves that if a token has no CA pin, the client trusts the CA of the local control plane, but only for a server on this
// host.
func TestTheLocalAuthority(t *testing.T) {
	b := newBench(t)
	own := filepath.Join(b.env["XDG_STATE_HOME"], "entropy", "ca.pem")
	write(t, own, "no certificate")
	if code := b.run("status", "--server", "https://127.0.0.1:7600"); code != 2 {
		t.Errorf("a damaged ca.pem of this host: exit %d, want 2", code)
	}
	if code := b.run("status", "--server", "https://198.51.100.7:7600"); code != 0 || b.dialed.RootCAs != nil {
		t.Errorf("for another host: exit %d, %v", code, b.dialed.RootCAs)
	}
	b.env["ENTROPY_TOKEN"] = auth.Ticket{ClusterID: "c", CAPin: strings.Repeat("ab", 32), Secret: "s"}.String()
	if code := b.run("status", "--server", "https://127.0.0.1:7600"); code != 0 || b.dialed.RootCAs != nil {
		t.Errorf("with a pinned token: exit %d, %v", code, b.dialed.RootCAs)
	}
}
