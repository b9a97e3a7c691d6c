//go:build linux && cgo

package servercmd

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// controlFlags are the flags of a control plane, shared by control and up.
type controlFlags struct {
	data, listen        string
	insecure, tls, mtls bool
	signedWorkers       string
	trustLAN            bool
	leaseTTL, heartbeat time.Duration
	logLevel            string
	gossip              fabric.GossipConfig
	noDiscovery         bool
	normalize           string
	executors           string
	builtin             []string
	bus                 busFlags
	analyzer            analyzerFlags
	rules               fabric.RulesConfig
	ledger              fabric.LedgerConfig
	backup              fabric.BackupConfig
	allowStandby        bool
	witness             string

	set *pflag.FlagSet
}

func (f *controlFlags) register(s *pflag.FlagSet, dataDir string) {
	f.set = s
	cli.DataVar(s, &f.data, dataDir,
		"data `DIR`, used only by this control plane (default: $XDG_STATE_HOME/entropy or ~/.local/state/entropy; /var/lib/entropy as root)")
	cli.HideDefault(s, "data")
	s.StringVar(&f.listen, "listen", fabric.DefaultListen, "`HOST:PORT` to serve the API on; port 0 picks a free port")
	s.BoolVar(&f.insecure, "insecure", false, "serve other hosts over plain HTTP instead of TLS; tokens and output are sent unencrypted")
	s.BoolVar(&f.tls, "tls", false, "require TLS on loopback too (other addresses require it by default)")
	s.BoolVar(&f.mtls, "mtls", false, "require a client certificate as well as a token, also on the embedded NATS server; "+
		"workers and clients obtain theirs automatically (docs/security/tls-and-tokens.md)")
	s.StringVar(&f.signedWorkers,
		"signed-workers", "", "request signing `MODE`: require (all workers must sign) or off (default: a worker must sign once it has signed a request)")
	s.BoolVar(&f.trustLAN, "trust-lan", false, "let workers on the local network ask to join without a token; approve each with entropy worker pair")
	cli.DurationVar(s, &f.leaseTTL, "lease-ttl", 0, "how long an unresponsive worker keeps its jobs (default 15s)")
	cli.DurationVar(s, &f.heartbeat, "heartbeat", 0, "interval between worker heartbeats (default 5s)")
	s.StringVar(&f.logLevel, "log-level", "info", "minimum `LEVEL` to log: debug, info, warn or error")
	registerGossip(s, &f.gossip)
	s.StringVar(&f.gossip.Profile, "profile", "lan",
		"failure detection `PROFILE`, which workers adopt: lan, fast (detects dead workers sooner; one heartbeat per second) or wan (for slow links)")
	s.StringVar(&f.normalize, "normalize", "", "`FILE` of rules that convert external events to Entropy's event format (docs/analysis/importing-events.md)")
	s.StringVar(&f.executors, "executors", "", "`FILE` that configures the built-in executors: http, notify, s3, controlm, local (docs/actions/executors.md)")
	s.StringSliceVar(&f.builtin, "builtin", nil,
		"comma-separated action `COMMANDS` on jobs, workers and actors that the control plane executes itself, or none (default: all)")
	s.StringVar(&f.rules.File,
		"rules", "", "`FILE` of rules that respond to anomalies, reloaded when it changes (docs/analysis/rules.md) (default: the built-in rules)")
	s.BoolVar(&f.rules.Off, "no-rules", false, "disable rules: no suggestions or actions in response to anomalies")
	s.BoolVar(&f.noDiscovery, "no-discovery", false, "do not answer discovery requests from workers or advertise the control plane by mDNS")
	f.bus.register(s)
	f.analyzer.register(s)
	f.registerLedger(s)
	f.registerBackup(s)
}

