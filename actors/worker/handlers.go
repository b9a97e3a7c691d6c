package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/internal/earlystop"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/internal/unknown"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// handlers is the executor for Go handlers. Running handlers die with the process, and the next process reports
// them as worker errors.
type handlers struct {
	conf  Config
	spool *spool.Spool
	watch *deadline.Watch
	root  *workspace.Root
	pacer *pacer

	grants   *grantqueue.Queue[supervisor.StartItem]
	starting earlystop.Set

	mu      sync.Mutex
	runs    map[entropy.AssignmentID]*handlerRun
	made    map[entropy.AssignmentID]bool // assignments that have a workspace; most need none
	closing bool
	idle    chan struct{} // closed when the executor is closing and no handler is running

	ended *queue[*handlerRun]
	life  context.Context // ends when the executor is closed
	end   context.CancelFunc

	staying      context.Context // ends when the node begins to stop
	announceStop context.CancelFunc
}

// openHandlers opens the handlers' spool, and reports the runs that an earlier process left unfinished.
func openHandlers(conf Config) (*handlers, error) {
	state := filepath.Join(conf.DataDir, "handlers")
	if err := os.MkdirAll(state, 0o700); err != nil {
		return nil, err
	}
	h := &handlers{conf: conf, runs: map[entropy.AssignmentID]*handlerRun{}, made: map[entropy.AssignmentID]bool{},
		idle: make(chan struct{}), ended: newQueue[*handlerRun]()}
	h.life, h.end = context.WithCancel(context.Background())
	h.staying, h.announceStop = context.WithCancel(h.life)
	h.grants = grantqueue.New(boottime.Now, func(items []supervisor.StartItem, by time.Duration) error { _, err := h.startBy(items, by); return err })
	var err error
	if h.root, err = workspace.OpenRoot(state); err != nil {
		return nil, err
	}
	if h.spool, err = spool.Open(spool.Config{Path: filepath.Join(state, "spool.log"), Logger: conf.Logger}); err != nil {
		return nil, err
	}
	if err := h.recover(); err != nil {
		return nil, errors.Join(err, h.spool.Close())
	}
	if h.watch, err = deadline.NewWatch(); err != nil {
		return nil, errors.Join(err, h.spool.Close())
	}
	go h.collect()
	return h, nil
}

func (h *handlers) recover() error {
	starts, _ := h.spool.Unfinished()
	for _, s := range starts {
		var err error
		if s.BootID != h.conf.bootID {
			err = h.spool.Decide([]spool.Decision{{AssignmentID: s.AssignmentID, Verdict: jobs.VerdictStop}})
		} else {
			err = h.spool.Exit(spool.Exit{Completion: jobs.Completion{JobID: s.JobID, AssignmentID: s.AssignmentID,
				Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonWorkerError, Message: "the worker process exited while the handler was running",
				StartedAt: s.At, FinishedAt: time.Now().UTC()}})
		}
		if err != nil {
			return fmt.Errorf("report what an earlier process left: %w", err)
		}
	}
	h.root.Sweep(func(id entropy.AssignmentID) bool {
		h.made[id] = h.spool.Knows(id)
		return h.made[id]
	}, h.conf.Logger)
	return nil
}

// workspace makes the workspace of an assignment.
func (h *handlers) workspace(id entropy.AssignmentID) (workspace.Dir, error) {
	h.mu.Lock()
	h.made[id] = true
	h.mu.Unlock()
	d := h.root.Dir(id)
	return d, d.Make()
}

// remove removes the workspaces of those assignments that have one.
func (h *handlers) remove(ds []spool.Decision) {
	var todo []workspace.Dir
	h.mu.Lock()
	for _, d := range ds {
		if h.made[d.AssignmentID] {
			todo = append(todo, h.root.Dir(d.AssignmentID))
		}
		delete(h.made, d.AssignmentID)
	}
	h.mu.Unlock()
	for _, d := range todo {
		if err := d.Remove(); err != nil {
			h.conf.Logger.Warn("cannot remove a workspace", slog.Any("error", err))
		}
	}
}

func (h *handlers) hasWorkspace(id entropy.AssignmentID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.made[id]
}

func (h *handlers) spoolID() string { return h.spool.ID() }

func (h *handlers) check(a *jobs.Assignment) error {
	if h.conf.Handlers[a.Spec.Handler] == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this worker has no handler %q", a.Spec.Handler)
	}
	return nil
}

func (h *handlers) start(_ context.Context, items []supervisor.StartItem) ([]*entropy.Error, error) {
	return h.startBy(items, 0)
}

// startBy is like start, with a start deadline; see [grantqueue.Record].
func (h *handlers) startBy(items []supervisor.StartItem, by time.Duration) ([]*entropy.Error, error) {
	now := time.Now().UTC()
	starts := make([]spool.Start, len(items))
	for i := range items {
		it := &items[i]
		starts[i] = spool.Start{JobID: it.Assignment.JobID, AssignmentID: it.Assignment.AssignmentID, Attempt: it.Assignment.Attempt, GPUs: it.Assignment.GPUs,
			BootID: h.conf.bootID, At: now, Owner: unknown.OwnerOf(&it.Assignment)}
	}
	h.starting.Add(starts)
	defer h.starting.Remove(starts)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closing {
		return nil, errors.New("the node is stopping")
	}
	fresh, err := grantqueue.Record(h.spool, starts, by)
	if err != nil {
		return nil, err
	}
	began := boottime.Now()
	for i := range items {
		if fresh[i] {
			h.begin(&items[i], began)
		}
	}
	return make([]*entropy.Error, len(items)), nil
}

