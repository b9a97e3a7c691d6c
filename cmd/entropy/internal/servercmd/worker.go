//go:build linux || darwin

package servercmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
	"github.com/entropy-fabric/entropy/internal/host/awake"
	"github.com/entropy-fabric/entropy/internal/host/power"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// maxSlots limits --slots and --actor-slots. A larger value is probably a typo.
const maxSlots = 4096

// workerFlags are the flags of a worker, shared by worker and up.
type workerFlags struct {
	name   string
	slots  int
	labels []string

	actorSlots int

	resources []string
	cacheSize string
	homeSize  string
	uidRange  string

	containerRuntime string
	containerArgs    []string
	healthCheck      string
	showGPUs         string
	allow            string
	runAs            string
	limits           limitFlags

	power      worker.Power
	allowSleep bool
}

func (f *workerFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.name, "name", "", "worker `NAME`, unique in the cluster (default: the name it joined with, at first the hostname)")
	s.IntVar(&f.slots, "slots", runtime.NumCPU(), "maximum number of jobs to run at once (default: the number of CPUs)")
	s.IntVar(&f.actorSlots, "actor-slots", actorslots.Default,
		"`N` further slots that only the runners of named actors use, so that those answer on a full worker; 0 means none")
	s.StringArrayVar(&f.labels, "label", nil, "add a label `KEY=VALUE` that jobs can require (repeatable)")
	s.StringArrayVar(&f.resources, "resource", nil,
		"add a resource `NAME=AMOUNT` that jobs can request, in addition to the detected cpu, mem and gpu (repeatable)")
	s.StringVar(&f.containerRuntime,
		"container-runtime", "auto", "`PROGRAM` that runs container jobs: podman, docker, nerdctl, auto (the first of these that works) or none")
	s.StringArrayVar(&f.containerArgs, "container-arg", nil,
		"extra `ARGUMENT` to pass to the runtime for every container, as in --container-arg=--network=none (repeatable)")
	s.StringVar(&f.showGPUs, "show-gpus", "auto", "`WHEN` to show the GPUs to jobs that request none: always, never or auto (if the worker has only one GPU)")
	s.StringVar(&f.allow,
		"allow", "", "allowlist `FILE` of the programs, directories, environment variables and images that jobs may use (default: no restrictions)")
	s.StringVar(&f.runAs, "run-as", worker.RunAsAuto,
		"`ACCOUNT` that runs jobs: login-account (the user's login), user-account (one per user), job (one per job), submitter, worker "+
			"or an account name, optionally with groups, "+
			"as in job:video (default: job if the worker is root and has never run jobs as root; otherwise worker, "+
			"and inside a control plane's data directory only for admins' jobs)")
	s.StringVar(&f.uidRange, "uid-range", uidrange.Default, "for lasting accounts, accept only the UIDs `FIRST-LAST` from the control plane")
	s.StringVar(&f.homeSize, "home-size", "",
		"remove caches from a lasting account's home directory that exceeds this `SIZE` (default: a tenth of the disk, at least 4Gi)")
	s.StringVar(&f.cacheSize,
		"cache-size", "", "most disk space for cached inputs, projects and environments, a `SIZE` such as 200G (default: a tenth of the disk, at least 4Gi)")
	s.StringVar(&f.healthCheck, "health-check", "", "shell `COMMAND` to run every 30s and after a job fails; the worker takes no jobs while it fails")
	f.limits.register(s)
	s.StringVar(&f.power.UPS, "ups", "", "evacuate the worker while the UPS `NAME@HOST` of Network UPS Tools is on battery")
	s.BoolVar(&f.power.Battery, "battery", false, "evacuate the worker while this laptop runs on its battery")
	cli.DurationVar(s, &f.power.Delay, "power-delay", power.DefaultDelay, "`TIME` that a loss or return of power must last before the worker acts on it")
	s.BoolVar(&f.allowSleep, "allow-sleep", false, "let this machine go to sleep while it runs jobs")
	s.Lookup("slots").DefValue = "0"
	cli.HideDefault(s, "run-as")
}

