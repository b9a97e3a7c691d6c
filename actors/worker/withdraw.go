package worker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/transfer"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// Executors stop running jobs. This file stops assignments before and after that phase: while their inputs are being
// fetched, and while their results are being uploaded.

const (
	// stoppedUploadTimeout limits the time for uploading the output and small artifacts of a canceled or superseded attempt.
	stoppedUploadTimeout = 10 * time.Second
	// fetchCancelTimeout is how long to wait for a canceled fetch to return.
	fetchCancelTimeout = 5 * time.Second
	// stoppedInUpload is the message of a withdrawn result.
	stoppedInUpload = "stopped while its results were being uploaded"
)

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
	cancel context.CancelCauseFunc
	meter  transfer.Meter
	done   chan struct{} // closed when the assignment has reached its executor, or never will
}

// begin returns the context for a fetch. A stop directive cancels it with a halt as the cause.
func (f *fetches) begin(ctx context.Context, id entropy.AssignmentID) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.active == nil {
		f.active = map[entropy.AssignmentID]*fetch{}
	}
	begun := &fetch{cancel: cancel, done: make(chan struct{})}
	f.active[id] = begun
	return transfer.With(ctx, &begun.meter), sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.active, id)
		cancel(nil)
		close(begun.done)
	})
}

// find returns an assignment's fetch, or nil if none is in progress.
func (f *fetches) find(id entropy.AssignmentID) *fetch {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.active[id]
}

func (f *fetches) stop(stops []entropy.StopDirective) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range stops {
		if stopped := f.active[s.AssignmentID]; stopped != nil {
			stopped.cancel(halt{"it was stopped while its inputs were being downloaded", s.Reason})
		}
	}
}

// awaitFetch waits for a fetch, and returns a nonzero halt if the assignment must not run. If the worker has abandoned
// the fetch, the job is rerun without counting as a failure.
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
	case ctx.Err() != nil:
		return halt{"its worker stopped or registered again while its inputs were being downloaded", entropy.ReasonContract}
	}
	return halt{why: "it could not be prepared: " + err.Error()}
}

// stop applies stop directives to fetches, pending results and running jobs.
func (n *Node) stop(stops []entropy.StopDirective) {
	n.noteLosses(stops)
	if len(stops) == 0 {
		return
	}
	n.fetches.stop(stops)
	for _, r := range n.out.withdraw(stops) {
		go n.amendWithdrawn(r)
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, ex := range n.executors() {
		if err := ex.stop(ctx, stops); err != nil {
			n.log.Error("the executor could not be asked to stop assignments", slog.Any("error", err))
		}
	}
}

// unwanted reports whether a stop request with this reason discards the result of a job that has already finished. A
// preemption or a deadline does not, because the job finished in time.
func unwanted(reason entropy.Reason) bool {
	return reason == entropy.ReasonCancel || reason == entropy.ReasonSuperseded
}

// withdraw marks the results of canceled or superseded attempts and interrupts their uploads. It returns the newly
// marked ones.
func (o *outbox) withdraw(stops []entropy.StopDirective) (fresh []*result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range stops {
		r := o.tracked[s.AssignmentID]
		if r == nil || r.withdrawn != "" || r.reported || r.exit.Completion.Outcome == entropy.OutcomeStopped && !r.waits || !unwanted(s.Reason) {
			continue
		}
		r.withdrawn = s.Reason
		if r.interrupt != nil {
			r.interrupt()
		}
		fresh = append(fresh, r)
	}
	return fresh
}

// amendWithdrawn rewrites the result of an attempt that was canceled or superseded during delivery. The new result says
// that the attempt was stopped, and a superseded one has no artifacts. Node.pump then delivers it.
func (n *Node) amendWithdrawn(r *result) {
	x := r.exit
	x.Checkpoint = false
	c := &x.Completion
	c.Outcome, c.Reason, c.Message, c.Result = entropy.OutcomeStopped, r.withdrawn, stoppedInUpload, nil
	if r.withdrawn != entropy.ReasonCancel {
		x.Files, c.Artifacts = nil, nil
	}
	for wait := newBackoff(); n.out.current(r); {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		err := r.ex.amend(ctx, x)
		cancel()
		if err == nil {
			return
		}
		n.log.Error("cannot write the result of a canceled job to the spool", slog.Any("error", err), slog.String("assignment_id", string(x.ID())))
		if !wait.Wait(n.life) {
			return
		}
	}
}

// isWithdrawn reports whether the result's attempt was canceled or superseded during delivery.
func (o *outbox) isWithdrawn(r *result) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return r.withdrawn != ""
}

// sending returns a copy of the session for uploading one result. Its context is also canceled if the result is
// withdrawn.
func (s *session) sending(r *result) (*session, func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	s.n.out.mu.Lock()
	defer s.n.out.mu.Unlock()
	if r.interrupt = cancel; r.withdrawn != "" {
		cancel()
	}
	return &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}, cancel
}

// finishStopped uploads the output and small artifacts of canceled and superseded attempts. They have their own queue and a
// time limit, so that they are reported promptly.
func (s *session) finishStopped() {
	for {
		next := s.n.out.stopped.take(s.ctx, 1)
		if len(next) == 0 {
			return
		}
		r := next[0]
		if !s.n.out.current(r) {
			continue
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(s.ctx, stoppedUploadTimeout)
		u := &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}
		_ = u.finishLogs(r) // a stopped attempt does not wait for room
		r.early = u.stageEarly(r)
		late := ctx.Err() != nil
		cancel()
		switch {
		case s.ctx.Err() != nil:
			s.n.out.stopped.put(r)
			return
		case late && !s.n.connected(began): // the control plane is unreachable, so the completion could not be reported either
			s.n.out.stopped.put(r)
		case len(r.exit.Files) > 0 && !s.reg.FilesFollow: // an older control plane takes artifacts only before the completion
			s.n.out.uploads.put(r)
		default:
			s.n.out.ready.put(r)
		}
	}
}

// over reports whether an attempt was canceled or superseded, so that its end is reported before its large artifacts.
func over(x *spool.Exit) bool {
	return x.Completion.Outcome == entropy.OutcomeStopped && unwanted(x.Completion.Reason)
}
