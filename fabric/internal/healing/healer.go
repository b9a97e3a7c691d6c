// Package healing finds and treats faulty workers and stuck jobs in a control plane. It passes the journal's commits to
// package peers, which compares each worker or job with similar ones. It records the resulting alarms in the ledger,
// where the rules find them. It then executes the remedies that the rules request, such as quarantining a worker.
package healing

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// System is the part of the actor system that a [Healer] uses.
type System interface {
	Restrict(ctx context.Context, w entropy.WorkerID, r entropy.Restriction, isNew bool) error
	RefundFailure(id entropy.JobID, a entropy.AssignmentID)
	RestartStuck(ctx context.Context, id entropy.JobID, c jobs.RestartStuck) error
}

// Config connects a [Healer] to its control plane.
type Config struct {
	System System
	Ledger live.Ledger
	// Analyzer reports which alarms are muted. Nil means that the analyzer is off. No alarms are raised then, but
	// restricted workers still get trial jobs to test their recovery, and job durations are still learned.
	Analyzer *live.Watcher
	// Remedies reports whether remedies, such as quarantines, are applied automatically. The same setting enables the
	// brakes, which throttle jobs on a worker where they keep failing.
	Remedies func() bool
	Logger   *slog.Logger
}

// Healer detects faulty workers and stuck jobs by comparing them with their peers, and applies remedies. It is safe for
// concurrent use.
type Healer struct {
	conf    Config
	journal *journal.Journal
	wake    chan struct{}
	ready   chan struct{} // closed when the alarms from before the start are restored
	remedy  sync.Mutex    // held from the safety checks for a worker restriction until it is journaled

	mu      sync.Mutex
	monitor *peers.Monitor
	brakes  atomic.Pointer[brake.Set] // the monitor's latest brakes
	state   stateFile                 // owned by Run

	applied map[string]int // remedies applied since startup, by command

	inherited  bool            // jobs were running at the start
	unrecorded []entropy.Event // owned by Run
	unwritten  []peers.Change  // likewise
}

const (
	tickInterval = 500 * time.Millisecond
	// startGrace delays stuck-job detection after startup. A job that looks stuck may have ended during the downtime,
	// with its worker still delivering the result.
	startGrace = 30 * time.Second
	// alarmMemory is how far back the ledger is searched for open alarms.
	alarmMemory   = 90 * 24 * time.Hour
	maxUnrecorded = 10_000
	recallBatch   = 20
)

// Open returns a healer that follows a journal. Call it before anything is appended, and then [Healer.Connect]. The
// healer must subscribe to the journal before the scheduler does, so that it can throttle a failing worker before the
// scheduler gives that worker another job.
func Open(ctx context.Context, j *journal.Journal, file string, log *slog.Logger) (*Healer, error) {
	h := &Healer{journal: j, monitor: peers.New(), wake: make(chan struct{}, 1), ready: make(chan struct{}), applied: make(map[string]int)}
	h.monitor.RequireHeartbeats()
	now := time.Now()
	workers, err := j.Workers(ctx)
	if err != nil {
		return nil, err
	}
	for _, w := range workers {
		h.monitor.Worker(w, now)
	}
	if err := h.load(file, now); err != nil {
		log.Warn("cannot read the saved brakes; starting without them", "file", file, "error", err)
	}
	h.publish()
	err = j.EachLeased(ctx, func(job *entropy.Job) error {
		h.monitor.Job(job, now)
		h.inherited = true
		return nil
	})
	j.Tap(h.follow)
	return h, err
}

// Connect supplies the healer's dependencies. Call it before [Healer.Run].
func (h *Healer) Connect(conf Config) { h.conf = conf }

func (h *Healer) follow(batch []core.Change) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range batch {
		switch state := batch[i].State.(type) {
		case *entropy.Job:
			before, _ := batch[i].Before.(*entropy.Job)
			h.monitor.Changed(before, state, now)
		case *jobs.Worker:
			if slices.ContainsFunc(batch[i].Events, func(e entropy.Event) bool { return e.Type == jobs.WorkerResumed }) {
				h.monitor.Resumed(state, now)
			} else {
				h.monitor.Worker(state, now)
			}
		case *auth.Enrollment:
			if state.Freed {
				h.monitor.Removed(state.ID, now)
			}
		case *entropy.Policy:
			if before, ok := batch[i].Before.(*entropy.Policy); ok && state.Remedies == service.RemediesOn && before.Remedies != state.Remedies {
				h.monitor.Repeat(now)
			}
		}
	}
	if h.publish(); h.monitor.Pending() {
		retry.Wake(h.wake)
	}
}

