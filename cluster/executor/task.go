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
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Task is one attempt, as its handler sees it.
type Task struct {
	Order entropy.ActionOrder // what is to be done
	Event entropy.Event       // the envelope that it came in: entity, tags, correlation
	Log   *slog.Logger        // names the action and the attempt

	mu      sync.Mutex
	percent *float64
	message string
	output  []byte        // not told yet: the end of it
	written int64         // bytes of all output
	news    chan struct{} // has room for one: there is progress to tell
}

// ActionID returns the action's ID: the idempotency key of the effect.
func (t *Task) ActionID() string { return string(t.Order.ActionID) }

// DryRun reports whether to say what would be done, and to do nothing. A handler
// sees true only if it was registered with [DryRun].
func (t *Task) DryRun() bool { return t.Order.DryRun }

// Args decodes the arguments into v. Unknown fields are refused, because a
// misspelled argument must not be ignored. The error is final.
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

// Progress says how far the attempt is, from 0 to 100, and in words. Only the
// newest is told, and none is kept: call it as often as you like.
func (t *Task) Progress(percent float64, message string) {
	if percent != percent { // a NaN has no JSON
		percent = 0
	}
	p := min(max(percent, 0), 100)
	t.mu.Lock()
	t.percent, t.message = &p, human.Cut(message, entropy.MaxMessage)
	t.mu.Unlock()
	t.tell()
}

// tell has what is new told.
func (t *Task) tell() { retry.Wake(t.news) }

// Output returns where the work writes what people may read while it runs, as with
// entropy actions watch. It never fails. Of much at once the end is told, and the control
// plane keeps the last 16 KiB: what matters later belongs into the result.
func (t *Task) Output() io.Writer { return taskOutput{t} }

type taskOutput struct{ t *Task }

// Write implements [io.Writer].
func (o taskOutput) Write(p []byte) (int, error) {
	o.t.mu.Lock()
	o.t.written += int64(len(p))
	o.t.output = append(o.t.output, p...)
	if over := len(o.t.output) - entropy.MaxActionOutput; over > 0 {
		o.t.output = append(o.t.output[:0], o.t.output[over:]...)
	}
	o.t.mu.Unlock()
	o.t.tell()
	return len(p), nil
}

// word returns what is to be told of an attempt that runs. Output is told once, in whole
// runes; one that is not complete waits for its rest.
func (t *Task) word() entropy.ActionReport {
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
	r := entropy.ActionReport{Percent: t.percent, Message: t.message, Output: string(t.output[:whole])}
	t.output = append(t.output[:0], t.output[whole:]...)
	if r.Output != "" {
		r.Written = t.written - int64(len(t.output))
	}
	return r
}

// lastOutput has the end of the output told before the end of the attempt: afterwards
// nobody would listen. It does not wait for long.
func (r *run) lastOutput(ctx context.Context, a *attempt, t *Task) {
	t.mu.Lock()
	left := len(t.output)
	t.mu.Unlock()
	if left == 0 {
		return
	}
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), max(2*r.conf.Resend, time.Second))
	defer done()
	if _, err := r.report(ctx, r.envelope(entropy.ActionProgressType, a.rec, t.word())); err != nil {
		a.log.Debug("the end of the output could not be told", slog.Any("error", err))
	}
}
