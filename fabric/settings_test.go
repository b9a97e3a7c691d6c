package fabric

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/httpcall"
	"github.com/entropy-fabric/entropy/internal/settings"
)

// For a failover to work, the primary and the standby need more than equal flags. The files, secrets and ports that the
// flags refer to must also be available on both hosts.
func TestSettingsCoverWhatTheyName(t *testing.T) {
	executors, err := all.Read(strings.NewReader(`{"notify": {"targets": {"ops": {"kind": "webhook", "url": "env:TEST_HOOK"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	cfg := ControlConfig{DataDir: t.TempDir(), Executors: executors, Rules: RulesConfig{File: t.TempDir() + "/rules.yaml"}, Backup: BackupConfig{To: t.TempDir() + "/new"}}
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
	storeSettings(t, cfg)
	primary := cfg.sharedSettings(true)
	os.Remove(cfg.DataDir + "/" + settings.PlaneFile) // the directory is now the standby's copy
	if got := (ControlConfig{DataDir: cfg.DataDir, Bus: cfg.Bus}).sharedSettings(false).Differences(primary); !strings.HasPrefix(got, "--nats-listen") {
		t.Errorf("a standby without flags lacks only the port: %s", got)
	}

	t.Setenv("TEST_HOOK", "another")
	os.WriteFile(cfg.Rules.File, []byte("\ufeffrules:\r\n  []\r\n"), 0o600)
	if got := cfg.sharedSettings(false).Differences(primary); strings.Contains(got, "--rules") || strings.Contains(got, "--executors") {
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

// storeSettings does to the settings what the start of a control plane does.
func storeSettings(t *testing.T, cfg ControlConfig) *Control {
	t.Helper()
	c := &Control{cfg: cfg.withDefaults()}
	if err := c.openSettings(t.Context()); err != nil || c.settings.unsaved != nil {
		t.Fatal(err, c.settings.unsaved)
	}
	t.Cleanup(c.Close)
	return c
}

func TestInheritedBackupsGetTheS3Variables(t *testing.T) {
	signed := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case signed <- r.Header.Get("Authorization"):
		default:
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	dir := newTestSchedule(t).dir
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", dir+"/none")
	t.Setenv("AWS_ACCESS_KEY_ID", "first-host")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	storeSettings(t, ControlConfig{DataDir: dir, Backup: BackupConfig{To: "s3://lab/backups"}})
	os.Remove(dir + "/" + settings.PlaneFile)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	err := storeSettings(t, ControlConfig{DataDir: dir}).backups.step(t.Context())
	if len(signed) == 0 || !strings.Contains(<-signed, "first-host") {
		t.Errorf("no request with the first host's credentials: %v", err)
	}
}

func TestAnInheritedSettingThatLacksAFileIsAnAlarm(t *testing.T) {
	dir := t.TempDir()
	executors, err := all.Read(strings.NewReader(`{"notify": {"targets": {"ops": {"kind": "webhook", "url": "env:TEST_HOOK"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	executors.HTTP = &httpcall.Config{Hosts: []httpcall.Host{{Host: "localhost"}}, CA: dir + "/missing.pem"}
	settings.Update(dir, func(d *settings.Document) {
		d.Set(settings.Executors, executors)
	})
	c := storeSettings(t, ControlConfig{DataDir: dir})
	var st entropy.Status
	c.settings.addStatus(t.Context(), &st)
	if c.cfg.Executors.HTTP != nil || c.cfg.Executors.Notify == nil || len(st.Alarms) != 1 || !strings.Contains(st.Settings[settings.Executors], "missing.pem") {
		t.Errorf("alarms %q, settings %q", st.Alarms, st.Settings)
	}
}

func TestChangedBackupFlagsKeepTheInheritedAccess(t *testing.T) {
	dir := t.TempDir()
	b := BackupConfig{To: "s3://lab/backups", KeyFile: dir + "/key"}
	os.WriteFile(b.KeyFile, []byte("the key"), 0o600)
	names := slices.Concat(s3Variables...)
	start := func(b BackupConfig, environment, want string) {
		t.Helper()
		for _, name := range names {
			t.Setenv(name, "")
		}
		for line := range strings.FieldsSeq(environment) {
			name, value, _ := strings.Cut(line, "=")
			t.Setenv(name, value)
		}
		storeSettings(t, ControlConfig{DataDir: dir, Backup: b})
		got := assignmentsOf(names, strings.Fields(content(dir+"/"+backupEnvironment)))
		if key := content(dir + "/" + backupKeyCopy); strings.Join(slices.Sorted(slices.Values(got)), " ") != want || key != "the key" {
			t.Errorf("key %q and variables %q, want %s", key, got, want)
		}
	}
	const first, rotated = "AWS_ACCESS_KEY_ID=a AWS_REGION=r AWS_SESSION_TOKEN=t", "AWS_ACCESS_KEY_ID=b AWS_REGION=r"
	start(b, first, first)
	start(b, "", "")
	start(b, first, first)
	os.Remove(dir + "/" + settings.PlaneFile) // another plane takes over
	start(BackupConfig{}, "AWS_ACCESS_KEY_ID=b", rotated)
	start(BackupConfig{To: b.To, KeyFile: dir + "/" + backupKeyCopy}, "", rotated)
	start(BackupConfig{To: b.To}, "", rotated)
}

func TestBackupsEndOnlyWhenCleared(t *testing.T) {
	dir, given := t.TempDir(), BackupConfig{To: t.TempDir(), Keep: -1}
	for i, step := range []struct {
		cfg  ControlConfig
		want BackupConfig
	}{
		{ControlConfig{Backup: given}, given},
		{ControlConfig{}, given},
		{ControlConfig{}, given},
		{ControlConfig{ClearSettings: []string{settings.Backup}}, BackupConfig{}},
		{ControlConfig{}, BackupConfig{}},
		{ControlConfig{Backup: given}, given},
	} {
		step.cfg.DataDir = dir
		storeSettings(t, step.cfg)
		if doc, err := settings.Read(dir); err != nil || step.cfg.backupInForce(doc) != step.want {
			t.Errorf("start %d: %+v, %v", i, step.cfg.backupInForce(doc), err)
		}
	}
	if _, err := (&ControlConfig{Backup: BackupConfig{Keep: -1}}).ownSetting(settings.Backup); err == nil {
		t.Error("a schedule without a location is ignored")
	}
}

func TestAMistakeWithoutALastGoodSetting(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(dir+"/"+JournalFile, nil, 0o600)
	cfg := ControlConfig{DataDir: dir, Rules: RulesConfig{File: dir + "/rules.yaml"}}
	s := storeSettings(t, cfg).settings
	var st entropy.Status
	s.addStatus(t.Context(), &st)
	if set, err := s.loadRules(); err == nil || set == nil || len(set.Rules) > 0 || !strings.Contains(strings.Join(st.Alarms, ""), "is off") {
		t.Errorf("rules %v, %v, alarms %q", set, err, st.Alarms)
	}
	os.WriteFile(cfg.Rules.File, []byte("rules: [{name: ours, when: bounded, do: {command: look}}]"), 0o600)
	if set, err := s.loadRules(); err != nil || len(set.Rules) != 1 {
		t.Errorf("after the correction: %v, %v", set, err)
	}
	cfg.InvalidSettings = map[string]error{settings.Normalize: os.ErrNotExist}
	if err := cfg.checkFirstSettings(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing --normalize file: %v", err)
	}
}

func TestUnreadableSettingsPreventTheStart(t *testing.T) {
	cfg := ControlConfig{DataDir: t.TempDir()}
	os.Mkdir(cfg.DataDir+"/"+settings.File, 0o700)
	if c := (&Control{cfg: cfg.withDefaults()}); c.openSettings(t.Context()) == nil {
		t.Error("it starts without its settings")
	}
}

func TestWorkersDiscoverOnlyAConfirmedRestore(t *testing.T) {
	dir := t.TempDir()
	if err := settings.Restore(dir); err != nil {
		t.Fatal(err)
	}
	cfg := ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", NoDiscovery: true}
	cfg.Bus.Off, cfg.Gossip.Off = true, true
	c, err := OpenControl(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.cfg.TrustLAN = true
	id := discovery.IDOf(discovery.OpenKey[:])
	if c.discoveryKeys()(id) != nil {
		t.Error("a rehearsal answers workers")
	}
	if _, err := Promote(t.Context(), dir); err != nil || c.discoveryKeys()(id) == nil {
		t.Errorf("no answer after the confirmation: %v", err)
	}
}
