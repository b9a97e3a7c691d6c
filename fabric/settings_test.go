package fabric

import (
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
)

// Equal flags are not enough: what they name must exist on both hosts.
func TestSettingsCoverWhatTheyName(t *testing.T) {
	executors, err := all.Read(strings.NewReader(`{"notify": {"targets": {"ops": {"kind": "webhook", "url": "env:TEST_HOOK"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	cfg := ControlConfig{Executors: executors, Rules: RulesConfig{File: t.TempDir() + "/rules.yaml"}, Backup: BackupConfig{To: t.TempDir() + "/new"}}
	t.Setenv("TEST_HOOK", "one")
	os.WriteFile(cfg.Rules.File, []byte("rules:\n  []\n"), 0o600)
	primary := cfg.sharedSettings()

	t.Setenv("TEST_HOOK", "another")
	os.WriteFile(cfg.Rules.File, []byte("\ufeffrules:\r\n  []\r\n"), 0o600)
	if got := cfg.sharedSettings().Differences(primary); got != "" {
		t.Errorf("another credential and line ending: %s", got)
	}
	t.Setenv("TEST_HOOK", "")
	cfg.Rules.File, cfg.Backup.To = "missing", os.DevNull+"/backups"
	if got, want := cfg.sharedSettings().Differences(primary), "--backup-to(usable), --executors(env:TEST_HOOK), --rules"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
