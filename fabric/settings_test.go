package fabric

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
)

// For a failover to work, the primary and the standby need more than equal flags. The files, secrets and ports that the
// flags refer to must also be available on both hosts.
func TestSettingsCoverWhatTheyName(t *testing.T) {
	executors, err := all.Read(strings.NewReader(`{"notify": {"targets": {"ops": {"kind": "webhook", "url": "env:TEST_HOOK"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	cfg := ControlConfig{Executors: executors, Rules: RulesConfig{File: t.TempDir() + "/rules.yaml"}, Backup: BackupConfig{To: t.TempDir() + "/new"}}
	t.Setenv("TEST_HOOK", "one")
	os.WriteFile(cfg.Rules.File, []byte("rules:\n  []\n"), 0o600)
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	cfg.Bus.Listen = port.Addr().String()
	os.Mkdir(cfg.Backup.To, 0o700)
	os.WriteFile(cfg.Backup.To+"/format", []byte(`{"id":"nas"}`), 0o600)
	primary := cfg.sharedSettings(true)

	t.Setenv("TEST_HOOK", "another")
	os.WriteFile(cfg.Rules.File, []byte("\ufeffrules:\r\n  []\r\n"), 0o600)
	if got := cfg.sharedSettings(true).Differences(primary); got != "" {
		t.Errorf("another credential and line ending: %s", got)
	}
	t.Setenv("TEST_HOOK", "")
	cfg.Rules.File, cfg.Backup.To = "missing", os.DevNull+"/backups"
	got := cfg.sharedSettings(false).Differences(primary)
	for _, want := range []string{"only one host can write", "different backups", "lacks env:TEST_HOOK", "--nats-listen", "--rules"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q does not name %q", got, want)
		}
	}
}
