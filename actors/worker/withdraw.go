package worker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// An executor can stop what it runs. This file stops an assignment in the phases
// around that: while its inputs are fetched, and while its results are sent.

const (
	// lastWords is how long it may take to send what an attempt left that nobody waits
	// for: its job was canceled, or another attempt has taken over.
	lastWords = 10 * time.Second
	// fetchEnds is how long a fetch may take to end that was broken off.
	fetchEnds = 5 * time.Second
)

// halt says why an assignment that was ACKed does not run after all. The zero
// value means that it runs.
type halt struct {
	why    string
	reason entropy.Reason // "" means that the worker could not run it
}

func (h halt) Error() string { return h.why }

// fetches are the assignments whose inputs are on their way.
type fetches struct {
	mu   sync.Mutex
	ends map[entropy.AssignmentID]context.CancelCauseFunc
}

// begin returns the context of a fetch. Its cause is a halt if it was to stop.
func (f *fetches) begin(ctx context.Context, id entropy.AssignmentID) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ends == nil {
		f.ends = map[entropy.AssignmentID]context.CancelCauseFunc{}
	}
	f.ends[id] = cancel
	return ctx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.ends, id)
		cancel(nil)
	}
}

func (f *fetches) stop(stops []entropy.StopDirective) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range stops {
		if cancel := f.ends[s.AssignmentID]; cancel != nil {
			cancel(halt{"it was stopped while its inputs were being downloaded", s.Reason})
		}
	}
}

// fetched waits for a fetch and returns what it means for the assignment. The end
// of the session is not the job's fault: it runs again, at no charge.
func (s *session) fetched(ctx context.Context, done <-chan error) halt {
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		case <-time.After(fetchEnds):
			err = ctx.Err()
		}
	}
	stopped, ok := errors.AsType[halt](context.Cause(ctx))
	switch {
	case err == nil: // a stop that came too late for the fetch reaches the executor
		return halt{}
	case ok:
		return stopped
	case s.ctx.Err() != nil:
		return halt{"its worker stopped or registered again while its inputs were being downloaded", entropy.ReasonContract}
	}
	return halt{why: "it could not be prepared: " + err.Error()}
}

// stop passes stop directives on to whoever has the assignments now.
func (n *Node) stop(stops []entropy.StopDirective) {
	n.noteLosses(stops)
	if len(stops) == 0 {
		return
	}
	n.fetches.stop(stops)
	for _, r := range n.out.withdraw(stops) {
		go n.withdrawn(r)
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, ex := range n.executors() {
		if err := ex.stop(ctx, stops); err != nil {
			n.log.Error("the executor could not be asked to stop assignments", slog.Any("error", err))
		}
	}
}

// unwanted reports whether a stop for this reason is also meant for results. A job
// that ended before it was to make room, or before its deadline, has ended. A shipped
// directory outlasts a cancel.
func unwanted(reason entropy.Reason, x *spool.Exit) bool {
	return reason == entropy.ReasonCancel && !shipped.Saved(&x.Completion) || reason == entropy.ReasonSuperseded
}

// withdraw marks results that nobody wants any more, interrupts their upload, and
// returns those that were not marked before.
func (o *outbox) withdraw(stops []entropy.StopDirective) (fresh []*result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range stops {
		r := o.tracked[s.AssignmentID]
		if r == nil || r.withdrawn != "" || !unwanted(s.Reason, &r.exit) || r.exit.Completion.Outcome == entropy.OutcomeStopped {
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

// withdrawn replaces the exit of a result that nobody wants by one without files.
// It comes back through the pump.
func (n *Node) withdrawn(r *result) {
	x := r.exit
	x.Files, x.Checkpoint = nil, false
	c := &x.Completion
	c.Outcome, c.Reason, c.Message, c.Artifacts, c.Result = entropy.OutcomeStopped, r.withdrawn, "stopped while its results were being uploaded", nil, nil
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

// isWithdrawn reports whether nobody wants the result any more.
func (o *outbox) isWithdrawn(r *result) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return r.withdrawn != ""
}

// sending returns the session for the upload of one result: its context ends as
// well when nobody wants the result any more.
func (s *session) sending(r *result) (*session, func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	s.n.out.mu.Lock()
	defer s.n.out.mu.Unlock()
	if r.interrupt = cancel; r.withdrawn != "" {
		cancel()
	}
	return &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}, cancel
}

// finishStopped sends what stopped attempts left. They do not queue behind the
// results of others, and do not take long.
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
		ctx, cancel := context.WithTimeout(s.ctx, lastWords)
		u := &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}
		u.finishLogs(r)
		err := u.stageAll(r)
		late := ctx.Err() != nil
		cancel()
		switch {
		case s.ctx.Err() != nil:
			s.n.out.stopped.put(r)
			return
		case errors.Is(err, errAmended):
		case late && !s.n.connected(began): // its completion could not be reported either
			s.n.out.stopped.put(r)
		case len(r.exit.Files) > 0 && err != nil:
			s.giveUp(r, err.Error())
		case len(r.exit.Files) > 0 && late:
			s.giveUp(r, "the upload exceeded the limit of "+lastWords.String()+" for a canceled job")
		default:
			s.n.out.ready.put(r)
		}
	}
}

// over reports whether nobody waits for more than the word that an attempt ended.
func over(x *spool.Exit) bool {
	return x.Completion.Outcome == entropy.OutcomeStopped && unwanted(x.Completion.Reason, x)
}
