package fabric

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// sharedSettings returns the settings that a failover must not change. Addresses, paths, sizes and
// credentials may differ between hosts, so for those only their presence counts.
func (c ControlConfig) sharedSettings() replica.Settings {
	secure, _ := c.servesTLS() // it is an error elsewhere
	c.Executors.Jobs = nil
	clickHouse := c.Ledger.ClickHouse
	values := map[string]any{
		"--tls": secure || c.MTLS, "--mtls": c.MTLS, "--signed-workers": c.SignedWorkers, "--trust-lan": c.TrustLAN,
		"--lease-ttl": cmp.Or(c.LeaseTTL, actors.DefaultLeaseTTL), "--heartbeat": c.Heartbeat,
		"--no-gossip": c.Gossip.Off, "--profile": cmp.Or(c.Gossip.Profile, string(cluster.LAN)), "--no-discovery": c.NoDiscovery,
		"OTEL_EXPORTER_OTLP_ENDPOINT": c.Traces,

		"--no-bus": c.Bus.Off, "--nats": c.Bus.URL != "", "--nats-replicas": c.Bus.Replicas, "--nats-source": slices.Sorted(slices.Values(c.Bus.Sources)),
		"--nats-creds": readable(c.Bus.CredsFile), "--nats-nkey": readable(c.Bus.NKeySeedFile), "--nats-ca": readable(c.Bus.CAFile),

		"--normalize": c.Normalize, "--executors": c.Executors, "--builtin": c.Builtin, "--rules": content(c.Rules.File), "--no-rules": c.Rules.Off,
		"--no-analyzer": c.Analyzer.Off, "--analyzer-zone": c.Analyzer.Zone, "--predict": cmp.Or(c.Analyzer.Predict, live.PredictSome),

		"--ledger-keep": c.Ledger.Keep, "--ledger-keep-counts": c.Ledger.KeepCounts,
		"--clickhouse": clickHouse.URL != "", "--clickhouse-database": clickHouse.Database, "--clickhouse-keep": clickHouse.Keep,
		"--clickhouse-password-file": readable(clickHouse.PasswordFile), "--clickhouse-ca": readable(clickHouse.CAFile),

		"--backup-to": c.Backup.To != "", "--backup-every": c.Backup.Every, "--backup-keep": c.Backup.Keep,
		"--backup-scrub-every": c.Backup.ScrubEvery, "--backup-key-file": content(c.Backup.KeyFile),
		"--backup-to(usable)": usableForBackups(c.Backup.To),
	}
	executors, _ := json.Marshal(c.Executors) // it was read from JSON
	for _, m := range hostReference().FindAllStringSubmatch(string(executors), maxReferences) {
		_, err := builtin.Secret(m[1]).Read()
		if filepath.IsAbs(m[1]) {
			_, err = os.Stat(m[1])
		}
		values["--executors("+m[1]+")"] = err == nil
	}
	return replica.NewSettings(values)
}

// hostReference matches a JSON string that names a secret or a file of this host.
var hostReference = lazyregexp.New(`"((?:env:|file:/|/)[^"\s=]{1,100})"`)

// maxReferences keeps the settings within one message of the link.
const maxReferences = 80

// usableForBackups reports whether this host has the credentials for a bucket, or may write to a directory or create it.
func usableForBackups(place string) bool {
	if place == "" || strings.Contains(place, "://") {
		return place != "" && os.Getenv("AWS_ACCESS_KEY_ID") != ""
	}
	for place = filepath.Clean(place); ; place = filepath.Dir(place) {
		if err := unix.Access(place, unix.W_OK); !errors.Is(err, fs.ErrNotExist) || place == filepath.Dir(place) {
			return err == nil
		}
	}
}

func readable(path string) bool { return content(path) != "" }

// content returns the text of a regular file, however it was saved, or "".
func content(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := textfile.ReadFile(path, yamlfile.MaxSize) // an unreadable file differs from the other host's
	return strings.TrimSpace(strings.ReplaceAll(string(text), "\r\n", "\n"))
}
