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
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/enroll"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// WorkerConfig configures a [Worker]. DataDir is always required. Until the worker has joined, it also needs TokenFile,
// unless Control or TrustLAN is set.
type WorkerConfig struct {
	DataDir string // holds the worker's key, spool and job files; must not be shared
	// Server is the control plane's URL. "" means the last known address. If the worker has never registered,
	// OpenWorker then searches the local networks until it finds a control plane or its context ends.
	Server    string
	TokenFile string // holds the join token; needed until the worker has joined
	// TrustLAN lets a worker that has not joined and has no token request pairing; see [PairingCode]. OpenWorker
	// then blocks until an operator approves it.
	TrustLAN bool
	// ShowCode is called with each pairing code, which an operator must enter at the control plane. If it is nil,
	// the code is logged.
	ShowCode func(PairingCode)
	// RootCAs verifies the control plane's certificate if neither the token nor the worker's saved state pins a CA; nil
	// means the system's roots. A pool that contains none of the cluster's own CAs is assumed to be for a reverse
	// proxy, and is used even if a CA is pinned.
	RootCAs *x509.CertPool
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)
	// Control, if set, is a control plane in this process. The worker then calls it directly, without HTTP or a token.
	Control *Control

	Name   entropy.WorkerID // "" means [DefaultWorkerName]
	Slots  int              // 0 means the number of CPUs, or 100 for [Serve]
	Labels map[string]string
	// ActorSlots is the number of further slots that only the runners of named actors use, so that those answer while long
	// jobs hold all of Slots. 0 means 32, and a negative number means none.
	ActorSlots int
	// Resources are offered in addition to the detected resources, and override those with the same name.
	Resources entropy.Resources
	Handlers  map[string]worker.Handler // the Go handlers that the worker offers
	// NoCommands restricts the worker to its Handlers. Otherwise it also runs any submitted command, with the
	// privileges of this program.
	NoCommands bool
	// StopTimeout is how long running handlers may continue when the worker stops, before their contexts are canceled.
	// 0 means 10 s, and a negative value means no time.
	StopTimeout time.Duration
	// ContainerRuntime runs jobs with an image: "podman", "docker" or "nerdctl", or
	// "auto" for the first that works; "" or "none" means no such jobs.
	// ContainerArgs are added to its command for every container.
	ContainerRuntime string
	ContainerArgs    []string
	// CacheSize bounds the cache of inputs, projects and environments, in bytes; 0 means a tenth
	// of the disk, and at least 4 GiB.
	CacheSize int64
	// ShowGPUs controls whether jobs that request no GPU can see the worker's GPUs: "never", "always" or "auto". The
	// default, "auto", shows the GPU if there is only one.
	ShowGPUs string
	// HealthCheck is a shell command that runs every 30 s. While it fails, the worker takes no jobs. "" means none.
	HealthCheck string
	// Allow is the path of an allowlist file that restricts the commands on this worker; see docs/security/allowlists.md.
	// If it is "", commands may do anything that the worker's account may.
	Allow string
	// RunAs selects the account under which jobs run: "worker" (the default), "job", "user-account", "login-account", "submitter", "auto", or the
	// name of an account; see docs/security/job-isolation.md.
	RunAs string
	// UIDRange is the range of UIDs that the worker accepts for users' lasting accounts, as FIRST-LAST. "" means the
	// control plane's default.
	UIDRange string
	// HomeSize is the size in bytes above which caches are removed from a lasting account's home directory. 0 means a
	// tenth of the disk, and at least 4 GiB.
	HomeSize int64

	// Limits enforces each job's requested memory and CPUs, and the maximums for all jobs; see
	// docs/security/resource-limits.md. The zero value enforces no limits.
	Limits worker.Limits
	// Power lists the power supplies to watch. If one fails, the worker saves its jobs and hands them back; see
	// docs/operations/power.md.
	Power worker.Power

	// SupervisorCommand starts the supervisor, which owns the jobs' processes; nil means this program with the
	// argument "supervisor".
	SupervisorCommand []string

	Gossip GossipConfig
	// NoDiscovery disables the search on the local networks for a control plane that has moved. A worker without a
	// Server still searches at its first start.
	NoDiscovery bool

	Version string
	Logger  *slog.Logger // nil discards
}

const defaultStopTimeout = 10 * time.Second

// PairingCode is the code that a worker without a token displays, for an operator to approve it.
type PairingCode = enroll.PairingCode