func (f *controlFlags) registerLedger(s *pflag.FlagSet) {
	c := &f.ledger.ClickHouse
	s.StringVar(&c.URL, "clickhouse", "", "`URL` of a ClickHouse server that stores a copy of the ledger: "+
		"clickhouse://USER@HOST:9000, clickhouses:// for TLS, http:// or https:// (docs/analysis/ledger.md)")
	s.StringVar(&c.Database, "clickhouse-database", "", "`NAME` of the ClickHouse database, created if missing (default entropy)")
	s.StringVar(&c.PasswordFile, "clickhouse-password-file", "", "`FILE` that contains the ClickHouse user's password")
	s.StringVar(&c.CAFile, "clickhouse-ca", "", "CA certificate `FILE` for the ClickHouse server (default: the system's CAs)")
	cli.DurationVar(s, &c.Keep, "clickhouse-keep", 0, "how long ClickHouse keeps events; negative means forever (default 9600h, 400 days)")
	cli.DurationVar(s, &f.ledger.Keep, "ledger-keep", 0, "how long the embedded ledger keeps events; negative means forever (default 2160h, 90 days)")
	cli.DurationVar(s, &f.ledger.KeepCounts, "ledger-keep-counts", 0, "how long the embedded ledger keeps aggregated event counts (default 9600h, 400 days)")
}

func (f *controlFlags) registerBackup(s *pflag.FlagSet) {
	s.StringVar(&f.backup.To, "backup-to", "", "`LOCATION` for automatic backups: a directory on another disk, or s3://BUCKET/PREFIX (docs/operations/backup.md)")
	cli.DurationVar(s, &f.backup.Every, "backup-every", 0, "interval between automatic backups, at least 1m (default 24h)")
	s.BoolVar(&f.allowStandby, "allow-standby", false, "let administrators replicate the data directory, including all keys, with entropy standby")
	s.StringVar(&f.witness, "witness", "", "`WORKER` on a third host that makes failover to a synchronous standby automatic (docs/operations/failover.md)")
	s.IntVar(&f.backup.Keep, "backup-keep", 0, "number of automatic backups to keep; -1 keeps all (default 30)")
	cli.DurationVar(s, &f.backup.ScrubEvery, "backup-scrub-every", 0, "interval between checks and repairs of all stored backups (default 7d)")
	cli.HideDefault(s, "backup-scrub-every")
	backupKeyVar(s, &f.backup.KeyFile)
}

