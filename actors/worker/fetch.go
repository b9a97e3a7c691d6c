package worker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/transfer"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// fetchCancelTimeout is how long to wait for a canceled fetch to return.
const fetchCancelTimeout = 5 * time.Second

// takeWithInputs fetches an assignment's inputs, checkpoint and secrets, and then starts it. It refuses the
// assignment if the fetch fails. If the fetch outlasts acceptBudget, it sends the ACK while the fetch continues.
func (s *session) takeWithInputs(a jobs.Assignment) {
	if err := s.n.checkUnlocked(s.ctx, &a); err != nil {
		s.refuse([]jobs.Refusal{refusal(&a, err, true)})
		return
	}
	f := s.startFetch(&a, false)
	timer := time.NewTimer(acceptBudget(&a))
	defer timer.Stop()
	select {
	case <-timer.C:
		s.ackDuringFetch(&a, f)
		return
	case err := <-f.result:
		if err != nil {
			s.n.dropDir(&a)
			s.refuse([]jobs.Refusal{refusal(&a, err, entropy.ErrorCode(err) != entropy.CodeInvalid)})
		} else if agreed := s.ack([]jobs.Assignment{a}); len(agreed) > 0 {
			s.start(agreed, halt{})
		} else {
			s.n.dropDir(&a)
		}
	}
	f.end()
}

// startFetch starts to fetch what an assignment needs. If it may have been ACKed already, the fetch is committed.
func (s *session) startFetch(a *jobs.Assignment, acked bool) *fetch {
	f := s.n.beginFetch(s.n.life, a.AssignmentID)
	f.committed.Store(acked)
	f.returnable.Store(true)
	f.detach = context.AfterFunc(s.ctx, func() { f.cancel(nil) })
	context.AfterFunc(f.ctx, func() { f.detach() })
	go func() { f.result <- s.n.equipWithRetry(f.ctx, a) }()
	return f
}