// config validates the flags and converts them to a worker configuration.
func (f *workerFlags) config(version string, logger *slog.Logger) (fabric.WorkerConfig, error) {
	var none fabric.WorkerConfig
	if err := core.ValidateID("worker name", f.name); f.name != "" && err != nil {
		return none, entropy.AsError(err).WithHint("set the worker's name with --name, as in --name lab-3")
	}
	if f.slots < 1 || f.slots > maxSlots {
		return none, cli.Usagef("--slots must be between 1 and %d, not %d", maxSlots, f.slots).WithHint("omit it to use one slot per CPU")
	}
	if f.actorSlots < 0 || f.actorSlots > maxSlots {
		return none, cli.Usagef("--actor-slots must be between 0 and %d, not %d", maxSlots, f.actorSlots)
	}
	labels, err := cli.KeyValues("label", f.labels)
	if err != nil {
		return none, err
	}
	if err := checkLabels(labels); err != nil {
		return none, err
	}
	resources, err := cli.Amounts("resource", f.resources)
	if err != nil {
		return none, err
	}
	if _, err := power.ParseUPS(f.power.UPS); f.power.UPS != "" && err != nil {
		return none, cli.Usagef("--ups: %v", err).WithHint("list a server's names with: upsc -l HOST")
	}
	if f.power.Delay <= 0 {
		return none, cli.Usagef("--power-delay must be more than 0").WithHint("omit it to wait %s", power.DefaultDelay)
	}
	limits, err := f.limits.config()
	if err != nil {
		return none, err
	}
	cacheSize, err := diskSize("--cache-size", f.cacheSize)
	if err != nil {
		return none, err
	}
	homeSize, err := diskSize("--home-size", f.homeSize)
	if err != nil {
		return none, err
	}
	return fabric.WorkerConfig{CacheSize: cacheSize, HomeSize: homeSize, UIDRange: f.uidRange, Name: entropy.WorkerID(f.name),
		Slots: f.slots, ActorSlots: cmp.Or(f.actorSlots, -1), Labels: labels, Resources: resources, Version: version, Logger: logger,
		ContainerRuntime: f.containerRuntime, ContainerArgs: f.containerArgs,
		HealthCheck: f.healthCheck, ShowGPUs: f.showGPUs, Allow: f.allow, RunAs: f.runAs, Limits: limits, Power: f.power}, nil
}

// diskSize converts the value of a flag to bytes. It returns 0 for an empty value.
func diskSize(flag, value string) (int64, error) {
	if value == "" {
		return 0, nil
	}
	size, err := cli.Amount(flag+" ", value)
	if err == nil && size < 1<<20*entropy.Unit {
		return 0, cli.Usagef("%s %s is less than 1Mi; add a unit, as in 200G", flag, value)
	}
	return int64(size / entropy.Unit), err
}

// checkLabels refuses labels that no job could ever require.
func checkLabels(labels map[string]string) error {
	if len(labels) > jobs.MaxLabels {
		return cli.Usagef("too many --label values: %d (the limit is %d)", len(labels), jobs.MaxLabels)
	}
	for k, v := range labels {
		if len(k) > 128 || len(v) > 256 || !utf8.ValidString(k) || !utf8.ValidString(v) || strings.IndexByte(k+v, 0) >= 0 {
			return cli.Usagef("invalid --label %q", k+"="+v).WithHint("use UTF-8 text, with at most 128 bytes for the key and 256 for the value")
		}
	}
	return nil
}

const workerLong = `Run a worker, which takes jobs from a control plane and runs them. The subcommands
list and manage the workers of a cluster.

A worker needs a token only once, to join. It checks that the control plane matches the
token, and exchanges the token for its own key. After that it talks only to that cluster,
and you can delete the token file. To join without a token, start both sides with
--trust-lan; see entropy worker pair.

Without an address, the worker searches the local networks for the control plane, and
searches again if the control plane moves.

Results stay on the worker's disk until the control plane accepts them, so either side can
be offline for a while. When you stop a worker, its supervisor process keeps the jobs
running, and a worker restarted with the same data directory takes them over.`

