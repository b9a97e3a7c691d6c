package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// attempt is an action attempt that this process is handling.
type attempt struct {
	rec *record
	h   *handler
	log *slog.Logger

	mu     sync.Mutex
	bound  bool                    // the control plane has assigned the attempt to this process
	cancel context.CancelCauseFunc // cancels the handler; nil until it starts
	cause  error                   // reason for the cancellation
}

// end cancels the attempt. Only the first reason is kept.
func (a *attempt) end(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cause == nil {
		a.cause = why
	}
	if a.cancel != nil {
		a.cancel(a.cause)
	}
}

// takeOrder processes one order, from its arrival until its result is spooled. The "wait" argument is the consumer's
// AckWait: how long NATS waits for an ACK or an in-progress signal.
func (r *run) takeOrder(h *handler, msg jetstream.Msg, wait time.Duration) {
	arrived := time.Now()
	rec, err := decode(msg.Data(), h.command)
	if err != nil {
		r.log.Error("cannot parse an order", slog.String("command", h.command), slog.Any("error", err))
		msg.TermWithReason("not understood: " + err.Error())
		return
	}
	a := &attempt{rec: rec, h: h, log: r.logOf(rec)}
	if !r.hold(a, msg) {
		return
	}
	defer r.drop(a)
	if wait <= 0 {
		wait = ackWait
	}
	if !r.bind(a, msg, wait, arrived.Add(time.Duration(rec.Order.RemainingMS)*time.Millisecond)) {
		return
	}
	r.deliver(r.carryOut(a))
}

// hold registers an attempt as active. It returns false if the attempt is already active or has a spooled result,
// which means that the order was redelivered after a lost ACK.
func (r *run) hold(a *attempt, msg jetstream.Msg) bool {
	id := a.rec.Order.AttemptID
	r.mu.Lock()
	old := r.attempts[id]
	begun := r.spool.has(id)
	if old == nil && !begun {
		r.attempts[id] = a
	}
	r.mu.Unlock()
	if old == nil && !begun {
		return true
	}
	if old != nil {
		old.mu.Lock()
		begun = begun || old.bound
		old.mu.Unlock()
	}
	if begun {
		a.log.Debug("an order came again")
		msg.Ack()
	}
	return false // if no ACK was sent here, the goroutine that handles the first copy sends it
}

func (r *run) drop(a *attempt) {
	r.mu.Lock()
	delete(r.attempts, a.rec.Order.AttemptID)
	r.mu.Unlock()
}

// bind asks the control plane to assign the attempt to this process, and reports whether it did. It retries until the
// deadline, and meanwhile tells NATS that the order is in progress. During shutdown it keeps waiting for the grace
// period, because the attempt may already be assigned to this process, and then no other executor could run it.
func (r *run) bind(a *attempt, msg jetstream.Msg, wait time.Duration, deadline time.Time) bool {
	asking, done := context.WithDeadlineCause(r.work, deadline, errTimeout)
	defer done()
	go func() {
		tick := time.NewTicker(max(wait/3, 10*time.Millisecond))
		defer tick.Stop()
		for {
			select {
			case <-asking.Done():
				return
			case <-tick.C:
				msg.InProgress()
			}
		}
	}()
	v, err := r.report(asking, r.envelope(actions.ActionAcceptedType, a.rec, actions.ActionReport{}))
	switch {
	case errors.Is(err, errTimeout):
		// The attempt may have been assigned to this process, with only the reply lost. Report a failure, so that the
		// control plane does not have to wait for a timeout.
		r.ack(a, msg)
		f := Failure{Err: errors.New("no verdict came within the TTL"), Kind: KindExpired}
		rec := &record{Order: a.rec.Order, Event: a.rec.Event, Result: r.failed(a.rec, f, 0)}
		if err := r.spool.put(rec); err != nil {
			a.log.Error("could not write to the spool", slog.Any("error", err))
		}
		r.deliver(rec)
		return false
	case err != nil: // shutting down; let another executor take the order
		msg.Nak()
		return false
	case v.Verdict != actions.ReportAccepted:
		a.log.Info("the order is not ours", slog.String("verdict", v.Verdict), slog.String("why", v.Message))
		r.ack(a, msg)
		return false
	}
	a.mu.Lock()
	a.bound = true
	a.mu.Unlock()
	r.running.Go(func() { r.ack(a, msg) }) // no need to wait: a redelivery is recognized as a duplicate
	return true
}

