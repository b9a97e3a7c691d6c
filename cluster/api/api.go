// Package api is the control plane's HTTP server. It exposes [entropy.Service] as JSON and server-sent events,
// and [service.WorkerService] as the worker protocol.
//
// A table in routes.go lists each route's method, pattern, allowed roles and time limit. The ServeMux, the role
// check, the test of the OpenAPI document and the metric labels all derive from that table.
//
// # Guarantees
//
//   - The credential alone identifies the caller. A route that lists no role rejects every caller.
//   - A request is rejected or passed on as a whole. Unknown fields, duplicate keys, trailing data, wrong types
//     and invalid UTF-8 never reach the service.
//   - Memory per request is bounded by the route's limit; files are streamed.
//   - Errors are sent as application/problem+json, and state the problem, its cause and the next step. Details
//     of internal errors are logged, not sent.
//   - At shutdown, long polls return immediately and other requests are allowed to finish.
package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/internal/guesses"
	"github.com/entropy-fabric/entropy/internal/files/browse"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
)

// Config configures a [Server]. Service, Worker and Auth are required.
type Config struct {
	// Service and Worker handle the requests. The server does not own either.
	Service entropy.Service
	Worker  service.WorkerService
	// Auth authenticates callers. The server adds a worker's key to it when the worker's registration is
	// accepted. The owner of Auth must load the known keys at startup.
	Auth *identity.Authenticator
	// Tunnels connects clients to endpoints on workers; nil disables tunnels.
	Tunnels jobs.TunnelService
	// Batch prepares jobs for the sbatch command. If it is nil, its routes return 404.
	Batch jobs.BatchService
	// Tokens manages tokens and enrolls workers. If it is nil, those routes are disabled and a join token can
	// register any worker.
	Tokens Tokens
	// Secrets stores secrets for jobs; nil disables secrets.
	Secrets Secrets
	// Variables opens the sealed variables of jobs for callers who may see them; it may be nil.
	Variables *sealed.Box
	// Ingest accepts external events and reads the ledger; nil means 404.
	Ingest entropy.IngestService
	// Entropy serves the results of anomaly detection; nil means 404.
	Entropy entropy.EntropyService
	// Rules serves the rules that turn anomalies into actions; nil disables rules.
	Rules analysis.RuleService
	// Analytics serves ledger queries; nil means 404.
	Analytics analysis.AnalyticsService
	// Commands lists the action commands that the caller may request; nil means none.
	Commands func(ctx context.Context) ([]actions.CommandInfo, error)
	// Executors lists the executors of actions; nil means none.
	Executors func(ctx context.Context) ([]actions.ExecutorInfo, error)
	// Members lists the gossip members; nil means that gossip is disabled.
	Members func() []auth.Member
	// Keys rotates the shared gossip keys; nil means that there are none.
	Keys Keys
	// Authority rotates the cluster's certificate authority; nil means that there is none.
	Authority Authority
	// Certificates issues and checks the certificates that clients must present in addition to their
	// credential; nil means that none are required.
	Certificates Certificates
	// Pairings enrolls workers that have no token; nil disables pairing.
	Pairings Pairings
	// Approvals accepts approvals from Slack and webhooks; nil means 404.
	Approvals Approvals
	// Metrics serves GET /metrics; nil means 404.
	Metrics http.Handler
	// OpenMetrics lets GET /metrics be read without a credential.
	OpenMetrics bool
	// Find returns up to limit generated IDs that match a partial ID; nil disables short IDs.
	Find func(ctx context.Context, part string, limit int, kinds ...string) ([]string, error)
	// Usage reports the resource usage over a period, and Samples reports the usage of a running job. They are nil if
	// usage is not recorded.
	Usage   func(ctx context.Context, q service.UsageQuery) (service.UsageReport, error)
	Samples func(id entropy.JobID) jobs.SampleSeries
	// History returns the attempts that each worker has run since the given time; nil means 404.
	History func(since time.Time) jobs.History
	// Tenants returns each tenant's quota and usage. It is optional.
	Tenants func(ctx context.Context) ([]service.TenantInfo, error)
	// Disk measures and frees the disk space of tenants; nil means 404.
	Disk service.DiskService
	// Waiting explains why jobs have not started yet; nil means 404.
	Waiting func(ctx context.Context) ([]jobs.Waiting, error)
	// Overview reports what needs attention, and sorts job lists; nil means 404.
	Overview Overview
	// Address is the URL at which workers reach this server; "" means unknown.
	Address string
	// Console serves the web console; nil disables it.
	Console Console
	// ClusterID and Version are reported to signed-in callers.
	ClusterID, Version string
	// Ready returns an error while the control plane cannot serve requests; nil means always ready.
	Ready func() error
	// Standby replicates data to a standby; nil disables standbys.
	Standby Standby
	// StandbyReport is called when an asynchronous standby reports that it is alive; nil disables such reports.
	StandbyReport func(core.StandbyReport)
	// Pair manages synchronous replication to a second control plane; nil disables it.
	Pair Pair
	// Pruner applies the retention policy. It is optional.
	Pruner Pruner
	// Journal supplies the journal position that every response reports; nil means that there is no journal.
	Journal Journal
	// Superseded is called when a trusted caller reports a position that is not in this journal. That means
	// another control plane has taken over, so this one stops serving requests.
	Superseded func(theirs entropy.Position)
	// Fence returns the proof that a promoted standby must send to show that it has taken over in the given epoch.
	// Fence requires Journal. If Fence is nil, every proof is rejected.
	Fence func(epoch uint64) entropy.Fence
	// Observe, if not nil, is called after each request to record metrics. It receives the route's pattern, the
	// method, the status and the duration, and must return quickly.
	Observe func(pattern, method string, status int, took time.Duration)
	// Logger gets one line per failed request at Warn (client errors at Debug) and
	// per request at Debug; nil discards.
	Logger *slog.Logger
	// Hosts lists the host names that a loopback listener accepts in addition to localhost and its addresses.
	// Other names are rejected to prevent DNS rebinding.
	Hosts []string

	// MaxInFlight limits concurrent requests per credential; 0 means 512. Long polls, streams and file transfers
	// are counted separately from other requests. The total for all credentials, excluding those of workers, is
	// limited to eight times this value.
	MaxInFlight int
	// MaxFile bounds one blob or artifact, in bytes; 0 means 16 GiB.
	MaxFile int64
	// IdleTimeout ends an upload, download or stream when the client makes no progress for this long; 0 means 30 s.
	IdleTimeout time.Duration
	// KeepAlive is the interval between keep-alive comments on an idle event stream; 0 means 15 s.
	KeepAlive time.Duration
	// ShutdownGrace is how long requests may continue after Serve's context is canceled; 0 means 10 s.
	ShutdownGrace time.Duration
	// Now is the clock for rate limits; nil means time.Now.
	Now func() time.Time
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Superseded == nil {
		c.Superseded = func(entropy.Position) {}
	}
	if c.Members == nil {
		c.Members = func() []auth.Member { return []auth.Member{} }
	}
	if c.Ready == nil {
		c.Ready = func() error { return nil }
	}
	if c.Observe == nil {
		c.Observe = func(string, string, int, time.Duration) {}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	setDefault(&c.MaxInFlight, 512)
	setDefault(&c.MaxFile, 16<<30)
	setDefault(&c.IdleTimeout, 30*time.Second)
	setDefault(&c.KeepAlive, 15*time.Second)
	setDefault(&c.ShutdownGrace, 10*time.Second)
	return c
}

func setDefault[T comparable](p *T, d T) {
	var zero T
	if *p == zero {
		*p = d
	}
}

func (c Config) validate() error {
	var errs []error
	if c.Service == nil || c.Worker == nil || c.Auth == nil {
		errs = append(errs, errors.New("the fields Service, Worker and Auth are required"))
	}
	if c.MaxInFlight < 0 || c.MaxFile < 0 || c.IdleTimeout < 0 || c.KeepAlive < 0 || c.ShutdownGrace < 0 {
		errs = append(errs, errors.New("limits must not be negative"))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("api: %w", err)
	}
	return nil
}

// Server serves the API. It is made by [New] and safe for concurrent use.
type Server struct {
	conf    Config
	handler http.Handler
	table   []route
	mux     *http.ServeMux
	hosts   map[string]bool
	flight  *inFlight
	pages   chan struct{} // semaphore that limits how many streams read stored events at once
	failed  *guesses.Limit
	origin  *http.CrossOriginProtection
	files   browse.Browser
	replays replays

	epoch      []string // value of the epoch header, or nil
	reach      reachReports
	superseded atomic.Bool

	stopping context.Context // canceled when Serve begins to shut down
	stop     context.CancelFunc
}

// New returns a server. It does not start listening.
func New(conf Config) (*Server, error) {
	conf = conf.withDefaults()
	if err := conf.validate(); err != nil {
		return nil, err
	}
	s := &Server{conf: conf, files: browse.Browser{Service: conf.Service}, mux: http.NewServeMux(), hosts: allowedHosts(conf.Hosts),
		flight: newInFlight(conf.MaxInFlight), pages: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		failed: guesses.New(60, time.Second, conf.Now), origin: http.NewCrossOriginProtection()}
	if conf.Journal != nil {
		s.epoch = []string{strconv.FormatUint(conf.Journal.Position().Epoch, 10)}
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.table = s.routes()
	for _, rt := range s.table {
		s.mux.Handle(rt.method+" "+rt.pattern, s.wrap(rt))
	}
	for _, rt := range s.consoleRoutes() {
		s.mux.Handle(rt.method+" "+rt.pattern, s.wrap(rt))
	}
	s.mux.Handle("/", s.wrap(route{pattern: "/", access: public, handle: s.noRoute}))
	s.handler = s.mux
	return s, nil
}

// Handler returns the API's handler, for use in a test or in the caller's own HTTP server.
func (s *Server) Handler() http.Handler { return s.handler }

// Serve handles requests on ln until ctx is done. It then ends long polls, gives other requests ShutdownGrace to
// finish, and returns nil. It closes ln. Serve may be called for several listeners; shutting down any of them
// ends the long polls on all.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	srv := &http.Server{
		Handler:           s.handler,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       120 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.conf.Logger.Handler(), slog.LevelDebug),
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	select {
	case err := <-served:
		return fmt.Errorf("serve API: %w", err)
	case <-ctx.Done():
	}
	s.stop()
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.conf.ShutdownGrace)
	defer cancel()
	if err := srv.Shutdown(grace); err != nil {
		s.conf.Logger.Warn("requests cut off at shutdown", "error", err)
		_ = srv.Close() // the listener is closed already
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
