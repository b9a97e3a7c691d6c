package fabric

import (
	"cmp"
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/enroll"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/failover/link"
)

// WorkerConfig configures a [Worker]. DataDir is required, and
// TokenFile unless Control is set.
type WorkerConfig struct {
	DataDir string // of this worker alone; holds its key, its spool and its jobs' files
	// Server is the control plane's URL. "" means where it was last, or, for a worker
	// that never registered, where it answers on the local networks: OpenWorker then
	// waits until it does or its context ends.
	Server    string
	TokenFile string // holds the join token; needed until the worker has joined
	// TrustLAN lets a worker that has neither joined nor a token ask to be let in
	// without one; see [PairingCode]. OpenWorker then waits until it is.
	TrustLAN bool
	// ShowCode is told of each code that a person has to carry to the control plane;
	// nil means that it is logged.
	ShowCode func(PairingCode)
	// RootCAs may vouch for the control plane, where neither the token nor the
	// worker's memory pins its authority; nil means the system's. If they hold no
	// CA of the cluster, they are a reverse proxy's and replace the pin.
	RootCAs *x509.CertPool
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)
	// Control, when set, is a control plane in this process: no HTTP, no token.
	Control *Control

	Name   entropy.WorkerID // "" means [DefaultWorkerName]
	Slots  int              // 0 means the number of CPUs
	Labels map[string]string
	// Resources to give, beside the detected ones, which they override.
	Resources entropy.Resources
	Handlers  map[string]worker.Handler // Go handlers it offers
	// NoCommands lets it run its Handlers alone. Without it the worker also runs any
	// command that somebody submits, with the rights of this program.
	NoCommands bool
	// ContainerRuntime runs jobs with an image: "podman", "docker" or "nerdctl", or
	// "auto" for the first that works; "" or "none" means no such jobs.
	// ContainerArgs are added to its command for every container.
	ContainerRuntime string
	ContainerArgs    []string
	// CacheSize bounds the cache of inputs, projects and environments, in bytes; 0 means a tenth
	// of the disk, and at least 4 GiB.
	CacheSize int64
	// ShowGPUs says whether jobs that asked for no GPU see the worker's: "never",
	// "always", or "auto", the default: if there is only one.
	ShowGPUs string
	// Allow is a file of what commands may do here; see docs/security/allowlists.md. "" means all that
	// the worker's account may.
	Allow string
	// RunAs is by whose account jobs run: "worker", the default, "job", "submitter",
	// "auto", or the name of an account; see docs/security/job-isolation.md.
	RunAs string

	// Limits holds jobs to the memory and CPUs that they asked for, and to what no job may
	// exceed; see docs/security/resource-limits.md. The zero value leaves them what the machine gives.
	Limits worker.Limits
	// Power names the supplies whose loss evacuates the worker; see docs/operations/power.md.
	Power worker.Power

	// SupervisorCommand starts the process that holds the jobs; nil means this
	// program with the argument "supervisor".
	SupervisorCommand []string

	Gossip GossipConfig
	// NoDiscovery leaves out the search on the local networks for a control plane
	// that is no longer where it was. A worker without a Server searches all the same.
	NoDiscovery bool

	Version string
	Logger  *slog.Logger // nil discards
}

// PairingCode is what a worker without a token shows to the person who lets it in.
type PairingCode = enroll.PairingCode

// Worker is a worker node.
type Worker struct {
	node    *worker.Node
	gossip  *workerGossip         // nil: it shares a process with its control plane
	control *Control              // that one, else nil
	find    func(context.Context) // searches for a control plane that has moved; nil: it cannot
	follow  func(context.Context) // fetches the cluster's keys when they change; nil: it has none
	witness func(context.Context) // answers a pair of control planes, if told to; nil: it cannot
	server  func() string         // returns the control plane's URLs, separated by commas
}

