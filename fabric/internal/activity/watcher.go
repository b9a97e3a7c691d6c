// Package activity tracks the resource usage and progress reports of running jobs in a control plane. It warns when a job is
// quiet (shows no activity) or leaves a GPU idle, and passes each job's progress on to stuck-job detection. It keeps everything
// in memory. The idle times still survive a restart of the control plane, because the workers measure them.
package activity

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// Healer detects stuck jobs.
type Healer interface {
	// Observe records a running attempt's progress, as seen in its workers' heartbeats.
	Observe(job entropy.JobID, id entropy.AssignmentID, o peers.Observation)
	// Stuck explains why a running job seems stuck. It returns "" if the job does not.
	Stuck(id entropy.JobID) string
}

// Config connects a [Watcher] to its control plane.
type Config struct {
	Healer Healer
	Policy func(context.Context) (entropy.Policy, error)
	// Notify sends a notice to the job's notification target, unless it was already sent.
	Notify func(ctx context.Context, j *entropy.Job, n jobs.JobNotice) error
	Logger *slog.Logger
}

// Watcher tracks the resource usage and progress of running jobs. It is safe for concurrent use.
type Watcher struct {
	conf Config
	now  func() time.Time

	mu     sync.Mutex
	runs   map[entropy.JobID]*run
	unsent []message
}

// message is a notice that is queued for a job's notification target.
type message struct {
	job    *entropy.Job
	notice jobs.JobNotice
}

const (
	reviewInterval = 2 * time.Second
	maxUnsent      = 10_000
)

func newWatcher(now func() time.Time) *Watcher {
	return &Watcher{now: now, runs: make(map[entropy.JobID]*run)}
}

// Open returns a watcher that follows a journal. Call it before anything is appended, and then [Watcher.Connect].
func Open(ctx context.Context, j *journal.Journal) (*Watcher, error) {
	w := newWatcher(time.Now)
	err := j.EachLeased(ctx, func(job *entropy.Job) error {
		w.followJob(job)
		return nil
	})
	j.Tap(w.follow)
	return w, err
}

// Connect supplies the watcher's dependencies. Call it before [Watcher.Run].
func (w *Watcher) Connect(conf Config) { w.conf = conf }

func (w *Watcher) follow(batch []core.Change) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range batch {
		if j, ok := batch[i].State.(*entropy.Job); ok && j.StartedAt != nil {
			w.followJob(j)
		}
	}
}

func (w *Watcher) followJob(j *entropy.Job) {
	if j.State != entropy.Running || j.Lease == nil {
		delete(w.runs, j.ID)
		return
	}
	r := w.runs[j.ID]
	if r == nil || r.job.Lease.AssignmentID != j.Lease.AssignmentID {
		r = &run{since: w.now()}
		w.runs[j.ID] = r
	}
	if r.job = j; j.PreemptRequested && r.attempt().Stuck { // queue the notice now: the attempt may end before the next review
		w.queue(r, jobs.JobNotice{Kind: kindStuck, Text: "it will run again; it was " + r.attempt().Message})
	}
}

// Heard records a worker's heartbeat. The hosts of a multi-node job wait for each other after their setup. Heard
// returns this worker's assignments that may stop waiting, because all hosts are ready.
func (w *Watcher) Heard(worker entropy.WorkerID, held []entropy.Held) (proceed []entropy.AssignmentID) {
	now := w.now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range held {
		h := &held[i]
		r := w.runs[h.JobID]
		if r == nil || r.job.Holder(h.AssignmentID) != worker {
			continue
		}
		if r.hear(h, now); h.Phase == jobs.PhaseReady && r.allSetUp() {
			proceed = append(proceed, h.AssignmentID)
		}
	}
	return proceed
}

// Run reviews the running jobs until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	ticker := time.NewTicker(reviewInterval)
	defer ticker.Stop()
	var sender sync.WaitGroup
	defer sender.Wait()
	sending := make(chan struct{}, 1)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if w.review(ctx) && len(sending) == 0 { // send in the background, so that a slow journal cannot delay reviews
			sending <- struct{}{}
			sender.Go(func() { w.send(ctx); <-sending })
		}
	}
}

// review updates each running job's notices and usage series, and passes its progress to the healer. It reports whether
// any messages are waiting to be sent. It locks for one job at a time, because the journal's commits need the lock too.
func (w *Watcher) review(ctx context.Context) bool {
	policy, _ := w.conf.Policy(ctx) // reads memory and cannot fail
	limits, now := limitsOf(&policy), w.now()
	w.each(func(r *run) {
		w.conf.Healer.Observe(r.job.ID, r.job.Lease.AssignmentID, r.observe(limits, now))
		r.plot(now)
		r.notices = r.judge(limits, w.conf.Healer.Stuck(r.job.ID), now)
		for _, n := range r.notices {
			w.queue(r, n)
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unsent) > 0
}

// each calls f with the lock held, for each running job.
func (w *Watcher) each(f func(*run)) {
	w.mu.Lock()
	runs := slices.Collect(maps.Values(w.runs))
	w.mu.Unlock()
	for _, r := range runs {
		w.mu.Lock()
		f(r)
		w.mu.Unlock()
	}
}

func (w *Watcher) queue(r *run, n jobs.JobNotice) {
	if n.Kind != kindStuck && slices.ContainsFunc(r.notices, func(o jobs.JobNotice) bool { return o.Kind == kindStuck }) {
		return // the notice that the job is stuck makes this one redundant
	}
	if r.job.Spec.Notify != "" && !slices.Contains(r.queued, n.Kind) && len(w.unsent) < maxUnsent {
		r.queued, w.unsent = append(r.queued, n.Kind), append(w.unsent, message{r.job, n})
	}
}

// send passes the queued messages to Config.Notify. After an error, the remaining ones stay queued for the next call.
func (w *Watcher) send(ctx context.Context) {
	w.mu.Lock()
	waiting := w.unsent
	w.mu.Unlock()
	sent := 0
	for _, m := range waiting {
		if err := w.conf.Notify(ctx, m.job, m.notice); err != nil {
			w.conf.Logger.Warn("cannot notify a job's owner; retrying", "job", m.job.ID, "error", err)
			break
		}
		sent++
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsent = slices.Delete(w.unsent, 0, sent)
}
