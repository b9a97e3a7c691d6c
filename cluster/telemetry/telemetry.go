// Package telemetry exports the control plane's metrics to Prometheus.
//
// Metrics are named entropy_<subsystem>_<noun>_<unit>, with _total for counters. Every label has low cardinality by
// construction: states, route patterns, methods and status codes, never an ID or a name that a user chose.
package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/entropy-fabric/entropy"
)

// StatusSource supplies the job and worker gauges. [entropy.Service] implements it.
type StatusSource interface {
	Status(ctx context.Context) (entropy.Status, error)
}

// JournalStats holds a journal's statistics since it was opened.
type JournalStats struct {
	Commits       uint64    // group commits
	Events        uint64    // events in those commits
	CommitSeconds Histogram // latency of a commit, fsync included
	BatchEvents   Histogram // events in one commit
	QueuedAppends int       // appends that wait for the next commit
}

// OutboxStats describes the progress of relaying the journal to one sink.
type OutboxStats struct {
	Sink      string        // the sink's name; must come from a small, fixed set
	Lag       uint64        // events that are journaled and not published
	LagFor    time.Duration // how long Lag has been nonzero
	Delivered uint64        // events, since the start
	Failures  uint64        // attempts that failed, since the start
}

// Histogram is an aggregated histogram: Buckets maps an upper bound to how many
// observations were at or below it (cumulative). The bound +Inf is implied.
type Histogram struct {
	Count   uint64
	Sum     float64
	Buckets map[float64]uint64
}

// Config configures a [Registry]. The zero value serves runtime and request metrics only.
type Config struct {
	// Version is the release, for entropy_build_info; "" means "dev".
	Version string
	// Status supplies the cluster's state at each scrape. If it is nil, those metrics are omitted.
	Status StatusSource
	// Problems counts the open problems of each kind at each scrape; nil leaves them out.
	Problems func(context.Context) map[string]int
	// Journal gives the journal's statistics at each scrape; nil leaves them out.
	Journal func() JournalStats
	// Analyzer gives the analyzer's figures at each scrape; nil leaves them out.
	Analyzer func() AnalyzerStats
	// Rules gives the rules' figures at each scrape; nil leaves them out.
	Rules func() RulesStats
	// Healing returns the self-healing statistics at each scrape. If it is nil, those metrics are omitted.
	Healing func() HealingStats
	// Activity gives the resource use of the running jobs at each scrape; nil leaves it out.
	Activity func() ActivityStats
	// Outbox returns, at each scrape, the progress of relaying the journal to each sink. If it is nil, those metrics
	// are omitted.
	Outbox func() []OutboxStats
	// Timeout bounds one reading of Status; 0 means 5 s.
	Timeout time.Duration
}

func (c Config) withDefaults() Config {
	c.Version = cmp.Or(c.Version, "dev")
	c.Timeout = cmp.Or(c.Timeout, 5*time.Second)
	return c
}

// Registry holds the metrics of one process. It is safe for concurrent use.
type Registry struct {
	reg      *prometheus.Registry
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
}

// New returns a registry with a collector for each source in conf.
func New(conf Config) (*Registry, error) {
	conf = conf.withDefaults()
	if conf.Timeout < 0 {
		return nil, errors.New("telemetry: the timeout must not be negative")
	}
	r := &Registry{
		reg: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "entropy_http_requests_total",
			Help: "Requests answered, by route pattern, method and status."}, []string{"route", "method", "status"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "entropy_http_request_duration_seconds",
			Help:    "Time from a request's header to its answer's end, long polls included, by route pattern.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5, 15, 60}}, []string{"route"}),
	}
	build := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "entropy_build_info", Help: "Always 1; the labels say what runs.",
		ConstLabels: prometheus.Labels{"version": conf.Version, "goversion": runtime.Version()}}, func() float64 { return 1 })
	all := []prometheus.Collector{r.requests, r.duration, build, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})}
	if conf.Status != nil {
		all = append(all, newStatusCollector(conf.Status, conf.Timeout))
	}
	if conf.Problems != nil {
		all = append(all, newProblemsCollector(conf.Problems, conf.Timeout))
	}
	if conf.Journal != nil {
		all = append(all, newJournalCollector(conf.Journal))
	}
	if conf.Analyzer != nil {
		all = append(all, newAnalyzerCollector(conf.Analyzer))
	}
	if conf.Rules != nil {
		all = append(all, newRulesCollector(conf.Rules))
	}
	if conf.Healing != nil {
		all = append(all, newHealingCollector(conf.Healing))
	}
	if conf.Activity != nil {
		all = append(all, newActivityCollector(conf.Activity))
	}
	if conf.Outbox != nil {
		all = append(all, newOutboxCollector(conf.Outbox))
	}
	for _, c := range all {
		if err := r.reg.Register(c); err != nil {
			return nil, fmt.Errorf("telemetry: %w", err)
		}
	}
	return r, nil
}

// Handler serves GET /metrics. At most 4 scrapes run at a time.
func (r *Registry) Handler() http.Handler {
	return promhttp.HandlerFor(r.reg, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4, DisableCompression: true})
}

// Observe records one completed request. pattern must be the route's pattern, not the path, to keep cardinality low.
func (r *Registry) Observe(pattern, method string, status int, took time.Duration) {
	r.requests.WithLabelValues(pattern, method, strconv.Itoa(status)).Inc()
	r.duration.WithLabelValues(pattern).Observe(took.Seconds())
}