// ackDuringFetch ACKs an assignment, and starts it when its fetch ends. Like a running job, the fetch then outlasts
// the session, and the next agent continues it if this one stops.
func (s *session) ackDuringFetch(a *jobs.Assignment, f *fetch) {
	f.committed.Store(true)
	s.n.accepting.noteFetch(a)
	agreed := s.ack([]jobs.Assignment{*a})
	if len(agreed) > 0 && !f.detach() && s.ctx.Err() != nil { // the session has just ended, so the next one begins again
		s.n.slots.suspend(*a)
		agreed = nil
	}
	if len(agreed) == 0 {
		f.cancel(nil)
		if err := <-f.result; err != nil {
			s.n.log.Debug("fetching inputs was given up", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
		}
		s.n.dropDir(a)
		f.end()
		return
	}
	f.setAccepted(&agreed[0])
	s.n.fetches.acked.Go(func() {
		defer f.end()
		h := awaitFetch(f.ctx, f.result)
		if f.setAccepted(nil); s.n.life.Err() != nil {
			return
		}
		if err := s.n.accepting.endFetch(a.AssignmentID); err != nil {
			h = halt{why: "the worker could not record its start: " + err.Error()}
		}
		if a.Spec.Retry.NoRetry && f.returnable.Load() && (h.reason == entropy.ReasonEvacuate || h.reason == entropy.ReasonSuperseded) {
			h.reason = jobs.ReasonUnstarted
		}
		f.halt = h
		s.start(agreed, h)
	})
}

// equipWithRetry calls equip to fetch the inputs of an assignment. Once the fetch is committed, it retries transient
// errors. Retries are bounded while the control plane answers, because the inputs may never fit on this disk.
func (n *Node) equipWithRetry(ctx context.Context, a *jobs.Assignment) error {
	_, size := inputTotals(&a.Spec)
	for t := newRetrier(); ; n.dropDir(a) {
		transfer.Of(ctx).Reset(0, size)
		err := n.equip(ctx, a)
		switch {
		case err == nil || !committed(ctx):
			return err
		case reasons.TransitWait.In(err.Error()):
		case !isTransient(err) && !unreachable(err) || !t.again(time.Now(), n.connected(t.last)):
			return err
		case ctx.Err() == nil:
			n.log.Warn("cannot prepare a job yet; trying again", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
		}
		if !t.wait.Wait(ctx) {
			return err
		}
	}
}

// halt is the reason why an ACKed assignment will not run. The zero value means that it runs.
type halt struct {
	why    string
	reason entropy.Reason // "" means that the worker could not run it
}

func (h halt) Error() string { return h.why }

// fetches tracks the assignments whose inputs are being downloaded.
type fetches struct {
	acked sync.WaitGroup // goroutines that start an ACKed assignment after its download

	mu     sync.Mutex
	active map[entropy.AssignmentID]*fetch
}

// fetch is the download of one assignment's inputs.
type fetch struct {
	ctx    context.Context // a stop directive cancels it with a halt as the cause
	cancel context.CancelCauseFunc
	detach func() bool   // lets it outlast its session; reports false if that has ended
	end    func()        // must be called when the assignment has reached its executor, or never will
	done   chan struct{} // closed by end
	halt   halt          // why the assignment does not run; set before done is closed
	result chan error
	meter  transfer.Meter

	// committed is set once giving the assignment back would cost the job an attempt, or other members their downloads.
	committed atomic.Bool

	// returnable is set if a --no-retry job can be handed back with jobs.ReasonUnstarted. It cannot if it is a member of a
	// multi-node job.
	returnable atomic.Bool

	mu       sync.Mutex
	accepted *jobs.Assignment // what will be started; nil before the ACK, and once the fetch has ended
}

func (f *fetch) setAccepted(a *jobs.Assignment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.accepted = a
}

// setLimitInFetch replaces the time limit of an ACKed assignment that is still downloading. It reports false for any other.
func (n *Node) setLimitInFetch(l jobs.TimeLimit) bool {
	f := n.fetches.find(l.AssignmentID)
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.accepted != nil {
		f.accepted.Spec.RunTimeout = l.RunTimeout
		n.accepting.noteFetch(f.accepted)
	}
	return f.accepted != nil
}

type fetchKey struct{}

// committed reports whether ctx belongs to a fetch that must wait out errors.
func committed(ctx context.Context) bool {
	f, _ := ctx.Value(fetchKey{}).(*fetch)
	return f != nil && f.committed.Load()
}

// beginFetch registers the fetch of an assignment.
func (n *Node) beginFetch(ctx context.Context, id entropy.AssignmentID) *fetch {
	f, all := &fetch{done: make(chan struct{}), result: make(chan error, 1)}, &n.fetches
	f.ctx, f.cancel = context.WithCancelCause(transfer.With(context.WithValue(ctx, fetchKey{}, f), &f.meter))
	f.end = func() {
		n.secrets.Delete(id)
		all.mu.Lock()
		defer all.mu.Unlock()
		if all.active[id] == f {
			delete(all.active, id)
		}
		f.cancel(nil)
		close(f.done)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.active == nil {
		all.active = map[entropy.AssignmentID]*fetch{}
	}
	all.active[id] = f
	return f
}

// find returns an assignment's fetch, or nil if none is in progress.
func (f *fetches) find(id entropy.AssignmentID) *fetch {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.active[id]
}

// returnable reports whether an assignment is being fetched, and can be handed back as unstarted.
func (f *fetches) returnable(id entropy.AssignmentID) bool {
	active := f.find(id)
	return active != nil && active.returnable.Load()
}

// addProgress reports the bytes that each download in held has received, from which the control plane tells a long
// download from a stuck one.
func (f *fetches) addProgress(held []entropy.Held) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range held {
		if active := f.active[held[i].AssignmentID]; active != nil && held[i].Phase == jobs.PhaseInputs {
			done, _ := active.meter.Bytes()
			held[i].Sample = &jobs.Sample{Read: &done}
		}
	}
}

func (f *fetches) stop(stops []jobs.StopDirective) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range stops {
		if stopped := f.active[s.AssignmentID]; stopped != nil {
			stopped.cancel(halt{"it was stopped while its inputs were being downloaded", s.Reason})
		}
	}
}

// awaitFetch waits for a fetch, and returns a nonzero halt if the assignment must not run.
func awaitFetch(ctx context.Context, done <-chan error) halt {
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		case <-time.After(fetchCancelTimeout):
			err = ctx.Err()
		}
	}
	stopped, ok := errors.AsType[halt](context.Cause(ctx))
	switch {
	case err == nil: // a stop that arrived after the fetch goes to the executor instead
		return halt{}
	case ok:
		return stopped
	}
	return halt{why: "it could not be prepared: " + err.Error()}
}
