package job

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	maxLoans     = 256                   // that a runner runs at once
	lateAfter    = 10 * time.Millisecond // a loan that takes longer does not delay the runner's next call
	requestBytes = 2 << 20               // a call ends with the commit that reaches this size
	stopPatience = time.Second           // how long a runner that must stop waits for its turns
)

// Serve returns a handler that calls do for each message of the kind's actors. It runs the turns of different actors
// concurrently, and those of one actor in order. The new state, the reply and the effects recorded in the [Turn] take effect
// together, exactly once. The function itself may run again for the same message.
//
// A new actor's state is the zero value, or an empty map. Each turn gets the state as decoded from JSON. A turn fails if
// that would lose data, as in an unexported field that is not tagged `json:"-"`, or a stored field that S lacks and
// that is not empty. The same goes for a message that is not an M.
//
// An error from [Permanent] rejects the message. Any other error, a panic or a timeout discards the turn. A caller who is
// waiting then gets [ErrTurnFailed], and the actor goes on. Otherwise, and after [RetryAfter] or [Snooze], the turn is retried.
func (k ActorKind[S, M]) Serve(do func(t *Turn, state *S, message M) (reply any, err error)) Handler {
	return Handler{k.name, func(ctx context.Context, run *Run) (any, error) {
		lab, err := ownLab(run)
		if err != nil {
			return nil, Permanent(fmt.Errorf("%s is a kind of named actors: send one a message instead of submitting a job", k.name))
		}
		r := &runner[S, M]{do: do, run: run, lab: lab, stdout: run.Stdout(), stderr: run.Stderr(), running: map[string]bool{}, freed: make(chan struct{}, 1)}
		return nil, r.serve(ctx)
	}}
}

// Handle is the same as [ActorKind.Serve].
func (k ActorKind[S, M]) Handle(do func(t *Turn, state *S, message M) (reply any, err error)) Handler {
	return k.Serve(do)
}

// runner runs the turns of a kind's actors, those of each loan in a goroutine.
type runner[S, M any] struct {
	do             func(*Turn, *S, M) (any, error)
	run            *Run
	lab            jobs.ActorService
	stdout, stderr io.Writer
	late           sync.WaitGroup // the goroutines that commit late loans

	mu      sync.Mutex
	running map[string]bool // by the loan's ID
	freed   chan struct{}   // signals that a loan has ended
}

// outcome is a loan that has ended.
type outcome struct {
	jobs.LoanCommit
	size int // approximately, in bytes
}

// serve exchanges commits for loans until the control plane needs the runner no longer.
func (r *runner[S, M]) serve(parent context.Context) error {
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	defer handler.OnWorkerStop(ctx, func() {
		_, _ = r.lab.ExchangeLoans(ctx, r.run.JobID, jobs.LoanRequest{Leaves: true}) // if this fails, the worker cancels ctx later
	})()
	for request := (jobs.LoanRequest{Number: 1}); ; request.Number++ {
		request.Want = r.awaitRoom(ctx)
		reply, err := r.lab.ExchangeLoans(ctx, r.run.JobID, request)
		if err != nil {
			stop(err)
		}
		if err != nil || reply.End {
			r.awaitLate(ctx)
			return context.Cause(ctx)
		}
		ended, n := r.start(ctx, &reply)
		timer := time.NewTimer(lateAfter)
		request.Commits = collect(ended, n, timer.C)
		if timer.Stop(); len(request.Commits) < n {
			late := n - len(request.Commits)
			r.late.Go(func() { r.commitLate(ctx, ended, late, stop) })
		}
	}
}

// awaitRoom returns how many more loans the runner can run, once that is not 0 or ctx has ended.
func (r *runner[S, M]) awaitRoom(ctx context.Context) int {
	for {
		r.mu.Lock()
		room := maxLoans - len(r.running)
		if r.mu.Unlock(); room > 0 || ctx.Err() != nil {
			return room
		}
		select {
		case <-r.freed:
		case <-ctx.Done():
		}
	}
}

// start starts the loans, and returns how many outcomes the channel will deliver.
func (r *runner[S, M]) start(ctx context.Context, reply *jobs.LoanReply) (_ <-chan outcome, n int) {
	ended := make(chan outcome, len(reply.Loans))
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range reply.Loans {
		lent := &reply.Loans[i]
		if r.running[lent.ID] { // a control plane that has restarted lends it again
			continue
		}
		r.running[lent.ID], n = true, n+1
		go r.newLoan(lent, reply).run(ctx, reply.Timeout.D(), func(o outcome) {
			r.mu.Lock()
			delete(r.running, lent.ID)
			r.mu.Unlock()
			retry.Wake(r.freed)
			ended <- o
		})
	}
	return ended, n
}

// collect returns up to n commits: those that have arrived by the deadline, as far as they fit a call.
func collect(ended <-chan outcome, n int, deadline <-chan time.Time) (commits []jobs.LoanCommit) {
	for size := 0; len(commits) < n && size < requestBytes; {
		select {
		case o := <-ended:
			commits, size = append(commits, o.LoanCommit), size+o.size
		case <-deadline:
			return commits
		}
	}
	return commits
}

// commitLate commits n loans as they end.
func (r *runner[S, M]) commitLate(ctx context.Context, ended <-chan outcome, n int, stop context.CancelCauseFunc) {
	for n > 0 {
		commits := collect(ended, 1, nil)
		commits = append(commits, collect(ended, len(ended), nil)...)
		n -= len(commits)
		if _, err := r.lab.ExchangeLoans(ctx, r.run.JobID, jobs.LoanRequest{Commits: commits}); err != nil {
			stop(err)
		}
	}
}

// awaitLate waits for the late loans. Once ctx has ended, it soon abandons those that ignore that, so that the others can be lent again.
func (r *runner[S, M]) awaitLate(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		r.late.Wait()
		close(done)
	}()
	select {
	case <-done:
		return
	case <-ctx.Done():
	}
	timer := time.NewTimer(stopPatience)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}