// Run records the alarms of the [peers.Monitor] and applies its other decisions, until ctx ends.
func (h *Healer) Run(ctx context.Context) {
	resumed := h.restore(ctx)
	close(h.ready)
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	defer h.save()
	retry.Wake(h.wake)
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.wake:
		case <-ticker.C:
			if now := time.Now(); now.After(resumed) {
				h.mu.Lock()
				h.monitor.Tick(now)
				h.mu.Unlock()
			}
			h.followMutes(ctx)
			h.recall(ctx)
			h.save()
		}
		advisory := !h.conf.Remedies()
		h.mu.Lock()
		h.monitor.SetAdvisory(advisory)
		h.publish()
		out := h.monitor.Take()
		h.mu.Unlock()
		h.write(ctx, out.Changes)
		for _, r := range out.Refunds {
			h.conf.System.RefundFailure(r.Job, r.Assignment)
		}
		h.record(ctx, out.Events)
	}
}

// restore reloads from the ledger the alarms that were open before the restart. It returns the time at which stuck-job
// detection may begin.
func (h *Healer) restore(ctx context.Context) time.Time {
	var events []entropy.Event
	q := entropy.LedgerFilter{Types: []string{analysis.EntropyDeviation, analysis.EntropyRecovered}, From: time.Now().Add(-alarmMemory), Limit: entropy.MaxIngest}
	for h.conf.Analyzer != nil {
		page, err := h.conf.Ledger.Events(ctx, q)
		if err != nil && ctx.Err() == nil {
			h.conf.Logger.Warn("cannot read the open alarms about workers and jobs", "error", err)
		}
		for i := range page.Entries {
			var e entropy.Event
			if page.Entries[i].Origin == live.Origin && json.Unmarshal(page.Entries[i].Event, &e) == nil && e.Tags["detected_by"] == peers.Model {
				events = append(events, e)
			}
		}
		if q.After = page.Next; err != nil || len(page.Entries) < q.Limit {
			break
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if h.monitor.Restore(events, now); h.inherited {
		return now.Add(startGrace)
	}
	return now
}

// followMutes asks the analyzer which of the monitor's open alarms are muted, and tells the monitor. If the analyzer is
// too busy to answer, the next tick tries again.
func (h *Healer) followMutes(ctx context.Context) {
	now := time.Now()
	h.mu.Lock()
	open := h.monitor.Open(now)
	h.mu.Unlock()
	if len(open) == 0 || h.conf.Analyzer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tickInterval/5)
	defer cancel()
	if muted, err := h.conf.Analyzer.Muted(ctx, open); err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.monitor.SetMuted(muted, now)
	}
}