// ack acknowledges an order and waits for NATS to confirm. If that fails, the order is redelivered and recognized as
// a duplicate.
func (r *run) ack(a *attempt, msg jetstream.Msg) {
	ctx, done := context.WithTimeout(r.work, callTimeout)
	defer done()
	if err := msg.DoubleAck(ctx); err != nil {
		a.log.Warn("an ACK was not confirmed", slog.Any("error", err))
	}
}

// carryOut runs the handler of an attempt that was assigned to this process, writes the result to the spool and returns
// it. It returns nil if the attempt was interrupted and the next process will resume it.
func (r *run) carryOut(a *attempt) *record {
	rec := &record{Order: a.rec.Order, Event: a.rec.Event}
	if rec.Order.DryRun && !a.h.dryRun {
		f := Failure{Err: fmt.Errorf("%s does not support dry runs", a.h.command), Kind: KindUnsupported, Final: true}
		rec.Result = r.failed(rec, f, 0)
		r.spoolResult(a, rec)
		return rec
	}
	// Record the start first, so that after a crash the next process knows that the handler may have run, and does
	// not treat the attempt as new.
	if err := r.spool.put(a.rec); err != nil {
		rec.Result = r.failed(rec, Failure{Err: err, Kind: KindError}, 0)
		r.spoolResult(a, rec)
		return rec
	}
	ctx, cancel := context.WithCancelCause(r.work)
	defer cancel(nil)
	if ms := rec.Order.TimeoutMS; ms > 0 {
		var done context.CancelFunc
		ctx, done = context.WithTimeoutCause(ctx, time.Duration(ms)*time.Millisecond, errTimeout)
		defer done()
	}
	a.mu.Lock()
	a.cancel = cancel
	cause := a.cause
	a.mu.Unlock()
	if cause != nil { // the attempt was canceled before it started
		cancel(cause)
	}
	t := &Task{Order: rec.Order, Event: rec.Event, Log: a.log, news: make(chan struct{}, 1)}

	answered, enough := r.reportStart(a)
	telling := make(chan struct{})
	ended := make(chan struct{})
	go func() { defer close(telling); r.heartbeat(ctx, ended, a, t) }()
	begin := time.Now()
	var result any
	var err error
	if cause == nil {
		result, err = call(ctx, a, t)
	} else {
		err = cause
	}
	took := time.Since(begin)
	close(ended)
	<-telling
	if a.interrupted(ctx, err) {
		enough()
		return nil
	}
	r.lastOutput(ctx, a, t)
	rec.Result = r.outcome(ctx, a, rec, result, err, took)
	r.spoolResult(a, rec) // overlaps with the wait for the start report's reply
	r.awaitStartReply(ctx, answered)
	enough()
	return rec
}

// spoolResult writes an attempt's result to the spool.
func (r *run) spoolResult(a *attempt, rec *record) {
	if err := r.spool.put(rec); err != nil {
		a.log.Error("the result is kept in memory only", slog.Any("error", err))
	}
}

// reportStart reports the attempt's start in the background, while the handler runs. The returned channel is closed
// when the control plane replies or reporting stops. The returned function stops the retries.
func (r *run) reportStart(a *attempt) (answered <-chan struct{}, enough context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.work)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := r.report(ctx, r.envelope(actions.ActionStartedType, a.rec, actions.ActionReport{})); err != nil {
			a.log.Debug("that the attempt started was not answered", slog.Any("error", err))
		}
	}()
	return done, cancel
}

