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
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// maxSlots bounds --slots: beyond it a typing error is likelier than a machine.
const maxSlots = 4096

// workerFlags are the flags of a worker, shared by worker and up.
type workerFlags struct {
	name   string
	slots  int
	labels []string

	resources []string

	containerRuntime string
	containerArgs    []string
	showGPUs         string
	allow            string
	runAs            string
	limits           limitFlags
}

func (f *workerFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.name, "name", "", "the worker's `NAME`, unique in the fabric (default: the host's name)")
	s.IntVar(&f.slots, "slots", runtime.NumCPU(), "jobs it runs at once (default: the CPUs)")
	s.StringArrayVar(&f.labels, "label", nil, "a label `KEY=VALUE` jobs may require (repeatable)")
	s.StringArrayVar(&f.resources, "resource", nil, "a resource `NAME=AMOUNT` jobs may ask for, beside the detected cpu, mem and gpu (repeatable)")
	s.StringVar(&f.containerRuntime, "container-runtime", "auto", "the `PROGRAM` that runs jobs with an image: podman, docker, nerdctl, auto for the first of them that works, or none")
	s.StringArrayVar(&f.containerArgs, "container-arg", nil, "an `ARGUMENT` of the container runtime for every container, as in --container-arg=--network=none (repeatable)")
	s.StringVar(&f.showGPUs, "show-gpus", "auto", "`WHEN` jobs that ask for no GPU see those of the worker: always, never, or auto, if there is only one")
	s.StringVar(&f.allow, "allow", "", "a `FILE` of the programs, directories, variables and images that jobs may use here (default: all that its account may)")
	s.StringVar(&f.runAs, "run-as", worker.RunAsAuto, "by whose account jobs run: `WHO` is job, submitter, worker or the name of one, and groups may follow, as in job:video (default: job, if the worker is root and has not run jobs as root here)")
	f.limits.register(s)
	s.Lookup("slots").DefValue = "0"
	cli.HideDefault(s, "run-as")
}

// config checks the flags and returns what the facade wants of them.
func (f *workerFlags) config(version string, logger *slog.Logger) (fabric.WorkerConfig, error) {
	var none fabric.WorkerConfig
	name := f.name
	if name == "" {
		host, err := os.Hostname()
		if err != nil {
			return none, cli.Usagef("this host has no name: %v", err).WithHint("choose one with --name")
		}
		name = host
	}
	if err := entropy.ValidateID("worker name", name); err != nil {
		return none, entropy.AsError(err).WithHint("choose one with --name, as in --name lab-3")
	}
	if f.slots < 1 || f.slots > maxSlots {
		return none, cli.Usagef("--slots is %d", f.slots).WithHint("it is from 1 to %d; leave it out for one per CPU", maxSlots)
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
	limits, err := f.limits.config()
	if err != nil {
		return none, err
	}
	return fabric.WorkerConfig{Name: entropy.WorkerID(name), Slots: f.slots, Labels: labels, Resources: resources, Version: version, Logger: logger,
		ContainerRuntime: f.containerRuntime, ContainerArgs: f.containerArgs, ShowGPUs: f.showGPUs, Allow: f.allow, RunAs: f.runAs, Limits: limits}, nil
}

// checkLabels refuses labels that no job could ever require.
func checkLabels(labels map[string]string) error {
	if len(labels) > entropy.MaxLabels {
		return cli.Usagef("there are %d labels, at most %d are allowed", len(labels), entropy.MaxLabels)
	}
	for k, v := range labels {
		if len(k) > 128 || len(v) > 256 || !utf8.ValidString(k) || !utf8.ValidString(v) || strings.IndexByte(k+v, 0) >= 0 {
			return cli.Usagef("--label %q is not a label", k+"="+v).WithHint("a key has up to 128 bytes, a value up to 256, both UTF-8")
		}
	}
	return nil
}

const workerLong = `Run a worker: it takes jobs from a control plane and runs them.

Results wait on its disk until the control plane has accepted them, so either
side may be away. The token is needed once, to join: the control plane proves that
it is the token's, and the worker exchanges the token for a key of its own. From
then on it belongs to that cluster and talks to no other. Without a token it may
join only where both sides are started with --trust-lan; see entropy worker pair.

Without an address it looks for the control plane on the networks of this machine,
and it looks again when the control plane is no longer where it was. Stopping it leaves its running jobs to its
supervisor process: a worker started again on the same directory finds them.`

func workerCommand(a *cli.App) *cobra.Command {
	var f workerFlags
	var data, logLevel, join string
	var gossip fabric.GossipConfig
	var noDiscovery, trustLAN bool
	c := &cobra.Command{
		Use:   "worker",
		Short: "Run a worker, or manage the workers of the fabric",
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
		"data `DIR`; its owner is this worker alone (default: worker below the control plane's default)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().StringVar(&logLevel, "log-level", "info", "debug, info, warn or error")
	c.Flags().StringVar(&join, "join", "", "`HOST` or HOST:PORT of the control plane; a name is looked up anew at every try")
	registerGossip(c.Flags(), &gossip)
	c.Flags().BoolVar(&noDiscovery, "no-discovery", false, "do not look for the control plane on the networks of this machine")
	c.Flags().BoolVar(&trustLAN, "trust-lan", false, "without a token, ask to be let in by a code that you carry to the control plane")
	c.AddCommand(fleetcmd.WorkerCommands(a)...)
	c.AddCommand(withConfig(a, workerDoctorCommand(a), c, workerOverrides), withConfig(a, resetIdentityCommand(a), c, workerOverrides))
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
			return cli.Usagef("--data is empty").WithHint("name a directory, as in --data /var/lib/entropy-worker")
		}
		conf.DataDir, conf.Gossip, conf.NoDiscovery = data, gossip, noDiscovery
		if conf.Server, err = workerServer(a, join, data, noDiscovery, trustLAN); err != nil {
			return err
		}
		if conf.TokenFile, err = joinTokenFile(a, conf.Server, data); err != nil {
			return err
		}
		if conf.RootCAs, err = connect.ReadRoots(cmp.Or(a.Global.CAFile, a.Env("ENTROPY_CA_FILE"))); err != nil {
			return err
		}
		conf.TrustLAN, conf.ShowCode = trustLAN, func(c fabric.PairingCode) { showCode(a, c) }
		return runWorker(ctx, conf)
	})
	return withConfig(a, c, c, workerOverrides)
}

