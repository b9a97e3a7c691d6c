package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain cleans up leftover processes and files, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// role is a control plane process that a test has started.
type role struct {
	*testbed.Process
	url string
}

var urlPattern = regexp.MustCompile(`https?://\S*\d`)

// startProgram runs the binary until the test ends.
func startProgram(t *testing.T, args ...string) *testbed.Process {
	t.Helper()
	cmd := exec.Command(program.Entropy(t), args...)
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+t.TempDir())
	return testbed.Start(t, cmd)
}

// startRole starts a control plane and waits until it serves.
func startRole(t *testing.T, args ...string) *role {
	t.Helper()
	return serving(startProgram(t, args...))
}

func serving(p *testbed.Process) *role { return &role{p, p.URL()} }

// openDir returns a directory that all users can access, including jobs that run under another account.
func openDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "open")
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// client returns a CLI that is connected to the control plane r with its admin token.
func (r *role) client(t *testing.T, data string) *bench {
	t.Helper()
	b := newBench(t)
	delete(b.env, "ENTROPY_TOKEN")
	b.env["ENTROPY_SERVER"], b.env["ENTROPY_TOKEN_FILE"] = r.url, filepath.Join(data, "admin.token")
	b.app.Now = time.Now
	b.app.Dial = func(c entropy.ClientConfig) (cli.Client, error) { return entropy.NewClient(c) }
	return b
}

// supervisors returns the pids of the supervisors that hold a data directory, and of the
// processes by which they start jobs.
func supervisors(t *testing.T, data string) (pids []string) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if b, err := os.ReadFile(f); err == nil && strings.Contains(string(b), data) && strings.Contains(string(b), "supervisor") {
			pids = append(pids, filepath.Base(filepath.Dir(f)))
		}
	}
	return pids
}

// proves I-1, W-8, P-1, P-6 by hand, as a person would: `entropy up` runs a job. After kill -9 during the job, nothing
// is lost and the job runs only once. A second `entropy up` on the same directory is refused. Ctrl-C shuts down cleanly
// and leaves no process behind.
func TestUpAsAProcess(t *testing.T) {
	testenv.Integration(t)
	data := t.TempDir()
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--slots", "2")
	gate := filepath.Join(openDir(t), "go")
	b := r.client(t, data)
	id := strings.TrimSpace(b.ok(t, "submit", "--", "sh", "-c", `echo began; until [ -e "$0" ]; do sleep 0.02; done; echo done`, gate))
	await.Until(t, "the job does not begin", func() bool { return b.run("logs", id) == 0 && b.stdout.String() == "began\n" })

	second := startProgram(t, "control", "--data", data, "--listen", "127.0.0.1:0")
	if code := second.Wait(); code != 5 || !strings.Contains(second.Log(), "next: ") {
		t.Errorf("a second control plane: exit %d, stderr %q", code, second.Log())
	}

	r.Stop(syscall.SIGKILL)
	if pids := supervisors(t, data); len(pids) != 2 {
		t.Errorf("after kill -9 of the agent the processes %v are left; want the supervisor and the job's parent", pids)
	}
	r = startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--slots", "2")
	b = r.client(t, data)
	write(t, gate, "")
	if code := b.run("wait", "--timeout", "30s", id); code != 0 {
		t.Fatalf("wait: exit %d: %s%s", code, b.stdout.String(), b.stderr.String())
	}
	if out := b.ok(t, "logs", id); out != "began\ndone\n" {
		t.Errorf("it wrote %q, so it did not run once", out)
	}
	if out := b.ok(t, "job", id); !strings.Contains(out, "1 (failures 0, losses 0)") {
		t.Errorf("it had more than one attempt: %s", out)
	}
	if code := r.Stop(syscall.SIGINT); code != 0 {
		t.Errorf("Ctrl-C: exit %d: %s", code, r.Log())
	}
	await.Until(t, "a supervisor is left although nothing runs", func() bool { return len(supervisors(t, data)) == 0 })
}