func workerCommand(a *cli.App) *cobra.Command {
	var f workerFlags
	var data, logLevel, join string
	var gossip fabric.GossipConfig
	var noDiscovery, trustLAN, useProxy bool
	c := &cobra.Command{
		Use:   "worker",
		Short: "Run a worker, or manage the cluster's workers",
		Long:  workerLong + configLong,
		Example: `  entropy worker --token-file worker.token
  entropy worker --join lab1 --token-file worker.token
  entropy worker --trust-lan
  entropy worker --server https://lab1:7600 --token-file worker.token --label gpu=h100
  entropy worker --config /etc/entropy/worker.yaml
  entropy worker ls
  entropy worker drain lab-3`,
		Args: cobra.NoArgs,
	}
	f.register(c.Flags())
	cli.DataVar(c.Flags(), &data, filepath.Join(a.DataDir(), "worker"),
		"data `DIR`, used only by this worker (default: the worker subdirectory of the control plane's default)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().StringVar(&logLevel, "log-level", "info", "minimum `LEVEL` to log: debug, info, warn or error")
	c.Flags().StringVar(&join, "join", "", "`HOST` or HOST:PORT of the control plane; a hostname is resolved again for every attempt")
	registerGossip(c.Flags(), &gossip)
	c.Flags().BoolVar(&noDiscovery, "no-discovery", false, "do not search the local networks for the control plane")
	c.Flags().BoolVar(&trustLAN, "trust-lan", false, "join without a token: show a pairing code to approve with entropy worker pair")
	c.Flags().BoolVar(&useProxy, "use-proxy", false, "reach the control plane through the proxy in HTTPS_PROXY, unless NO_PROXY lists it (ENTROPY_USE_PROXY)")
	c.AddCommand(fleetcmd.WorkerCommands(a)...)
	for _, local := range []*cobra.Command{workerDoctorCommand(a), asOwner(a, resetIdentityCommand(a)), asOwner(a, reclaimCommand(a))} {
		c.AddCommand(withConfig(a, a.OnWorkerData(local), c, workerOverrides))
	}
	c.AddCommand(a.OnWorkerData(asOwner(a, beforeShutdownCommand(a))))
	a.Command(c, func(ctx context.Context, _ []string) error {
		logger, err := logger(a, logLevel)
		if err != nil {
			return err
		}
		conf, err := f.config(a.Version, logger)
		if err != nil {
			return err
		}
		if data == "" {
			return cli.Usagef("--data must not be empty").WithHint("name a directory, as in --data /var/lib/entropy-worker")
		}
		conf.DataDir, conf.Gossip, conf.NoDiscovery = data, gossip, noDiscovery
		if conf.Server, err = workerServer(a, join, data, noDiscovery, trustLAN); err != nil {
			return err
		}
		if conf.TokenFile, err = joinTokenFile(a, conf.Server, data); err != nil {
			return withoutRestart(ctx, err)
		}
		if conf.RootCAs, err = connect.ReadRoots(cmp.Or(a.Global.CAFile, a.Env("ENTROPY_CA_FILE"))); err != nil {
			return err
		}
		if conf.Proxy, err = (&connect.Finder{Env: a.Env, UseProxy: useProxy}).Proxy(); err != nil {
			return err
		}
		conf.TrustLAN, conf.ShowCode = trustLAN, func(c fabric.PairingCode) { showCode(a, c) }
		return followLocalControl(ctx, a, conf, f.allowSleep)
	})
	return withConfig(a, asServer(a, c), c, workerOverrides)
}

// workerServer returns the control plane's address from --join, --server, the environment or a local control plane's
// data directory. It returns "" if the worker should use its saved address or discovery.
func workerServer(a *cli.App, join, data string, noDiscovery, trustLAN bool) (string, error) {
	told := cmp.Or(a.Global.Server, a.Env("ENTROPY_SERVER"))
	if join == "" && told != "" {
		return told, nil
	}
	if join != "" {
		if a.Global.Server != "" {
			return "", cli.Usagef("--join and --server cannot be used together").WithHint("remove one of them")
		}
		if _, _, err := net.SplitHostPort(join); err != nil && !strings.Contains(join, "://") {
			join = net.JoinHostPort(strings.Trim(join, "[]"), "7600")
		}
		return join, nil
	}
	control, _ := a.Finder().ControlDir() // Address reports the error if the directory is ambiguous
	known := false                        // whether the worker has joined, or a local control plane has saved its URL
	for _, file := range []string{filepath.Join(data, identity.MembershipFile), filepath.Join(control, fabric.URLFile)} {
		_, err := os.Stat(file)
		known = known || err == nil
	}
	if token := cmp.Or(a.Global.TokenFile, a.Env("ENTROPY_TOKEN_FILE")); noDiscovery || token == "" && !known && !trustLAN {
		return a.Finder().Address()
	}
	if _, err := os.Stat(filepath.Join(control, fabric.URLFile)); err == nil {
		return a.Finder().Address()
	}
	return "", nil
}

// showCode prints the pairing code and instructions for approving it.
func showCode(a *cli.App, c fabric.PairingCode) {
	a.Printf("This worker has no token. To add it to cluster %s at %s, run this as an administrator of that cluster:\n\n  "+
		"entropy worker pair %s\n\nIf the code is rejected, the connection may have been intercepted. Use a join token instead.\n",
		cli.Printable(c.ClusterID), c.Server, c.Code)
}

// runWorker runs a worker until ctx ends. It calls onReady, unless that is nil, when the worker has first tried to register.
func runWorker(ctx context.Context, conf fabric.WorkerConfig, allowSleep bool, onReady func(*fabric.Worker)) error {
	system.PaceCollector(os.Getenv)
	system.AddWSLDrivers(os.Getenv)
	worker, err := fabric.OpenWorker(ctx, conf)
	if err != nil {
		return err
	}
	if onReady != nil {
		ctx = systemd.OnReady(ctx, func() { onReady(worker) })
	}
	if !allowSleep {
		running, stop := context.WithCancel(ctx)
		defer stop()
		go awake.While(running, func() bool { return worker.Stats().Running > 0 }, conf.Logger)
	}
	return unlessStopped(ctx, worker.Run(ctx))
}

// exitUnconfigured is EX_CONFIG from sysexits.h. The worker's systemd unit lists it in RestartPreventExitStatus, so
// systemd does not restart a worker that exits with it.
const exitUnconfigured = 78

// withoutRestart converts err to an exit code after which systemd does not restart the service. It is used when a
// worker has no token. Outside a service it returns err unchanged.
func withoutRestart(ctx context.Context, err error) error {
	if !systemd.Notifies(ctx) {
		return err
	}
	message, _ := cli.Describe(err)
	return cli.Outcome{Code: exitUnconfigured, Message: message + "; to join one, see: entropy service join --help"}
}

// unlessStopped returns nil if err was caused by the cancellation of ctx, and err otherwise.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(ctx))) {
		return nil
	}
	return err
}