// workerServer returns the control plane's address that a worker is told: by --join,
// --server or the environment, or by a control plane that has its data on this
// host. It is "" when the worker remembers it, or is to look for it.
func workerServer(a *cli.App, join, data string, noDiscovery, trustLAN bool) (string, error) {
	told := cmp.Or(a.Global.Server, a.Env("ENTROPY_SERVER"))
	if join == "" && told != "" {
		return told, nil
	}
	if join != "" {
		if a.Global.Server != "" {
			return "", cli.Usagef("--join and --server both name the control plane").WithHint("leave one out")
		}
		if _, _, err := net.SplitHostPort(join); err != nil {
			join = net.JoinHostPort(strings.Trim(join, "[]"), "7600")
		}
		return join, nil
	}
	known := false // by the worker itself, or by a control plane of this host
	for _, file := range []string{filepath.Join(data, identity.MembershipFile), filepath.Join(a.DataDir(), fabric.URLFile)} {
		_, err := os.Stat(file)
		known = known || err == nil
	}
	if token := cmp.Or(a.Global.TokenFile, a.Env("ENTROPY_TOKEN_FILE")); noDiscovery || token == "" && !known && !trustLAN {
		return a.Finder().Address()
	}
	if _, err := os.Stat(filepath.Join(a.DataDir(), fabric.URLFile)); err == nil {
		return a.Finder().Address()
	}
	return "", nil
}

// showCode tells the person at the worker what to do.
func showCode(a *cli.App, c fabric.PairingCode) {
	a.Printf("This worker has no token. To let it into cluster %s at %s, run where you manage it:\n\n  entropy worker pair %s\n\nIf it is refused there, use a join token: somebody may stand in between.\n",
		cli.Printable(c.ClusterID), c.Server, c.Code)
}

// runWorker runs a worker until ctx ends.
func runWorker(ctx context.Context, conf fabric.WorkerConfig) error {
	worker, err := fabric.OpenWorker(ctx, conf)
	if err != nil {
		return err
	}
	return unlessStopped(ctx, worker.Run(ctx))
}

// unlessStopped forgives the error of a role that ended because it was asked to.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(ctx))) {
		return nil
	}
	return err
}

// joinTokenFile returns the file with the token to join with: the flag's, the
// environment's, or that of a control plane on this host. It is "" when there
// is none: a worker that has joined before needs none.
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

// checkTokenFile returns the token file to use, given the one that the user named. A worker
// that has joined authenticates with its own key, so its token may have been deleted.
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

// registerGossip registers the flags that every node has.
func registerGossip(s *pflag.FlagSet, g *fabric.GossipConfig) {
	s.StringVar(&g.Listen, "gossip-listen", "", "`IP:PORT` to gossip on, UDP and TCP (default: port 7601, or a free one; on loopback if the API is)")
	s.StringVar(&g.Advertise, "advertise", "", "`HOST` or HOST:PORT by which other nodes reach this one's gossip (default: found out)")
	s.BoolVar(&g.Off, "no-gossip", false, "take no part in gossip: leases alone tell when a worker is lost")
}

// supervisorCommand is what a worker starts to hold its jobs' processes.
func supervisorCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "supervisor", Short: "Hold the processes of a worker's jobs", Hidden: true, DisableFlagParsing: true}
	return a.Command(c, func(_ context.Context, args []string) error {
		if code := fabric.SupervisorMain(args); code != 0 {
			return cli.Outcome{Code: code}
		}
		return nil
	})
}
