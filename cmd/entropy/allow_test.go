package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves S-4: a worker runs only the jobs that its allow file permits, and a job that no worker permits shows the
// reason. A change to the file applies to the next job. S-5 attack 13: a refusal does not count as a failed attempt.
func TestAllow(t *testing.T) {
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "allow.yaml")
	allow := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	work := openDir(t)
	if err := os.WriteFile(filepath.Join(work, "here"), []byte("inside\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	allow("commands: [{path: /bin/echo}, {path: /bin/cat}]\nenv: [NAME]\ndirectories: [" + work + "]\n")
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--allow", file)
	b := r.client(t, data)
	b.ok(t, "submit", "--wait", "--env", "NAME=x", "--", "echo", "hello")
	id := strings.TrimSpace(b.ok(t, "submit", "--wait", "--cwd", work, "--", "cat", "/proc/self/comm", "here"))
	if got := b.ok(t, "logs", id); got != "cat\ninside\n" {
		t.Errorf("a program in a directory, both held open: %q", got)
	}
	if code := b.run("submit", "--wait", "--id", "shell", "--max-attempts", "3", "--", "sh", "-c", "true"); code != exitJobFailed || !strings.Contains(b.stderr.String(), "does not allow") {
		t.Errorf("a shell: exit %d: %s", code, b.stderr.String())
	}
	var refused entropy.Job
	if err := json.Unmarshal([]byte(b.ok(t, "job", "shell", "-o", "json")), &refused); err != nil || refused.Reason != entropy.ReasonPolicy || refused.Failures != 0 || refused.StartedAt != nil {
		t.Errorf("it ended by %q after %d failures, begun %v: %v", refused.Reason, refused.Failures, refused.StartedAt, err)
	}
	allow("commands: [{path: /bin/sh, interpreter: true}]\n")
	b.ok(t, "submit", "--wait", "--", "sh", "-c", "true")
	if code := b.run("submit", "--wait", "--", "echo"); code != exitJobFailed {
		t.Errorf("what is no longer allowed: exit %d: %s", code, b.stderr.String())
	}

	bad := startProgram(t, "worker", "--data", t.TempDir(), "--server", r.url, "--token-file", filepath.Join(data, "worker.token"), "--allow", filepath.Join(data, "none"))
	if code := bad.Wait(); code != exitUsage || !strings.Contains(bad.Log(), "next: ") {
		t.Errorf("without the file: exit %d: %s", code, bad.Log())
	}
}
