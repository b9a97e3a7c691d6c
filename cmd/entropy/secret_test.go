package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// proves S-5 by hand: a secret can be set from standard input or a file, listed without its value, read by a job, and
// removed. Invalid input is reported.
func TestSecretCommands(t *testing.T) {
	data := t.TempDir()
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--run-as", "worker")
	admin := r.client(t, data)
	alice := r.signIn(t, admin.ok(t, "user", "add", "alice"))
	alice.app.Stdin = strings.NewReader("of standard input\n")
	alice.ok(t, "secret", "set", "one")
	file := filepath.Join(openDir(t), "two")
	write(t, file, "of a file\n\n")
	if err := os.Chmod(file, 0o644); err != nil { // the job reads the file and may run under another account
		t.Fatal(err)
	}
	alice.ok(t, "secret", "set", "two", "--from", file)
	if got := alice.ok(t, "secret", "ls"); !strings.Contains(got, "one") || !strings.Contains(got, "person:alice") || strings.Contains(got, "standard") {
		t.Errorf("the secrets: %s", got)
	}
	id := strings.TrimSpace(alice.ok(t, "submit", "--wait", "--secret", "ONE=one", "--secret", "TWO=two", "--secret", "THREE=file:"+file, "--", "sh", "-c", `echo "<$ONE$TWO$THREE>"`))
	if got := alice.ok(t, "logs", id); got != "<of standard inputof a fileof a file>\n" {
		t.Errorf("the job found %q", got)
	}
	if got := alice.ok(t, "job", id); !strings.Contains(got, "ONE=one") || strings.Contains(got, "standard") {
		t.Errorf("the job is shown as %s", got)
	}
	if got := alice.ok(t, "events", "--type", "secret.", "-o", "jsonl"); strings.Count(got, "secret.set") != 2 || strings.Contains(got, "standard") {
		t.Errorf("the events: %s", got)
	}
	if got := admin.ok(t, "secret", "ls", "-o", "json"); !strings.Contains(got, `"alice"`) {
		t.Errorf("an admin sees %s", got)
	}
	for want, args := range map[string][]string{
		"has no secret one":        {"submit", "--tenant", "other", "--secret", "A=one", "--", "true"},
		"--secret":                 {"submit", "--secret", "A", "--", "true"},
		"in both env and secrets":  {"submit", "--secret", "A=one", "--env", "A=1", "--", "true"},
		"must name a file":         {"submit", "--secret", "A=file:x", "--", "true"},
		"is empty":                 {"secret", "set", "empty"},
		"no secret three":          {"secret", "rm", "three"},
		"may contain only letters": {"secret", "set", "a/b"},
		"no such file or dir":      {"secret", "set", "x", "--from", file + "no"},
	} {
		admin.app.Stdin = strings.NewReader("\n")
		if code := admin.run(args...); code == exitOK || !strings.Contains(admin.stderr.String(), want) {
			t.Errorf("%q: exit %d, %s; want %q", args, code, admin.stderr.String(), want)
		}
	}
	alice.ok(t, "secret", "rm", "one")
	if code := alice.run("submit", "--secret", "ONE=one", "--", "true"); code != exitNotFound || !strings.Contains(alice.stderr.String(), "entropy secret set one") {
		t.Errorf("without its secret: exit %d, %s", code, alice.stderr.String())
	}
}
