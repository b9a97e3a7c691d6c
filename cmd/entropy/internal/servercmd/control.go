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
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/analysiscmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/system"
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
}

func (f *controlFlags) register(s *pflag.FlagSet, dataDir string) {
	cli.DataVar(s, &f.data, dataDir, "data `DIR`; its owner is this control plane alone (default: $XDG_STATE_HOME/entropy, or /var/lib/entropy as root)")
	cli.HideDefault(s, "data")
	s.StringVar(&f.listen, "listen", fabric.DefaultListen, "`HOST:PORT` to serve the API on; port 0 takes a free one")
	s.BoolVar(&f.insecure, "insecure", false, "serve plain HTTP to other hosts, not TLS; tokens and output travel readable")
	s.BoolVar(&f.tls, "tls", false, "serve TLS on loopback too; off loopback it is the default")
	s.BoolVar(&f.mtls, "mtls", false, "want a certificate beside the credential of workers, people and programs, also on the embedded bus; they get it by themselves (SECURITY.md)")
	s.StringVar(&f.signedWorkers, "signed-workers", "", "`WHO` has to sign each call: require for all workers, off for none (default: each worker that has signed one)")
	s.BoolVar(&f.trustLAN, "trust-lan", false, "let workers of this network ask to be let in without a token; you confirm each with entropy worker pair")
	cli.DurationVar(s, &f.leaseTTL, "lease-ttl", 0, "how long a silent worker keeps its jobs (default 15s)")
	cli.DurationVar(s, &f.heartbeat, "heartbeat", 0, "how often workers report (default 5s)")
	s.StringVar(&f.logLevel, "log-level", "info", "debug, info, warn or error")
	registerGossip(s, &f.gossip)
	s.StringVar(&f.gossip.Profile, "profile", "lan", "how soon a dead worker is missed: lan (5 to 9 s), fast (2 to 3.5 s, heartbeats every second) or wan; workers follow")
	s.StringVar(&f.normalize, "normalize", "", "`FILE` of rules by which events from outside become the fabric's envelope (docs/analysis/importing-events.md)")
	s.StringVar(&f.executors, "executors", "", "`FILE` that says what the control plane executes itself: http, notify, s3, controlm, local (docs/actions/executors.md)")
	s.StringSliceVar(&f.builtin, "builtin", nil, "`COMMANDS` about its own jobs and workers that the control plane executes itself, comma separated, or none (default: all)")
	s.StringVar(&f.rules.File, "rules", "", "`FILE` of rules: what is done about what is surprising (docs/analysis/rules.md); read again when it changes (default: rules that only suggest)")
	s.BoolVar(&f.rules.Off, "no-rules", false, "suggest and do nothing about what is surprising")
	s.BoolVar(&f.noDiscovery, "no-discovery", false, "do not answer workers of this network that look for their control plane, nor show it to browsers of the network (mDNS)")
	f.bus.register(s)
	f.analyzer.register(s)
	f.registerLedger(s)
	f.registerBackup(s)
}

// registerLedger registers the flags of the ledger.
func (f *controlFlags) registerLedger(s *pflag.FlagSet) {
	c := &f.ledger.ClickHouse
	s.StringVar(&c.URL, "clickhouse", "", "`URL` of a ClickHouse server that keeps the ledger too: clickhouse://USER@HOST:9000, clickhouses:// for TLS, http:// or https:// (docs/analysis/ledger.md)")
	s.StringVar(&c.Database, "clickhouse-database", "", "its database, `NAME`; made if it is not there (default entropy)")
	s.StringVar(&c.PasswordFile, "clickhouse-password-file", "", "`FILE` with the password of the user in ClickHouse")
	s.StringVar(&c.CAFile, "clickhouse-ca", "", "`FILE` with the authority of the ClickHouse server (default: the host's)")
	cli.DurationVar(s, &c.Keep, "clickhouse-keep", 0, "how long ClickHouse keeps events; negative: without end (default 9600h, 400 days)")
	cli.DurationVar(s, &f.ledger.Keep, "ledger-keep", 0, "how long the embedded ledger keeps events; negative: without end (default 2160h, 90 days)")
	cli.DurationVar(s, &f.ledger.KeepCounts, "ledger-keep-counts", 0, "how long it keeps what it has counted of them (default 9600h, 400 days)")
}

