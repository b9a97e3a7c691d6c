package executor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Task is one attempt, as its handler sees it.
type Task struct {
	Order actions.ActionOrder // the command, its arguments and its limits
	Event entropy.Event       // the envelope that it came in: entity, tags, correlation
	Log   *slog.Logger        // annotated with the action and the attempt

	mu      sync.Mutex
	percent *float64
	message string
	output  []byte        // tail of the output that has not been reported yet
	written int64         // total bytes of output
	news    chan struct{} // signaled when there is progress or output to report
}

// ActionID returns the action's ID. It is the same for all attempts, so use it as the idempotency key for side effects.
func (t *Task) ActionID() string { return string(t.Order.ActionID) }

// DryRun reports whether the handler should only describe what it would do, without side effects. It is true only
// for handlers registered with [DryRun].
func (t *Task) DryRun() bool { return t.Order.DryRun }

// Args decodes the arguments into v. Unknown fields are refused, because a misspelled argument must not be ignored. The
// returned error is not retryable.
func (t *Task) Args(v any) error {
	raw := t.Order.Args
	if len(raw) == 0 || string(raw) == "null" {
		raw = json.RawMessage("{}")
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err == nil {
		if _, more := d.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("there is more than one value")
		}
	}
	if err != nil {
		return Final(fmt.Errorf("the arguments of %s: %w", t.Order.Command, err), KindInvalid)
	}
	return nil
}

// Progress reports the attempt's progress as a percentage from 0 to 100 and a message. Only the latest update is sent
// and updates are not stored, so it can be called at any rate.
func (t *Task) Progress(percent float64, message string) {
	if percent != percent { // NaN cannot be encoded as JSON
		percent = 0
	}
	p := min(max(percent, 0), 100)
	t.mu.Lock()
	t.percent, t.message = &p, human.Cut(message, jobs.MaxMessage)
	t.mu.Unlock()
	t.notify()
}

// notify wakes the goroutine that sends progress reports.
func (t *Task) notify() { retry.Wake(t.news) }

// Output returns a writer for live output, which users can follow with entropy actions watch. Writes never fail. Only
// the tail of a large burst is sent, and the control plane keeps the last 16 KiB. Put anything that must be preserved
// in the result.
func (t *Task) Output() io.Writer { return taskOutput{t} }

type taskOutput struct{ t *Task }

// Write implements [io.Writer].
func (o taskOutput) Write(p []byte) (int, error) {
	o.t.mu.Lock()
	o.t.written += int64(len(p))
	o.t.output = append(o.t.output, p...)
	if over := len(o.t.output) - actions.MaxActionOutput; over > 0 {
		o.t.output = append(o.t.output[:0], o.t.output[over:]...)
	}
	o.t.mu.Unlock()
	o.t.notify()
	return len(p), nil
}

// progressReport builds a progress report and consumes the pending output. It holds back an incomplete UTF-8 sequence until the
// rest is written.
func (t *Task) progressReport() actions.ActionReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	whole := len(t.output)
	for n := 1; n < utf8.UTFMax && n <= len(t.output); n++ {
		if b := t.output[len(t.output)-n]; utf8.RuneStart(b) {
			if !utf8.FullRune(t.output[len(t.output)-n:]) {
				whole -= n
			}
			break
		}
	}
	r := actions.ActionReport{Percent: t.percent, Message: t.message, Output: string(t.output[:whole])}
	t.output = append(t.output[:0], t.output[whole:]...)
	if r.Output != "" {
		r.Written = t.written - int64(len(t.output))
	}
	return r
}

// lastOutput sends any remaining output. It must precede the result, because the control plane ignores output that
// arrives later. It waits only briefly for the reply.
func (r *run) lastOutput(ctx context.Context, a *attempt, t *Task) {
	t.mu.Lock()
	left := len(t.output)
	t.mu.Unlock()
	if left == 0 {
		return
	}
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), max(2*r.conf.Resend, time.Second))
	defer done()
	if _, err := r.report(ctx, r.envelope(actions.ActionProgressType, a.rec, t.progressReport())); err != nil {
		a.log.Debug("the end of the output could not be told", slog.Any("error", err))
	}
}
