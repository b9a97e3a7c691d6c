// Package handler runs one attempt of a Go handler and converts its result into a completion. A worker and entropytest
// both use it, so that a handler behaves in a test as it does in production. It needs no disk and builds on every
// system.
package handler

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Attempt is one run of a handler. Term may be called from any goroutine.
type Attempt struct {
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu     sync.Mutex
	ended  bool
	reason entropy.Reason // set by the first Term
}

// NewAttempt returns an attempt that has not started.
func NewAttempt() *Attempt {
	ctx, cancel := context.WithCancelCause(context.Background())
	return &Attempt{ctx: ctx, cancel: cancel}
}

// Term cancels the handler's context. Only the first reason counts, and it is ignored after [Attempt.End].
func (a *Attempt) Term(reason entropy.Reason) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended || a.reason != "" {
		return
	}
	a.reason = reason
	a.cancel(fmt.Errorf("the job was asked to stop: %s", reason))
}

// Call runs the handler, unless the attempt was already stopped, and records its result or
// error in c. The stack trace of a panic goes to the writer that stderr returns.
// If the handler calls [runtime.Goexit], Call records a failure and does not return.
func (a *Attempt) Call(c *jobs.Completion, do func(context.Context) (any, error), stderr func() io.Writer) {
	if a.ctx.Err() != nil {
		return
	}
	var result []byte
	err := errors.New("the handler did not return: it called runtime.Goexit, as t.Fatal does")
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the handler panicked: %v (the stack trace is in its standard error)", p)
			_, _ = fmt.Fprintf(stderr(), "panic: %v\n\n%s", p, debug.Stack()) // never fails
		}
		if err != nil {
			fail(c, err)
		}
	}()
	if result, err = encode(do(a.ctx)); err != nil {
		return
	}
	c.Outcome, c.Result = jobs.OutcomeSucceeded, result
}

// encode returns a handler's result as JSON. If it cannot, another attempt would only repeat the handler's side effects.
func encode(result any, err error) ([]byte, error) {
	if err != nil || result == nil {
		return nil, err
	}
	b, err := lossless.Marshal("handler's result", result)
	if err != nil {
		return nil, Permanent(err)
	}
	if len(b) > jobs.MaxResult {
		return nil, Permanent(fmt.Errorf("the handler's result has %d bytes, at most %d are allowed; write an artifact instead", len(b), jobs.MaxResult))
	}
	return b, nil
}

// End ends the attempt. If it was stopped, the reason replaces the outcome in c.
func (a *Attempt) End(c *jobs.Completion, runTimeout entropy.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	a.cancel(nil)
	switch {
	case a.reason == entropy.ReasonTimeout:
		c.Outcome, c.Reason, c.Result = jobs.OutcomeFailed, a.reason, nil
		c.Message = "it exceeded its run timeout of " + runTimeout.String()
	case a.reason != "":
		c.Outcome, c.Reason, c.Result = jobs.OutcomeStopped, a.reason, nil
		c.Message = "stopped by the worker: " + string(a.reason)
	}
}

func fail(c *jobs.Completion, err error) {
	code := 1
	if e, ok := errors.AsType[*exitError](err); ok {
		code, c.Permanent, c.Snooze, c.RetryAfter = e.code, e.permanent, e.snooze, entropy.Duration(max(e.after, 0))
		if e.value != "" && len(e.value) <= jobs.MaxResult {
			c.Result = []byte(e.value)
		}
	}
	c.Outcome, c.Reason, c.ExitCode, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, &code, Cut(err.Error())
}

// Cut shortens a message to [jobs.MaxMessage] bytes.
func Cut(s string) string { return human.Ellipsis(s, jobs.MaxMessage) }
