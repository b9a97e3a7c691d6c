package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// signIn returns a CLI that has its own home directory and has logged in with the token.
func (r *role) signIn(t *testing.T, token string) *bench {
	t.Helper()
	b := r.client(t, t.TempDir())
	delete(b.env, "ENTROPY_SERVER")
	delete(b.env, "ENTROPY_TOKEN_FILE")
	b.env["HOME"] = t.TempDir()
	b.app.Stdin = strings.NewReader(token)
	b.ok(t, "login", r.url)
	return b
}

// proves S-1: two users log in to one cluster and get their own results. Neither can see or control the other's jobs
// until an admin allows it.
func TestTwoPeople(t *testing.T) {
	testenv.Integration(t)
	data := t.TempDir()
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--run-as", "worker")
	admin := r.client(t, data)
	alice := r.signIn(t, admin.ok(t, "user", "add", "alice"))
	bob := r.signIn(t, "\ufeff"+admin.ok(t, "user", "add", "bob", "--note", "the new one")+"\r\n")
	if got := alice.ok(t, "whoami"); !strings.HasPrefix(got, "alice, user of tenant alice at http") {
		t.Errorf("whoami: %s", got)
	}
	if info, err := os.Stat(filepath.Join(alice.env["HOME"], ".config", "entropy", "login.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the login is kept in %v %v", info, err)
	}

	for name, b := range map[string]*bench{"alice": alice, "bob": bob} {
		id := strings.TrimSpace(b.ok(t, "submit", "--wait", "--name", name+"-job", "--", "echo", "made by "+name))
		if got := b.ok(t, "logs", id); !strings.Contains(got, "made by "+name) {
			t.Errorf("%s reads %q", name, got)
		}
	}
	all := strings.Fields(alice.ok(t, "jobs", "-o", "json"))
	if got := strings.Join(all, " "); !strings.Contains(got, "alice-job") || strings.Contains(got, "bob") {
		t.Errorf("alice sees %s", got)
	}
	id := strings.TrimSpace(bob.ok(t, "submit", "--", "sleep", "600"))
	for _, args := range [][]string{{"cancel", id}, {"logs", id}, {"job", id}, {"explain", id}, {"retry", id}} {
		if code := alice.run(args...); code != exitNotFound {
			t.Errorf("alice: entropy %s: exit %d: %s", args, code, alice.stderr.String())
		}
	}
	for _, args := range [][]string{{"user", "ls"}, {"worker", "drain", "here"}, {"jobs", "--tenant", "bob"}} {
		if code := alice.run(args...); code != exitNotAllowed || !strings.Contains(alice.stderr.String(), "next: ") {
			t.Errorf("alice: entropy %s: exit %d: %s", args, code, alice.stderr.String())
		}
	}

	if code := admin.run("token", "create", "--role", "person"); code != exitUsage || !strings.Contains(admin.stderr.String(), "entropy user add") {
		t.Errorf("a person by entropy token: exit %d: %s", code, admin.stderr.String())
	}
	if code := admin.run("user", "add", "alice"); code != exitConflict {
		t.Errorf("a second alice: exit %d", code)
	}
	admin.ok(t, "user", "set", "alice", "--role", "operator")
	await.Until(t, "an operator cannot cancel", func() bool { return alice.run("cancel", id) == exitOK })
	alice.ok(t, "worker", "drain", "here")
	if got := admin.ok(t, "events", "--type", "worker.drained", "-o", "json"); !strings.Contains(got, "person:alice") {
		t.Errorf("who drained the worker? %s", got)
	}
	if got := admin.ok(t, "user", "ls"); !strings.Contains(got, "operator") || !strings.Contains(got, "the new one") {
		t.Errorf("the people: %s", got)
	}
	admin.ok(t, "user", "rm", "bob")
	if code := bob.run("jobs"); code != exitNotAllowed || !strings.Contains(bob.stderr.String(), "revoked") {
		t.Errorf("bob was shut out: exit %d: %s", code, bob.stderr.String())
	}
	bob.ok(t, "logout")
	if code := bob.run("jobs"); code == exitOK {
		t.Error("bob is still signed in")
	}
}