// Adopt accepts the current behavior of a worker or job as normal, at a user's request. It ends the alarms with the
// given entity and step, and lifts the restrictions that they caused.
func (h *Healer) Adopt(ctx context.Context, entity, step string) error {
	select {
	case <-h.ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	h.remedy.Lock()
	defer h.remedy.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.monitor.Adopt(entity, step, time.Now())
	h.publish()
	retry.Wake(h.wake)
	return nil
}

// recall loads earlier successful runs of the jobs that the monitor asks for, so that it can learn their usual duration.
func (h *Healer) recall(ctx context.Context) {
	h.mu.Lock()
	wanted := h.monitor.Wanted(recallBatch)
	h.mu.Unlock()
	for _, w := range wanted {
		h.learn(ctx, w)
	}
}

func (h *Healer) learn(ctx context.Context, w peers.Work) {
	page, err := h.journal.Jobs(ctx,
		entropy.JobFilter{States: []entropy.State{entropy.Succeeded}, Tenant: w.Tenant, Name: w.Name, Array: w.Array, Limit: peers.MaxRuns})
	if err != nil && ctx.Err() == nil {
		h.conf.Logger.Warn("cannot read the earlier runs of a job", "name", w.Name, "error", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.monitor.Learn(w, page.Jobs)
}

// write stores changes to worker restrictions. A change that fails is retried in the next call, because the monitor
// already treats it as applied.
func (h *Healer) write(ctx context.Context, changes []peers.Change) {
	pending := h.unwritten
	h.unwritten = nil
	for i, c := range slices.Concat(pending, changes) {
		h.unwritten = slices.DeleteFunc(h.unwritten, func(o peers.Change) bool {
			return o.Worker == c.Worker && o.Restriction.Kind == c.Restriction.Kind && o.Restriction.Tenant == c.Restriction.Tenant
		})
		err := h.change(ctx, &c)
		if err == nil || entropy.ErrorCode(err) == entropy.CodeNotFound {
			continue
		}
		if h.unwritten = append(h.unwritten, c); i >= len(pending) {
			h.conf.Logger.Warn("cannot record the result of a worker's trial; retrying", "worker", c.Worker, "tenant", c.Restriction.Tenant, "error", err)
		}
	}
}

func (h *Healer) change(ctx context.Context, c *peers.Change) error {
	r := &c.Restriction
	if err := h.conf.System.Restrict(ctx, c.Worker, *r, false); err != nil {
		return err
	}
	switch log := h.conf.Logger.With("worker", c.Worker, "tenant", r.Tenant, "restriction", r.Kind); {
	case r.Probation == 0:
		log.Info("a worker is back in service", "why", r.Reason)
	case r.Until.After(time.Now()):
		log.Warn("a worker is still unwell; it is tried again later", "in", r.Pause)
	}
	return nil
}

// record writes alarms to the ledger. Alarms that cannot be written are retried in the next call.
func (h *Healer) record(ctx context.Context, events []entropy.Event) {
	if h.conf.Analyzer == nil {
		return
	}
	h.unrecorded = append(h.unrecorded, events...)
	if over := len(h.unrecorded) - maxUnrecorded; over > 0 {
		h.unrecorded = h.unrecorded[over:]
	}
	n := min(len(h.unrecorded), entropy.MaxIngest)
	if n == 0 {
		return
	}
	if err := h.conf.Analyzer.Raise(ctx, h.unrecorded[:n]); err == nil {
		h.unrecorded = h.unrecorded[n:]
	} else if len(events) > 0 && ctx.Err() == nil {
		h.conf.Logger.Warn("cannot record an alarm; retrying", "error", err)
	}
}

// Alarms returns the open alarms of a tenant, or of all tenants for "". It adds an entry for each recent brake (the
// throttling of jobs on a worker where they keep failing) that has raised no alarm.
func (h *Healer) Alarms(tenant string) (alarms []peers.Alarm) {
	if h.conf.Analyzer == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range append(h.monitor.Alarms(), h.monitor.Braked(time.Now())...) {
		if tenant == "" || a.Tenant == tenant {
			alarms = append(alarms, a)
		}
	}
	return alarms
}

// Stuck explains why a running job seems stuck. It returns "" if the job does not.
func (h *Healer) Stuck(id entropy.JobID) string {
	if h.conf.Analyzer == nil {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.monitor.Stuck(id)
}

// WithExpected returns a job or array with its expected times, if it has not ended and they are known. If wait is true,
// it first loads any earlier runs that are not in memory. Otherwise those runs are available only to a later call.
func (h *Healer) WithExpected(ctx context.Context, j *entropy.Job, wait bool) *entropy.Job {
	if j == nil || j.State.Terminal() {
		return j
	}
	if wait {
		h.mu.Lock()
		w, lacking := h.monitor.Lacks(j)
		h.mu.Unlock()
		if lacking {
			h.learn(context.WithoutCancel(ctx), w)
		}
	}
	now := time.Now()
	h.mu.Lock()
	f := h.monitor.Forecast(j, now)
	h.mu.Unlock()
	x := f.Expected(now)
	if x == nil {
		return j
	}
	c := *j
	c.Expected = x
	return &c
}