// proves P-2 and W-7 as a person checks them: verify finds no problem after a clean shutdown, refuses to run while the
// control plane is running, and reports a corrupt blob and a missing artifact.
func TestVerifyAsAPersonDoes(t *testing.T) {
	testenv.Integration(t)
	data := t.TempDir()
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--slots", "2")
	b := r.client(t, data)
	id := strings.TrimSpace(b.ok(t, "submit", "--wait", "--wait-timeout", "30s", "--artifact", "*", "--", "sh", "-c", "echo one > one; echo two > two"))
	if code := b.run("verify", "--data", data); code != 5 {
		t.Errorf("beside a running control plane: exit %d, want 5 (%s)", code, b.stderr.String())
	}
	b.ok(t, "verify", "--data", data, "--journal-only")
	if code := r.Stop(syscall.SIGTERM); code != 0 {
		t.Fatalf("SIGTERM: exit %d: %s", code, r.Log())
	}
	if out := b.ok(t, "verify", "--data", data, "--jobs"); !strings.Contains(out, "no problem found") || !strings.Contains(out, id) {
		t.Errorf("verify printed %s", out)
	}
	sums := map[string]string{"one": "2c8b08da5ce60398e1f19af0e5dccc744df274b826abe585eaba68c525434806", "two": "27dd8ed44a83ff94d557f9fd0412ed5a8cbca69ea04922d88c01184a07300a5a"}
	write(t, filepath.Join(data, "store", "blob", sums["one"][:1], sums["one"]), "on3\n")
	if err := os.Remove(filepath.Join(data, "store", "blob", sums["two"][:1], sums["two"])); err != nil {
		t.Fatal(err)
	}
	code := b.run("verify", "--data", data)
	if out := b.stdout.String(); code != 1 || !strings.Contains(out, "content "+sums["one"]+" is damaged") || !strings.Contains(out, "artifact "+id+"/two is not stored") {
		t.Errorf("damaged: exit %d, %s", code, out)
	}
	if code := b.run("verify", "--data", t.TempDir()); code != 3 {
		t.Errorf("no journal: exit %d, want 3", code)
	}
}

// proves that a second signal ends a command that is stuck in its shutdown. The test runs itself as that command.
func TestSecondSignal(t *testing.T) {
	const child = "STUCK_IN_SHUTDOWN"
	if os.Getenv(child) != "" {
		ctx, _, _ := untilSignal(t.Context())
		fmt.Println("running")
		<-ctx.Done()
		fmt.Println("stopping")
		select {}
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestSecondSignal$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), child+"=1")
	p := testbed.Start(t, cmd)
	p.Await("running")
	p.Signal(syscall.SIGINT)
	p.Await("stopping")
	if code := p.Stop(syscall.SIGTERM); code != 143 {
		t.Errorf("exit code = %d, want 143", code)
	}
}

// proves that a waiting client exits with 128 plus the signal number.
func TestSignalsOfAClient(t *testing.T) {
	n := newNetwork(t)
	id := strings.TrimSpace(n.ok(t, "submit", "--", "true"))
	file := program.Entropy(t)
	for s, want := range map[syscall.Signal]int{syscall.SIGINT: 130, syscall.SIGTERM: 143} {
		wait := exec.Command(file, "events", "--follow", "--after", "0:0", "--entity", "job:"+id)
		wait.Env = append(os.Environ(), "ENTROPY_SERVER="+n.env["ENTROPY_SERVER"], "ENTROPY_TOKEN="+n.env["ENTROPY_TOKEN"])
		p := testbed.Start(t, wait)
		p.Await(`^.*job\.submitted`)
		if code := p.Stop(s); code != want {
			t.Errorf("%s: exit %d, want %d", s, code, want)
		}
	}
	if out := n.ok(t, "jobs", "--state", "pending"); !strings.Contains(out, id) {
		t.Error("the job did not stay as it was")
	}
}