// OpenWorker prepares a worker; Run runs it.
func OpenWorker(ctx context.Context, cfg WorkerConfig) (*Worker, error) {
	if cfg.Name == "" {
		var err error
		if cfg.Name, err = DefaultWorkerName(cfg.DataDir); err != nil {
			return nil, err
		}
	}
	if err := entropy.ValidateID("worker name", string(cfg.Name)); err != nil {
		return nil, err
	}
	if cfg.Slots == 0 {
		cfg.Slots = runtime.NumCPU()
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot create the worker's data directory: %v", err).WithHint("choose another with --data")
	}
	key, err := identity.LoadOrCreateWorkerKey(filepath.Join(cfg.DataDir, identity.WorkerKeyFile), cfg.Name)
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	w := &Worker{control: cfg.Control}
	service, err := w.dial(ctx, cfg, key)
	if err != nil {
		return nil, err
	}
	w.node, err = worker.New(worker.Config{DataDir: filepath.Join(cfg.DataDir, workerState),
		Home: cfg.DataDir, Name: cfg.Name, Slots: cfg.Slots, Labels: cfg.Labels, Resources: cfg.Resources,
		Service: service, Handlers: cfg.withActorClients(w.server), Exec: !cfg.NoCommands, SupervisorCommand: cfg.SupervisorCommand,
		ContainerRuntime: cfg.ContainerRuntime, ContainerArgs: cfg.ContainerArgs, ShowGPUs: cfg.ShowGPUs,
		CacheSize: cfg.CacheSize, Allow: cfg.Allow, RunAs: cfg.RunAs, Limits: cfg.Limits, Power: cfg.Power,
		KeyHash: identity.Hash(key), Version: cfg.Version, Address: w.address, Server: w.server, Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	return w, nil
}

// address returns the address by which workers on other hosts reach this one.
func (w *Worker) address() string {
	said, server := "", ""
	if w.gossip != nil {
		said, server = w.gossip.cfg.Gossip.Advertise, w.gossip.host()
	} else { // it runs in the control plane's process
		said = w.control.cfg.Gossip.Advertise
		if host, _, err := net.SplitHostPort(w.control.cfg.Listen); err == nil && onLoopback(host) {
			return "" // there are no workers on other hosts
		}
	}
	if host, _, err := net.SplitHostPort(said); err == nil && host != "" {
		return host
	}
	return cmp.Or(said, cluster.AddressToward(server))
}

// dial returns the worker's way to its control plane, found on the local networks
// when no address is given.
func (w *Worker) dial(ctx context.Context, cfg WorkerConfig, key string) (entropy.WorkerService, error) {
	if cfg.Control != nil {
		w.server = cfg.Control.URL
		cfg.Control.keys.Exempt(cfg.Name)
		return entropy.AsWorker(nearWorkers{cfg.Control.system, cfg.Control.vault},
			entropy.Principal{Role: entropy.RoleWorker, Name: string(cfg.Name), KeyHash: identity.Hash(key)}), nil
	}
	if cfg.TrustLAN && cfg.TokenFile == "" {
		var err error
		cfg.Server, err = enroll.Pair(ctx, enroll.PairConfig{Dir: cfg.DataDir, Name: cfg.Name,
			Key: key, Server: cfg.Server, Proxy: cfg.Proxy, ShowCode: cfg.ShowCode, Logger: cfg.Logger})
		if err != nil {
			return nil, err
		}
	}
	finder := newFinder(cfg)
	if cfg.Server == "" {
		var err error
		if cfg.Server, err = finder.start(ctx); err != nil {
			return nil, err
		}
	}
	w.gossip = &workerGossip{cfg: cfg, id: identity.Hash(key)[:16]}
	witness, err := link.OpenWitness(filepath.Join(cfg.DataDir, link.WitnessFile), string(cfg.Name), cfg.Logger)
	if err != nil {
		return nil, err
	}
	w.witness = witness.Run
	conf := enroll.MemberConfig{Dir: cfg.DataDir, Server: cfg.Server, Key: key, TokenFile: cfg.TokenFile, RootCAs: cfg.RootCAs, Logger: cfg.Logger,
		Gossip: w.gossip.heard, Witness: witness.Order, Rekeyed: w.gossip.rekeyed, Missed: finder.missed, Proxy: cfg.Proxy}
	var m *enroll.Member
	conf.Registered = func(r entropy.Registration, reply entropy.Registered) {
		finder.remember(m.Server())
		w.gossip.registered(r, reply)
	}
	m, err = enroll.NewMember(conf)
	if err != nil {
		return nil, err
	}
	w.gossip.host, w.follow, w.server = m.Host, m.Follow, func() string { return strings.Join(m.Servers(), ",") }
	if !cfg.NoDiscovery && !onLoopback(m.Host()) {
		w.find = func(ctx context.Context) { finder.run(ctx, m.Client) }
	}
	return m, nil
}

// Run works until ctx ends. Jobs that run then go on in the supervisor.
func (w *Worker) Run(ctx context.Context) error {
	searching, stop := context.WithCancel(ctx)
	var search sync.WaitGroup
	for _, beside := range []func(context.Context){w.find, w.follow, w.witness} {
		if beside != nil {
			search.Go(func() { beside(searching) })
		}
	}
	defer func() {
		stop()
		search.Wait()
		if w.gossip != nil {
			w.gossip.leave()
		}
	}()
	return w.node.Run(ctx)
}

// Drain finishes what runs and takes no more.
func (w *Worker) Drain() { w.node.Drain() }

// Stats returns what the worker holds now.
func (w *Worker) Stats() worker.Stats { return w.node.Stats() }

// ExamineWorker finds out which limits hold the jobs of the worker with a data directory
// on this machine, by trying them; see [worker.Examine]. Command is as
// WorkerConfig.SupervisorCommand.
func ExamineWorker(ctx context.Context, dataDir string, command []string) (worker.Examination, error) {
	return worker.Examine(ctx, filepath.Join(dataDir, workerState), command)
}

// workerState is the part of a worker's data directory that its node has.
const workerState = "worker-state"

// SupervisorMain is the main function of the process that holds a worker's jobs.
func SupervisorMain(args []string) int { return worker.SupervisorMain(args) }