// begin starts the goroutine of a run. The caller holds mu.
func (h *handlers) begin(it *supervisor.StartItem, began time.Duration) {
	it.Reveal()
	r := h.newRun(it, began)
	id, spec := it.Assignment.AssignmentID, &it.Assignment.Spec
	l := deadline.Limits{Trust: it.Trust, Contract: spec.Disconnect.Worker == jobs.DisconnectStop, Grace: spec.Grace.D()}
	l.Grace = cmp.Or(l.Grace, h.conf.Grace)
	if r.limit.Store(int64(spec.RunTimeout)); spec.RunTimeout > 0 {
		l.Timeout = r.began + spec.RunTimeout.D()
	}
	h.runs[id] = r
	h.watch.Add(id, l, r)
	if stop, ok := h.starting.Stopped(id); ok {
		h.watch.Obey(stop)
	}
	go r.main()
}

// collect writes exits to the spool in batches, until the executor is closed.
func (h *handlers) collect() {
	for {
		runs := h.ended.take(h.life, 256)
		if len(runs) == 0 {
			return
		}
		xs := make([]spool.Exit, len(runs))
		for i, r := range runs {
			xs[i] = r.exit
		}
		clear(runs) // the queue's array outlives them
		h.spoolExits(xs)
		h.grants.Done(xs...)
		for i := range xs {
			h.watch.Remove(xs[i].ID())
		}
		h.mu.Lock()
		for i := range xs {
			delete(h.runs, xs[i].ID())
		}
		if h.closing && len(h.runs) == 0 {
			close(h.idle)
		}
		h.mu.Unlock()
	}
}

// spoolExits writes exits to the spool. If the disk is full, it retries until there is space, so no result is lost.
func (h *handlers) spoolExits(xs []spool.Exit) {
	for {
		err := h.spool.ExitAll(xs)
		if err == nil {
			return
		}
		h.conf.Logger.Error("cannot write the results of assignments to the spool", slog.Any("error", err), slog.Int("count", len(xs)))
		if entropy.ErrorCode(err) != entropy.CodeDiskFull {
			return
		}
		select {
		case <-time.After(time.Second): // poll for free space
		case <-h.life.Done():
			return // the starts are in the spool, so the next process will report these runs
		}
	}
}

func (h *handlers) updateGrants(_ context.Context, o grantOrder) (grantqueue.Report, error) {
	return h.grants.Update(o), nil
}

func (h *handlers) stop(_ context.Context, stops []jobs.StopDirective) error {
	for _, s := range stops {
		h.starting.Stop(s)
		h.watch.Obey(s)
	}
	return nil
}

func (h *handlers) renew(_ context.Context, ids []entropy.AssignmentID, trust time.Duration) error {
	for _, id := range ids {
		h.watch.Renew(id, trust)
	}
	return nil
}

func (h *handlers) held(ctx context.Context) ([]entropy.Held, error) {
	if err := h.watch.Check(ctx); err != nil {
		return nil, err
	}
	h.grants.Sync()
	held, err := h.spool.Held(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range held {
		if r := h.runs[held[i].AssignmentID]; r != nil && !held[i].Spooled {
			if p := r.progress.Load(); p != nil {
				held[i].Progress, held[i].Sample = &p.Progress, &jobs.Sample{Reports: p.changes}
			}
		}
	}
	return held, err
}

func (h *handlers) gatherExits(ctx context.Context, after uint64, limit int, delay time.Duration) ([]spool.Exit, error) {
	h.grants.Gather(ctx)
	h.spool.Gather(ctx, after, limit, delay)
	return h.exits(ctx, after, limit)
}

func (h *handlers) exits(ctx context.Context, after uint64, limit int) ([]spool.Exit, error) {
	return h.spool.Exits(ctx, after, limit)
}

func (h *handlers) ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error) {
	return h.spool.Ends(ctx, after)
}

func (h *handlers) amend(_ context.Context, x spool.Exit) error { return h.spool.Amend(x) }

func (h *handlers) decide(_ context.Context, ds []spool.Decision) error {
	if err := h.spool.Decide(ds); err != nil {
		return err
	}
	h.remove(ds)
	return nil
}

// shut refuses new handlers, and stops those that are still running at the cutoff. It blocks until all have returned or ctx ends.
func (h *handlers) shut(ctx context.Context, cutoff time.Time) {
	h.mu.Lock()
	if !h.closing {
		h.closing = true
		if len(h.runs) == 0 {
			close(h.idle)
		}
	}
	ids := slices.Collect(maps.Keys(h.runs))
	h.mu.Unlock()
	select {
	case <-h.idle:
	case <-time.After(time.Until(cutoff)):
	}
	for _, id := range ids {
		h.watch.Stop(id, entropy.ReasonContract)
	}
	select {
	case <-h.idle:
	case <-ctx.Done():
		h.conf.Logger.Warn("handlers did not return; the next worker process will report them as interrupted")
	}
}

// close closes the spool, if every handler has returned.
func (h *handlers) close() error {
	defer h.end()
	select {
	case <-h.idle:
		return errors.Join(h.watch.Close(), h.spool.Close())
	default:
		return h.watch.Close() // leave the spool open, because a running handler may still write to it
	}
}
