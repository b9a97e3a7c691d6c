// Package problems keeps the one list of open problems: the alarms of the status, lost workers, jobs that can never run,
// and the analyzer's open alarms. The table in package alarms says how each kind is reported.
package problems

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/presence"
)

const (
	// cacheTTL is how long [List.Cached] reuses the problems of the cluster.
	cacheTTL = 15 * time.Second
	// askTimeout bounds the wait for an analyzer or a scheduler that is busy.
	askTimeout = 5 * time.Second
)

// Config holds the sources of a [List]. All are required.
type Config struct {
	Status  func(context.Context) (entropy.Status, error)
	Workers func(context.Context) ([]entropy.WorkerInfo, error)
	Waiting func(context.Context) ([]jobs.Waiting, error)
	Alarms  func(context.Context) (incident.Open, error)
	// Muted reports for each entity whether it is muted now. It omits those for which that is unknown.
	Muted func(ctx context.Context, entities []string) map[string]bool
}

// Snapshot is the list at one time. If a source could not be read, its problems are unknown rather than absent.
type Snapshot struct {
	Open    []Problem
	Workers []entropy.WorkerInfo
	Started time.Time // when the control plane started
	Row     uint64    // the analyzer's alarms reflect the ledger up to this row
	// Rebuilding is set while the analyzer may have open alarms that are not listed.
	Rebuilding bool

	StatusErr, WorkersErr, WaitingErr, AnalyzerErr error
}

// Knows reports whether the snapshot has all open problems of a kind.
func (s *Snapshot) Knows(kind string) bool {
	switch {
	case alarms.TraitsOf(kind).Analyzed:
		return s.AnalyzerErr == nil && !s.Rebuilding
	case kind == alarms.Lost:
		return s.WorkersErr == nil
	case kind == alarms.Never:
		return s.WaitingErr == nil
	}
	return s.StatusErr == nil
}

// List compiles the open problems. It is safe for concurrent use.
type List struct {
	conf  Config
	muted sync.Map // the last known answer of Config.Muted, by entity

	mu       sync.Mutex // held while the cache is filled
	cached   Snapshot
	cachedAt time.Time
}

// New returns a list. It reads nothing yet.
func New(conf Config) *List { return &List{conf: conf} }

// Of returns the current list, given the status that the caller may see. A caller who is confined to a tenant gets none
// of the analyzer's alarms, and must check the tenant of a job that can never run.
func (l *List) Of(ctx context.Context, status *entropy.Status) Snapshot {
	return l.withAnalyzer(ctx, l.cluster(ctx, status))
}

// Cached returns the list of all tenants, for readers that poll. The analyzer's alarms are current, and the others at
// most 15 seconds old.
func (l *List) Cached(ctx context.Context) Snapshot {
	ctx = core.WithPrincipal(ctx, core.Principal{Role: core.RoleAdmin, Name: "problems"})
	l.mu.Lock()
	if now := time.Now(); now.Sub(l.cachedAt) >= cacheTTL {
		status, err := l.conf.Status(ctx)
		l.cached, l.cachedAt = l.cluster(ctx, &status), now
		l.cached.StatusErr = err
	}
	s := l.cached
	l.mu.Unlock()
	return l.withAnalyzer(ctx, s)
}

// Counts returns the number of open problems of each kind, without those that were raised during a mute.
func (l *List) Counts(ctx context.Context) map[string]int {
	counts := make(map[string]int)
	for _, kind := range alarms.Kinds() {
		counts[kind] = 0
	}
	open := l.Cached(ctx).Open
	for i := range open {
		if p := &open[i]; p.Deviation == nil || !p.Deviation.Muted {
			counts[p.Kind]++
		}
	}
	return counts
}

// cluster lists the problems that do not come from the analyzer.
func (l *List) cluster(ctx context.Context, status *entropy.Status) Snapshot {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s := Snapshot{Started: status.StartedAt}
	for _, a := range status.AlarmDetails {
		if !alarms.TraitsOf(a.Kind).Analyzed {
			s.Open = append(s.Open, ofAlarm(a, s.Started))
		}
	}
	s.Workers, s.WorkersErr = l.conf.Workers(ctx)
	for i := range s.Workers {
		if w := &s.Workers[i]; w.State == jobs.WorkerLost && !presence.Temporary(&w.Worker) {
			s.Open = append(s.Open, OfLoss(w, s.Started))
		}
	}
	l.markMuted(ctx, s.Open, s.Started)
	var waiting []jobs.Waiting
	waiting, s.WaitingErr = l.conf.Waiting(ctx)
	for i := range waiting {
		if w := &waiting[i]; w.Never && w.Job != "" {
			s.Open = append(s.Open, Problem{Key: alarms.Never + ":" + w.Text, Kind: alarms.Never, Text: w.Text, Waiting: w})
		}
	}
	return s
}

// markMuted postpones the muted losses of workers. If the analyzer is too busy to answer, its previous answer counts.
// In the first minute after the start, a loss waits for the first answer.
func (l *List) markMuted(ctx context.Context, open []Problem, started time.Time) {
	lost := make(map[string]*Problem)
	var entities []string
	for i := range open {
		if p := &open[i]; p.Kind == alarms.Lost {
			lost[p.Group], entities = p, append(entities, p.Group)
		}
	}
	if len(lost) == 0 {
		return
	}
	for entity, muted := range l.conf.Muted(ctx, entities) {
		l.muted.Store(entity, muted)
	}
	for entity, p := range lost {
		muted, known := l.muted.Load(entity)
		p.Postponed = p.Postponed || known && muted.(bool) || !known && time.Since(started) < time.Minute
	}
}

func (l *List) withAnalyzer(ctx context.Context, s Snapshot) Snapshot {
	if core.PrincipalFrom(ctx).Within() != "" {
		return s
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	open, err := l.conf.Alarms(ctx)
	s.Open, s.Row, s.Rebuilding, s.AnalyzerErr = slices.Clip(s.Open), open.Row, !open.Complete, err
	for i := range open.Alarms {
		s.Open = append(s.Open, OfDeviation(&open.Alarms[i]))
	}
	return s
}
