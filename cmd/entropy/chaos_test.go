package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/faults"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves H-8 by hand, as the owner of a lab would: a chaos script kills and restarts a worker, its job runs again, and
// the report compares the measured cost with a simulation's.
func TestChaos(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	r := startRole(t, "control", "--data", data, "--listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--no-bus", "--lease-ttl", "3s", "--heartbeat", "1s")
	b := r.client(t, data)
	worker := exec.Command(program.Entropy(t), "worker", "--name", "lab-1", "--data", dir, "--server", r.url, "--token-file", filepath.Join(data, "worker.token"), "--slots", "2", "--no-discovery", "--no-gossip")
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	go worker.Wait()
	t.Cleanup(func() { // the restarted worker is not a child of the test, so find it by its directory
		if n, err := faults.Find(dir); err == nil {
			n.Kill()
		}
	})
	been := filepath.Join(openDir(t), "been")
	id := strings.TrimSpace(b.ok(t, "submit", "--", "sh", "-c", `[ -e "$0" ] || { touch "$0"; exec sleep 3600; }`, been))
	await.Until(t, "the job runs", func() bool { _, err := os.Stat(been); return err == nil })
	script := filepath.Join(t.TempDir(), "script.csv")
	write(t, script, "at,for,what,how\n0,1s,lab-1,kill\n")

	if code := b.run("chaos", script, "--node", "lab-1="+dir); code != exitUsage || !strings.Contains(b.stderr.String(), "no faults were injected") {
		t.Errorf("without --break: exit %d, %s", code, b.stderr.String())
	}
	if code := b.run("chaos", script); code != exitUsage || !strings.Contains(b.stderr.String(), "--node lab-1=DIR") {
		t.Errorf("without its directory: exit %d, %s", code, b.stderr.String())
	}
	out := b.ok(t, "chaos", script, "--node", "lab-1="+dir, "--break")
	if words := strings.Join(strings.Fields(out), " "); !strings.Contains(words, "struck 1 ") || !strings.Contains(words, "succeeded 1 1 ") {
		t.Errorf("%s", out)
	}
	if out := b.ok(t, "job", id); !strings.Contains(out, "losses 1") {
		t.Errorf("%s", out)
	}
	past := filepath.Join(t.TempDir(), "past")
	if out := b.ok(t, "journal", "export", past); !strings.Contains(out, "-fleet \"1 slots=2") {
		t.Errorf("%s", out)
	}
	if text, err := os.ReadFile(filepath.Join(past, "jobs.csv")); err != nil || !strings.Contains(string(text), id) {
		t.Errorf("%s %v", text, err)
	}
}

// proves that a suspended node resumes after Heal, and that the disk-full fault refuses to fill the system disk.
func TestFaults(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	data := t.TempDir()
	startRole(t, "control", "--data", data, "--listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--no-bus")
	n, err := faults.Find(data)
	if err != nil {
		t.Fatal(err)
	}
	state := func() string {
		files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
		for _, f := range files {
			if cmd, err := os.ReadFile(f); err == nil && strings.Contains(string(cmd), data) {
				stat, _ := os.ReadFile(filepath.Join(filepath.Dir(f), "stat"))
				return strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))[0]
			}
		}
		return ""
	}
	for name, do := range map[string]func() error{"stop": n.Stop, "cut": n.Cut} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
		await.Until(t, name+" lets it stand still", func() bool { return state() == "T" })
		if err := n.Heal(); err != nil {
			t.Fatal(err)
		}
		await.Until(t, "it goes on after "+name, func() bool { return state() != "T" })
	}
	if err := n.Slow(); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "slow lets it stand still now and then", func() bool { return state() == "T" })
	if err := n.Heal(); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "it goes on", func() bool { return state() != "T" })
	var own, root syscall.Stat_t
	if err := syscall.Stat(data, &own); err == nil && syscall.Stat("/", &root) == nil && own.Dev == root.Dev {
		if err := n.Fill(); err == nil || !strings.Contains(err.Error(), "the whole system") {
			t.Errorf("filled: %v", err)
		}
	}
	if _, err := faults.Find(t.TempDir()); err == nil {
		t.Error("nobody works there")
	}
}