// Worker is a worker node.
type Worker struct {
	node    *worker.Node
	clients *actorClients
	gossip  *workerGossip         // nil if the worker shares a process with its control plane
	control *Control              // the control plane in this process, or nil
	find    func(context.Context) // searches for a control plane that has moved; may be nil
	follow  func(context.Context) // fetches the cluster's keys when they change; may be nil
	witness func(context.Context) // acts as the tiebreaker between two control planes, if appointed; may be nil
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
	if err := core.ValidateID("worker name", string(cfg.Name)); err != nil {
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
	w.clients = &actorClients{conf: &cfg, servers: w.server}
	_, elsewhere := os.Stat(filepath.Join(cfg.DataDir, "..", identity.SealKeyFile)) // by default, DataDir is inside the control plane's
	w.node, err = worker.New(worker.Config{DataDir: filepath.Join(cfg.DataDir, workerState), BesideControl: cfg.Control != nil || elsewhere == nil,
		Home: cfg.DataDir, Name: cfg.Name, Slots: cfg.Slots, ActorSlots: max(cmp.Or(cfg.ActorSlots, actorslots.Default), 0),
		Labels: cfg.Labels, Resources: cfg.Resources, StopTimeout: max(cmp.Or(cfg.StopTimeout, defaultStopTimeout), 0),
		Service: service, Secrets: service, Handlers: w.clients.wrap(), Exec: !cfg.NoCommands, SupervisorCommand: cfg.SupervisorCommand,
		ContainerRuntime: cfg.ContainerRuntime, ContainerArgs: cfg.ContainerArgs, ShowGPUs: cfg.ShowGPUs, HealthCheck: cfg.HealthCheck,
		CacheSize: cfg.CacheSize, Allow: cfg.Allow, RunAs: cfg.RunAs, UIDRange: cfg.UIDRange, HomeSize: cfg.HomeSize, Limits: cfg.Limits, Power: cfg.Power,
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

// controlPlane is what a worker calls.
type controlPlane interface {
	service.WorkerService
	service.SecretWorkerService
}

// dial returns the worker's client for its control plane. If no address is given, it searches the local networks.
func (w *Worker) dial(ctx context.Context, cfg WorkerConfig, key string) (controlPlane, error) {
	if cfg.Control != nil {
		w.server = cfg.Control.URL
		cfg.Control.keys.Exempt(cfg.Name)
		who := core.Principal{Role: core.RoleWorker, Name: string(cfg.Name), KeyHash: identity.Hash(key)}
		return struct {
			service.WorkerService
			workerVault
		}{service.AsWorker(inProcessWorkers{cfg.Control.system}, who), workerVault{cfg.Control.vault, who}}, nil
	}
	if cfg.TrustLAN && cfg.TokenFile == "" {
		systemd.Ready(ctx) // report readiness now, because joining may wait for an admin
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
	w.witness, witness.Discover = witness.Run, !cfg.NoDiscovery
	conf := enroll.MemberConfig{Dir: cfg.DataDir, Server: cfg.Server, Key: key, TokenFile: cfg.TokenFile, RootCAs: cfg.RootCAs, Logger: cfg.Logger,
		Gossip: w.gossip.onHeartbeat, Witness: witness.Order, Rekeyed: w.gossip.rekeyed, Missed: finder.missed, Proxy: cfg.Proxy}
	var m *enroll.Member
	conf.Registered = func(r jobs.Registration, reply jobs.Registered) {
		finder.remember(m.Server())
		w.gossip.registered(r, reply)
	}
	m, err = enroll.NewMember(conf)
	if err != nil {
		return nil, err
	}
	w.gossip.host, w.follow, w.server = m.Host, m.Follow, func() string { return strings.Join(m.Servers(), ",") }
	if !cfg.NoDiscovery {
		w.find = func(ctx context.Context) { finder.run(ctx, m.Client) }
	}
	return m, nil
}

// Run runs the worker until ctx ends. Commands that are still running then continue under the supervisor, and handlers
// get [WorkerConfig.StopTimeout] to finish.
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
		w.clients.closeIdle()
		if w.gossip != nil {
			w.gossip.leave()
		}
	}()
	return w.node.Run(ctx)
}

// Stats returns the worker's current statistics.
func (w *Worker) Stats() worker.Stats { return w.node.Stats() }

// ExamineWorker tests which resource limits this machine enforces for the jobs of the worker in dataDir; see
// [worker.Examine]. command has the same meaning as WorkerConfig.SupervisorCommand.
func ExamineWorker(ctx context.Context, dataDir string, command []string) (worker.Examination, error) {
	return worker.Examine(ctx, filepath.Join(dataDir, workerState), command)
}

// workerState is the subdirectory of a worker's data directory that belongs to its [worker.Node].
const workerState = "worker-state"

// SupervisorMain is the main function of the supervisor, which owns the processes of a worker's jobs.
func SupervisorMain(args []string) int { return worker.SupervisorMain(args) }