// awaitStartReply briefly waits for the reply to the start report, so that the journal records the start before the result.
// The wait is short because the result alone is sufficient.
func (r *run) awaitStartReply(ctx context.Context, answered <-chan struct{}) {
	if ctx.Err() != nil {
		return
	}
	t := time.NewTimer(max(2*r.conf.Resend, time.Second))
	defer t.Stop()
	select {
	case <-answered:
	case <-ctx.Done():
	case <-t.C:
	}
}

// defaultReportInterval is how often an attempt reports progress if it requires no heartbeat. Such reports are still
// needed: if the message that cancels the attempt is lost, the reply to the next report repeats the cancellation.
const defaultReportInterval = 30 * time.Second

// heartbeat reports an attempt's liveness and progress three times per heartbeat interval, and whenever the handler
// has an update, up to ten times a second. It stops when the handler returns or ctx is done, so that a handler that
// ignores its timeout does not look alive.
func (r *run) heartbeat(ctx context.Context, ended <-chan struct{}, a *attempt, t *Task) {
	every := defaultReportInterval
	if ms := a.rec.Order.HeartbeatMS; ms > 0 {
		every = max(time.Duration(ms)*time.Millisecond/3, 10*time.Millisecond)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	const spacing = 100 * time.Millisecond
	var last time.Time
	var soon <-chan time.Time
	for {
		select {
		case <-ended:
			return
		case <-ctx.Done():
			return
		case <-t.news:
			if wait := spacing - time.Since(last); wait > 0 && !last.IsZero() {
				if soon == nil {
					soon = time.After(wait)
				}
				continue
			}
		case <-soon:
			soon = nil
		case <-tick.C:
		}
		last = time.Now()
		if err := r.publishProgress(r.envelope(actions.ActionProgressType, a.rec, t.progressReport())); err != nil {
			a.log.Debug("progress could not be told", slog.Any("error", err))
		}
	}
}

// call runs the handler; a panic becomes an error, and its stack is logged here
// and not reported.
func call(ctx context.Context, a *attempt, t *Task) (result any, err error) {
	defer func() {
		if p := recover(); p != nil {
			a.log.Error("the handler panicked", slog.Any("panic", p), slog.String("stack", string(debug.Stack())))
			result, err = nil, OfKind(fmt.Errorf("the handler panicked: %v", p), KindPanic)
		}
	}()
	return a.h.run(ctx, t)
}

// outcome builds the attempt's final report.
func (r *run) outcome(ctx context.Context, a *attempt, rec *record, result any, err error, took time.Duration) *entropy.Event {
	if err == nil {
		b, failure := encode(result)
		if failure != nil {
			return r.failed(rec, FailureOf(failure), took)
		}
		return r.envelope(actions.ActionSucceededType, rec, actions.ActionReport{Result: b, DurationMS: took.Milliseconds()})
	}
	f := FailureOf(err)
	if b, failure := encode(result); failure == nil && f.result == nil { // keep a partial result
		f.result = b
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errCanceled):
		return r.envelope(actions.ActionCanceledType, rec, actions.ActionReport{Message: human.Cut(err.Error(), jobs.MaxMessage), DurationMS: took.Milliseconds()})
	case errors.Is(cause, errTimeout) && !f.Final:
		f.Err, f.Kind = fmt.Errorf("%w: %w", errTimeout, err), KindTimeout
	case errors.Is(cause, errStopped) && errors.Is(err, context.Canceled):
		f.Err, f.Kind = errStopped, KindStopped
	}
	return r.failed(rec, f, took)
}

// maxResult limits the size of a handler's result, in bytes. It leaves 16 KiB for the rest of the report.
const maxResult = actions.MaxActionSize - 16<<10

func encode(result any) (json.RawMessage, error) {
	if result == nil {
		return nil, nil
	}
	b, err := json.Marshal(result)
	if err != nil {
		return nil, Final(fmt.Errorf("cannot encode the result as JSON: %w", err), KindBadResult)
	}
	if len(b) > maxResult {
		return nil, Final(fmt.Errorf("the result has %d bytes, at most %d are allowed", len(b), maxResult), KindBadResult)
	}
	return b, nil
}