// joinTokenFile returns the join token file from the flag, the environment or a local control plane. It returns ""
// if there is none, which is fine for a worker that has already joined.
func joinTokenFile(a *cli.App, server, data string) (string, error) {
	if file := cmp.Or(a.Global.TokenFile, a.Env("ENTROPY_TOKEN_FILE")); file != "" {
		return checkTokenFile(file, data)
	}
	file := filepath.Join(a.DataDir(), fabric.WorkerTokenFile)
	if _, err := os.Stat(file); err != nil || !connect.OnLoopback(server) {
		return "", nil
	}
	return file, nil
}

// checkTokenFile validates the join token file that the user named, and returns its path. If the file is missing but
// the worker has already joined, it returns "" and no error, because such a worker authenticates with its own key.
func checkTokenFile(file, data string) (string, error) {
	_, err := os.Stat(file)
	missing := errors.Is(err, fs.ErrNotExist)
	_, err = os.Stat(filepath.Join(data, identity.MembershipFile))
	joined := err == nil
	switch {
	case joined && missing:
		return "", nil
	case joined:
		return file, nil // the worker logs a warning if the token is unusable
	case missing:
		return "", cli.Usagef("the token file %s does not exist, and the worker in %s has not joined a cluster yet", file, data).
			WithHint("copy the control plane's worker.token to that path, or create a token with: entropy token create --role join")
	}
	_, err = connect.ReadToken(file)
	return file, err
}

// registerGossip registers the gossip flags, which workers and control planes share.
func registerGossip(s *pflag.FlagSet, g *fabric.GossipConfig) {
	s.StringVar(&g.Listen,
		"gossip-listen", "", "`IP:PORT` for gossip over UDP and TCP (default: port 7601, or a free port; on loopback if the API is on loopback)")
	s.StringVar(&g.Advertise, "advertise", "", "`HOST` or HOST:PORT that other nodes use to reach this node's gossip port (default: detected)")
	s.BoolVar(&g.Off, "no-gossip", false, "disable gossip; lost workers are then detected only when their leases expire")
}

// supervisorCommand returns the hidden command that a worker starts to supervise its jobs' processes.
func supervisorCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "supervisor", Short: "Supervise the processes of a worker's jobs", Hidden: true, DisableFlagParsing: true}
	return a.Command(c, func(_ context.Context, args []string) error {
		if code := fabric.SupervisorMain(args); code != 0 {
			return cli.Outcome{Code: code}
		}
		return nil
	})
}
