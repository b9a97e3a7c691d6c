package testbed_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// Jobs on two hosts see different host names, addresses and temporary files. A host keeps its
// files through a reboot, and is out of reach while its link is cut.
func TestHostsAreIsolated(t *testing.T) {
	testenv.Root(t, "create namespaces")
	t.Parallel()
	bed := testbed.New(t)
	bed.Account = testbed.Nobody
	head, one, two := bed.AddHost("head"), bed.AddHost("one"), bed.AddHost("two")
	control := head.Control("")
	worker := one.Worker("w1", "--label on=one")
	two.Worker("w2", "--label on=two")
	look := func(h *testbed.Host, mark string) string {
		t.Helper()
		return head.Sh(`entropy logs $(entropy submit --wait --require on=%s -- sh -c '
			touch /tmp/%s.mark; echo $(id -u) $(uname -n) $(ip -o -4 addr show eth0 | grep -o "inet [0-9.]*") /tmp/*.mark')`,
			h.Name, mark)
	}
	for _, h := range []*testbed.Host{one, two} {
		want := fmt.Sprintf("65534 %s inet %s /tmp/%[1]s.mark\n", h.Name, h.Address)
		if got := look(h, h.Name); got != want {
			t.Errorf("a job on %s sees %q, want %q", h.Name, got, want)
		}
	}
	if one.Address == two.Address {
		t.Errorf("both hosts have the address %s", one.Address)
	}

	const bootID = "cat /proc/sys/kernel/random/boot_id"
	before := one.Sh(bootID)
	one.Reboot()
	if worker.Wait() != -1 || one.Sh(bootID) == before {
		t.Error("the worker or the boot ID survived the reboot")
	}
	control.Kill()
	control.Restart()
	worker.Restart()
	control.URL()
	if got := look(one, "second"); !strings.HasSuffix(got, " /tmp/one.mark /tmp/second.mark\n") {
		t.Errorf("after the reboot a job sees %q", got)
	}

	for name, fault := range map[string]func(){"Cut": two.Cut, "Drop": func() { two.Drop("ip saddr " + head.Address) }} {
		fault()
		if out, err := two.Try("timeout 1 entropy jobs"); err == nil {
			t.Errorf("after %s the host reaches the control plane: %s", name, out)
		}
		one.Sh("entropy jobs")
		two.Heal()
		two.Until("entropy jobs")
	}
}

// A process's log starts again with each run, and its exit code is reported.
func TestRestart(t *testing.T) {
	t.Parallel()
	bed := testbed.New(t)
	p := bed.Start("count", `sh -c 'echo >>runs; echo run $(wc -l <runs).; exec sleep 600'`)
	for _, want := range []string{"1", "2"} {
		if got := p.Await(`run (\d+)\.`); got != want {
			t.Errorf("run %s, want %s", got, want)
		}
		if code := p.Stop(syscall.SIGTERM); code != -1 {
			t.Errorf("exit code %d after a signal", code)
		}
		p.Restart()
	}
	if code := bed.Start("fail", "sh -c 'exit 3'").Wait(); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
}
