package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves C-1 as two people do it: a worker without a token shows a code, an admin enters the code, and the worker then
// runs jobs. The console's address is printed, and with --no-open the command exits even if the control plane serves
// TLS.
func TestPairByHand(t *testing.T) {
	testenv.Integration(t)
	data := t.TempDir()
	r := startRole(t, "control", "--data", data, "--listen", "127.0.0.1:0", "--tls", "--trust-lan", "--no-discovery", "--no-gossip")
	b := r.client(t, data)
	b.env["ENTROPY_CA_FILE"] = filepath.Join(data, "ca.pem")

	worker := exec.Command(program.Entropy(t), "worker", "--server", r.url, "--data", t.TempDir(), "--name", "visitor", "--trust-lan", "--no-gossip")
	worker.Env = append(os.Environ(), "XDG_STATE_HOME="+t.TempDir())
	screen, err := worker.StdoutPipe()
	if err == nil {
		err = worker.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = worker.Process.Signal(os.Interrupt)
		_ = worker.Wait()
	})
	code := ""
	for lines := bufio.NewScanner(screen); code == "" && lines.Scan(); {
		if m := regexp.MustCompile(`entropy worker pair (\S+)`).FindStringSubmatch(lines.Text()); m != nil {
			code = m[1]
		}
	}
	go io.Copy(io.Discard, screen)

	if got := b.ok(t, "worker", "pair"); !strings.Contains(got, "visitor") || strings.Contains(got, code) {
		t.Errorf("those that wait, when the worker shows %q:\n%s", code, got)
	}
	if exit := b.run("worker", "pair", "00000-000000"); exit == exitOK || !strings.Contains(b.stderr.String(), "next: ") {
		t.Errorf("a code that nobody shows: exit %d: %s", exit, b.stderr.String())
	}
	if got := b.ok(t, "worker", "pair", code); !strings.HasPrefix(got, "admitted visitor on host ") {
		t.Errorf("the worker is let in: %q", got)
	}
	await.Until(t, "the worker does not register", func() bool { return strings.Contains(b.ok(t, "workers"), "visitor") })
	if got := b.ok(t, "logs", strings.TrimSpace(b.ok(t, "submit", "--wait", "--", "echo", "here"))); got != "here\n" {
		t.Errorf("its first job wrote %q", got)
	}

	if got := b.ok(t, "ui", "--no-open"); !strings.HasPrefix(got, r.url+"/") || !strings.Contains(got, "#login=") {
		t.Errorf("the console is at %q", got)
	}
}