// config validates the flags and converts them to a control plane configuration.
func (f *controlFlags) config(a *cli.App) (fabric.ControlConfig, error) {
	var none fabric.ControlConfig
	if f.data == "" {
		return none, cli.Usagef("--data must not be empty").WithHint("name a directory, as in --data /var/lib/entropy")
	}
	if err := f.checkPrivateTmp(); err != nil {
		return none, err
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil {
		return none, cli.Usagef("invalid --listen address %q: %v", f.listen, err).WithHint("write HOST:PORT, as in 127.0.0.1:7600")
	}
	if err := cli.NotNegative(map[string]time.Duration{"lease-ttl": f.leaseTTL, "heartbeat": f.heartbeat}); err != nil {
		return none, err
	}
	if _, err := cluster.ParseProfile(f.gossip.Profile); err != nil {
		return none, cli.Usagef("--profile: %v", err)
	}
	if err := cmp.Or(f.bus.read(), f.bus.Validate(), f.ledger.Validate()); err != nil {
		e := entropy.AsError(err)
		return none, cli.Usagef("%s", e.Message).WithHint("%s", e.Hint)
	}
	if err := core.ValidateID("--witness", cmp.Or(f.witness, "none")); err != nil {
		return none, cli.Usagef("%s", entropy.AsError(err).Message)
	}
	analyzer, err := f.analyzer.config()
	if err != nil {
		return none, err
	}
	if slices.Equal(f.builtin, []string{"none"}) {
		f.builtin = []string{}
	}
	logger, err := logger(a, f.logLevel)
	conf := fabric.ControlConfig{
		Analyzer: analyzer, Bus: f.bus.BusConfig, Ledger: f.ledger, Backup: f.backup, AllowStandby: f.allowStandby, Witness: f.witness,
		Builtin: f.builtin, Rules: f.rules, Gossip: f.gossip, NoDiscovery: f.noDiscovery, Traces: tracesWanted(a),
		DataDir: f.data, Listen: f.listen, Insecure: f.insecure, TLS: f.tls, MTLS: f.mtls, SignedWorkers: f.signedWorkers, TrustLAN: f.trustLAN,
		LeaseTTL: f.leaseTTL, Heartbeat: f.heartbeat, Version: a.Version, Logger: logger,
	}
	err = cmp.Or(err, f.readSettings(&conf))
	return conf, err
}

const controlLong = `Run a control plane, which stores jobs and assigns them to workers.

On first start it creates a certificate authority (CA) and two tokens in the data
directory, readable only by their owner: admin.token for users and programs, and
worker.token for joining workers. Both tokens pin the CA. The API uses TLS on every
address except loopback.

The backup flags, --executors, --rules, --normalize and --witness are stored with the data,
so a standby or a restored control plane inherits them. An empty value, as in --backup-to=,
clears a setting; nothing else ends the backups. See docs/operations/configuration.md.

It is safe to kill the control plane at any time: everything it has acknowledged is on disk.`

func controlCommand(a *cli.App) *cobra.Command {
	var f controlFlags
	c := &cobra.Command{
		Use:     "control",
		Short:   "Run a control plane",
		Long:    controlLong + configLong,
		Example: "  entropy control --listen 0.0.0.0:7600\n  entropy control --config /etc/entropy/control.yaml",
		Args:    cli.Argument(0, 0, ""),
	}
	f.register(c.Flags(), a.DataDir())
	a.Command(c, func(ctx context.Context, _ []string) error {
		conf, err := f.config(a)
		if err != nil {
			return err
		}
		return runControl(ctx, a, conf)
	})
	return withConfig(a, asServer(a, c), c, nil)
}

// runControl runs a control plane until ctx ends.
func runControl(ctx context.Context, a *cli.App, conf fabric.ControlConfig) error {
	marker := clusterMarker(a.Env(systemd.MarkerVariable))
	if err := cmp.Or(marker.check(conf.DataDir), marker.checkMachine()); err != nil {
		return err
	}
	prepareControl(ctx, &conf)
	return fabric.RunControl(ctx, conf, func(control *fabric.Control) {
		if err := marker.create(); err != nil { // a full disk must not stop the control plane
			a.Notef("warning: the next start cannot detect missing data: %v", err)
		}
		systemd.Ready(ctx)
		a.Printf("control plane at %s\n", control.URL()) // scripts read the URL from this line
		if url := control.BusURL(); url != "" {
			a.Printf("NATS at %s\n", url)
		}
		a.Printf("data in %s\njoin workers with a copy of %s\n", control.DataDir(), workerTokenOf(control))
	})
}

// openControl opens the control plane of this process.
func openControl(ctx context.Context, conf fabric.ControlConfig) (*fabric.Control, error) {
	prepareControl(ctx, &conf)
	return fabric.OpenControl(ctx, conf)
}

// prepareControl sets this process up for a control plane.
func prepareControl(ctx context.Context, conf *fabric.ControlConfig) {
	system.PaceCollector(os.Getenv)
	system.CloseOnExec()
	system.ReserveThreads()
	system.AddWSLDrivers(os.Getenv) // for the jobs of entropy up
	avoidTakenBusPort(ctx, conf, defaultBusPort)
}

// tracesWanted reports whether the standard OpenTelemetry environment variables enable a trace collector.
func tracesWanted(a *cli.App) bool {
	return cmp.Or(a.Env("OTEL_EXPORTER_OTLP_ENDPOINT"), a.Env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")) != "" && a.Env("OTEL_SDK_DISABLED") != "true"
}
