package condition

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// timeout is how long a check may take.
	timeout = 30 * time.Second
	// recheckInterval is the longest time between two runs of a failing check.
	recheckInterval = 5 * time.Second
	// minInterval is the shortest time between two runs of a check.
	minInterval = time.Second
)

// Watch runs one health check periodically. It is safe for concurrent use.
type Watch struct {
	subject  string
	interval time.Duration
	check    func(ctx context.Context, failing bool) string
	wake     chan struct{}
	reason   atomic.Pointer[string]
	began    atomic.Pointer[time.Time] // start time of the running check, or nil
}

// NewWatch returns a watch that is not running yet. The subject, such as "its health check", names the check in the
// message that is reported if the check hangs.
func NewWatch(subject string, interval time.Duration, check func(ctx context.Context, failing bool) string) *Watch {
	return &Watch{subject: subject, interval: interval, check: check, wake: make(chan struct{}, 1)}
}

// Reason returns why the latest check failed, or "" if it passed. The boolean is false until the first check has
// finished or timed out.
func (w *Watch) Reason() (reason string, known bool) {
	if r := w.reason.Load(); r != nil {
		return *r, true
	}
	return "", false
}

// ReasonWithin returns the newest result, but also reports a check that has been running for longer than limit.
func (w *Watch) ReasonWithin(limit time.Duration) string {
	reason, _ := w.Reason()
	if began := w.began.Load(); reason == "" && began != nil && time.Since(*began) > limit {
		return w.hangs(limit)
	}
	return reason
}

func (w *Watch) hangs(limit time.Duration) string {
	return w.subject + " hangs: no answer within " + limit.String()
}

// Wake runs the check without waiting for its next interval.
func (w *Watch) Wake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Run repeats the check until ctx ends, and calls changed with each new reason.
func (w *Watch) Run(ctx context.Context, changed func(reason string)) {
	for ctx.Err() == nil {
		w.runOnce(ctx, changed)
		earliest, interval := time.Now().Add(minInterval), w.interval
		if reason, _ := w.Reason(); reason != "" {
			interval = min(interval, recheckInterval)
		}
		wait(ctx, interval, w.wake)
		wait(ctx, time.Until(earliest), nil)
	}
}

// runOnce runs the check once. If the check hangs, runOnce reports that and keeps waiting, so that hung checks do not pile up.
func (w *Watch) runOnce(ctx context.Context, changed func(string)) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	w.began.Store(new(time.Now()))
	defer w.began.Store(nil)
	before, _ := w.Reason()
	result := make(chan string, 1)
	go func() {
		defer close(result)
		result <- w.check(limited, before != "")
	}()
	var reason string
	select {
	case reason = <-result:
	case <-limited.Done():
	}
	if ctx.Err() != nil {
		return
	}
	if limited.Err() != nil {
		reason = w.hangs(timeout)
	}
	if w.reason.Store(&reason); reason != before {
		changed(reason)
	}
	select {
	case <-result:
	case <-ctx.Done():
	}
}

func wait(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
}