// registerBackup registers the flags of backups.
func (f *controlFlags) registerBackup(s *pflag.FlagSet) {
	s.StringVar(&f.backup.To, "backup-to", "", "`PLACE` that the control plane backs itself up to: a directory on another disk, or s3://BUCKET/PREFIX (docs/operations/troubleshooting.md)")
	cli.DurationVar(s, &f.backup.Every, "backup-every", 0, "how often (default 24h)")
	s.BoolVar(&f.allowStandby, "allow-standby", false, "let administrators keep a copy of the data directory up to date, with all keys: entropy standby")
	s.IntVar(&f.backup.Keep, "backup-keep", 0, "how many backups to keep there; -1 for all (default 30)")
}

// config checks the flags and returns what the facade wants of them.
func (f *controlFlags) config(a *cli.App) (fabric.ControlConfig, error) {
	var none fabric.ControlConfig
	if f.data == "" {
		return none, cli.Usagef("--data is empty").WithHint("name a directory, as in --data /var/lib/entropy")
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil {
		return none, cli.Usagef("--listen %q is not an address: %v", f.listen, err).WithHint("write HOST:PORT, as in 127.0.0.1:7600")
	}
	if err := cli.NotNegative(map[string]time.Duration{"lease-ttl": f.leaseTTL, "heartbeat": f.heartbeat}); err != nil {
		return none, err
	}
	if _, err := cluster.ParseProfile(f.gossip.Profile); err != nil {
		return none, cli.Usagef("--profile: %v", err)
	}
	if err := cmp.Or(f.bus.read(), f.bus.Validate(), f.ledger.Validate(), f.backup.Validate()); err != nil {
		e := entropy.AsError(err)
		return none, cli.Usagef("%s", e.Message).WithHint("%s", e.Hint)
	}
	rules, err := analysiscmd.ReadImportRules(f.normalize)
	if err != nil {
		return none, err
	}
	executors, err := readExecutors(f.executors)
	if err != nil {
		return none, err
	}
	analyzer, err := f.analyzer.config()
	if err != nil {
		return none, err
	}
	if slices.Equal(f.builtin, []string{"none"}) {
		f.builtin = []string{}
	}
	logger, err := logger(a, f.logLevel)
	return fabric.ControlConfig{
		Analyzer: analyzer, Bus: f.bus.BusConfig, Ledger: f.ledger, Backup: f.backup, AllowStandby: f.allowStandby, Executors: executors, Builtin: f.builtin, Normalize: rules, Rules: f.rules, Gossip: f.gossip, NoDiscovery: f.noDiscovery, Traces: tracesWanted(a),
		DataDir: f.data, Listen: f.listen, Insecure: f.insecure, TLS: f.tls, MTLS: f.mtls, SignedWorkers: f.signedWorkers, TrustLAN: f.trustLAN,
		LeaseTTL: f.leaseTTL, Heartbeat: f.heartbeat, Version: a.Version, Logger: logger,
	}, err
}

const controlLong = `Run the control plane: it keeps the jobs, and tells workers what to run.

At the first start it writes two credentials into the data directory, readable
by its owner only: admin.token for people and programs, worker.token for workers
that join; and its own certificate authority, which both pin. On other addresses
than the loopback's it serves TLS. It may be killed at any moment; what it acknowledged is on disk.`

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
	return withConfig(a, c, c, nil)
}

// runControl runs a control plane until ctx ends.
func runControl(ctx context.Context, a *cli.App, conf fabric.ControlConfig) error {
	control, err := openControl(ctx, conf)
	if err != nil {
		return err
	}
	a.Printf("Control plane is up at %s\n  Data:    %s\n%sWorkers join with a copy of %s; see docs/operations/adding-workers.md.\n",
		control.URL(), control.DataDir(), busLine(control), workerTokenOf(control))
	return control.Run(ctx)
}

// openControl opens the control plane of this process.
func openControl(ctx context.Context, conf fabric.ControlConfig) (*fabric.Control, error) {
	system.PaceCollector(os.Getenv)
	avoidTakenBusPort(ctx, &conf, defaultBusPort)
	return fabric.OpenControl(ctx, conf)
}

// tracesWanted reports whether the environment names a collector, as OpenTelemetry says.
func tracesWanted(a *cli.App) bool {
	return cmp.Or(a.Env("OTEL_EXPORTER_OTLP_ENDPOINT"), a.Env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")) != "" && a.Env("OTEL_SDK_DISABLED") != "true"
}
