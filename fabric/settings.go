package fabric

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
	"github.com/entropy-fabric/entropy/internal/settings"
)

// sharedSettings returns the settings that must be the same on the primary and the standby, for comparing the two.
// Addresses, paths, sizes and credentials may differ between hosts, so for those only their presence counts. serving is
// true if this process has bound the ports. A standby inherits the cluster settings, so only what they need of a host counts.
func (c ControlConfig) sharedSettings(serving bool) replica.Settings {
	secure, _ := c.servesTLS()         // the error is reported at startup
	doc, _ := settings.Read(c.DataDir) // unreadable settings are not in force
	var pending []string
	if !serving {
		pending = c.pendingSettings(doc)
	}
	backups := c.backupInForce(doc)
	host, _, _ := net.SplitHostPort(c.Listen) // this error is also reported at startup
	clickHouse := c.Ledger.ClickHouse
	values := map[string]any{
		"--tls": secure || c.MTLS, "--mtls": c.MTLS, "--signed-workers": c.SignedWorkers, "--trust-lan": c.TrustLAN,
		"--lease-ttl": cmp.Or(c.LeaseTTL, actors.DefaultLeaseTTL), "--heartbeat": c.Heartbeat,
		"--no-gossip": c.Gossip.Off, "--profile": cmp.Or(c.Gossip.Profile, string(cluster.LAN)), "--no-discovery": c.NoDiscovery,
		"OTEL_EXPORTER_OTLP_ENDPOINT": c.Traces,

		"--no-bus": c.Bus.Off, "--nats": c.Bus.URL != "", "--nats-replicas": c.Bus.Replicas, "--nats-source": slices.Sorted(slices.Values(c.Bus.Sources)),
		"--nats-creds": readable(c.Bus.CredsFile), "--nats-nkey": readable(c.Bus.NKeySeedFile), "--nats-ca": readable(c.Bus.CAFile),

		"--builtin":     c.Builtin,
		"--no-analyzer": c.Analyzer.Off, "--analyzer-zone": c.Analyzer.Zone, "--predict": cmp.Or(c.Analyzer.Predict, live.PredictSome),

		"--ledger-keep": c.Ledger.Keep, "--ledger-keep-counts": c.Ledger.KeepCounts,
		"--clickhouse": clickHouse.URL != "", "--clickhouse-database": clickHouse.Database, "--clickhouse-keep": clickHouse.Keep,
		"--clickhouse-password-file": readable(clickHouse.PasswordFile), "--clickhouse-ca": readable(clickHouse.CAFile),

		"--backup-to (only one host can write there)":                                   usableForBackups(backups.To),
		"--backup-to (the hosts see different backups: mount the location, or copy it)": backupLocation(backups.To),
		"--backup-key-file": namedContent(backups.KeyFile),
		"--nats-listen (one host cannot use its port: free it, and restart)": !c.Bus.Off && c.Bus.URL == "" &&
			usablePort(cmp.Or(c.Bus.Listen, net.JoinHostPort(host, defaultBusPort)), serving),
		"--gossip-listen (one host cannot use its port)": !c.Gossip.Off && isFixed(c.Gossip.Listen) && !usablePort(c.Gossip.Listen, serving),
	}
	for _, flag := range pending {
		values[flag] = true
	}
	for _, m := range hostReference().FindAllStringSubmatch(string(doc.Settings[settings.Executors].Value), maxReferences) {
		_, err := builtin.Secret(m[1]).Read()
		if filepath.IsAbs(m[1]) {
			_, err = os.Stat(m[1])
		}
		values["--executors (one host lacks "+m[1]+")"] = err == nil
	}
	return replica.NewSettings(values)
}

// pendingSettings applies a standby's own flags to doc, and describes those that are invalid or would change a setting.
func (c ControlConfig) pendingSettings(doc *settings.Document) (flags []string) {
	schedule := func() BackupConfig { // the hosts may have different paths
		b := storedBackup(doc)
		if b.KeyFile = ""; !isBucket(b.To) {
			b.To = ""
		}
		return b
	}
	before := schedule()
	for _, name := range []string{settings.Backup, settings.Executors, settings.Rules, settings.Normalize} {
		value, err := c.ownSetting(name)
		changed := err == nil && doc.Offer(name, value)
		switch {
		case err != nil || changed && checkSetting(value) != nil:
			flags = append(flags, "--"+settings.Flags[name]+" (the standby's own has a mistake)")
		case changed && (name != settings.Backup || schedule() != before):
			flags = append(flags, "--"+settings.Flags[name]+" (changed or removed on the standby, which applies that only when it serves)")
		}
	}
	return flags
}

// recentSettings returns a function that calls sharedSettings at most once a second. If that call hangs, as it can on a
// network file system, the function returns the previous result.
func (c ControlConfig) recentSettings(serving func() bool) func() replica.Settings {
	return replica.Recent(func() replica.Settings { return c.sharedSettings(serving()) })
}

// hostReference matches a JSON string that names a secret or a file of this host.
var hostReference = lazyregexp.New(`"((?:env:|file:/|/)[^"\s=]{1,100})"`)

// maxReferences limits how many matches of hostReference are added to the settings, which must fit in one message
// between the control planes of a pair.
const maxReferences = 60

// usableForBackups reports whether this host may write to a directory or create it. A bucket's credentials are inherited.
func usableForBackups(place string) bool {
	if place == "" || isBucket(place) {
		return place != ""
	}
	for place = filepath.Clean(place); ; place = filepath.Dir(place) {
		if err := unix.Access(place, unix.W_OK); !errors.Is(err, fs.ErrNotExist) || place == filepath.Dir(place) {
			return err == nil
		}
	}
}

// backupLocation returns the content of a backup directory's "format" file, so that two hosts can check that they see
// the same backups. It returns "" for a bucket.
func backupLocation(place string) string {
	if place == "" {
		return ""
	}
	return namedContent(filepath.Join(place, "format"))
}

func isFixed(address string) bool { return address != "" && !strings.HasSuffix(address, ":0") }

// usablePort reports whether this control plane could listen on address: the host is local, and the port is fixed and
// not used by another program. It does not test by binding the port, because a takeover may need it at any moment.
func usablePort(address string, serving bool) bool {
	if serving || !isFixed(address) {
		return isFixed(address)
	}
	host, _, _ := net.SplitHostPort(address) // the flags were checked
	own, err := listen(context.Background(), net.JoinHostPort(host, "0"))
	if err != nil {
		return false
	}
	defer own.Close()
	other, err := (&net.Dialer{Timeout: time.Second}).DialContext(context.Background(), "tcp", address)
	if err == nil {
		other.Close()
	}
	return err != nil
}

func readable(path string) bool { return namedContent(path) != "" }

// namedContent is content for a path that a setting names. It also returns "" if the file system does not respond.
func namedContent(path string) string {
	text, _ := mountguard.Read(path, func(string) (string, error) { return content(path), nil })
	return text
}

// content returns the text of a regular file with its encoding and line endings normalized, or "".
func content(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := textfile.ReadFile(path, yamlfile.MaxSize) // on error the text is empty, so the hosts' settings differ
	return strings.TrimSpace(strings.ReplaceAll(string(text), "\r\n", "\n"))
}
