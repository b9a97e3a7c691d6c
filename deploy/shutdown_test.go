package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestOnlyAShutdownEvacuates runs the unit's ExecStop with an empty PATH and a stand-in for systemctl.
func TestOnlyAShutdownEvacuates(t *testing.T) {
	unit, err := os.ReadFile("systemd/entropy-worker.service")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^ExecStop=-/bin/sh -c '(.*)' sh /usr/local/bin/entropy (.*) \$OPTIONS$`).FindStringSubmatch(string(unit))
	if line == nil {
		t.Fatal("the unit has no ExecStop of the expected form")
	}
	const standIn = `systemctl() { echo "$STATE"; [ "$STATE" = running ]; }; `
	for state, want := range map[string]string{"running": "", "degraded": "", "starting": "", "stopping": line[2]} {
		cmd := exec.Command("/bin/sh", "-c", standIn+strings.ReplaceAll(line[1], "$$", "$"), "sh", "/bin/echo", line[2])
		cmd.Env = []string{"PATH=" + t.TempDir(), "STATE=" + state}
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("while the system is %s, it ran %q (%v); want %q", state, out, err, want)
		}
	}
}
