package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/nats-io/nats.go"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// Handler carries out one attempt. It must return promptly once ctx is done, which happens when the attempt times out,
// the action is canceled or the executor stops. The result is encoded as JSON. An error or a panic fails the attempt;
// see [Retryable] and [Final].
type Handler func(ctx context.Context, t *Task) (result any, err error)

// Option configures a handler.
type Option func(*handler)

// DryRun declares that a handler checks [Task.DryRun], and has no side effects when it is set. Without this option, a
// dry run fails as unsupported.
func DryRun() Option { return func(h *handler) { h.dryRun = true } }

// Repeatable declares that a handler is idempotent per action, so it may be called again for the same attempt. After
// the executor crashes or restarts, the attempt is resumed instead of being reported as lost.
func Repeatable() Option { return func(h *handler) { h.repeatable = true } }

// Apart lets a command run up to n handlers at once, which do not count against Config.Slots. Use it for a handler that
// waits for other actions, because those may need a slot of the same executor.
func Apart(n int) Option { return func(h *handler) { h.slots = newSlots(n) } }

// Describe sets the one-line description of a command that requesters see.
func Describe(text string) Option { return func(h *handler) { h.description = text } }

// Arguments derives a command's argument schema from the struct type T. Fields without omitempty are required, and
// the jsonschema tag describes a field. Requests that do not match are rejected before they reach an executor.
func Arguments[T any]() Option {
	schema, err := jsonschema.For[T](nil)
	return func(h *handler) {
		if err == nil {
			h.arguments, err = json.Marshal(schema)
		}
		h.wrong = err
	}
}

// Join combines several options into one.
func Join(all ...Option) Option {
	return func(h *handler) {
		for _, o := range all {
			o(h)
		}
	}
}

// Schema is like [Arguments], but takes a JSON Schema.
func Schema(schema json.RawMessage) Option { return func(h *handler) { h.arguments = schema } }

// Registry accepts handlers. [Executor] implements it.
type Registry interface {
	Handle(command string, fn Handler, opts ...Option)
}

type handler struct {
	command    string
	run        Handler
	dryRun     bool
	repeatable bool
	slots      *slots // nil means the executor's shared slots

	description string
	arguments   json.RawMessage // a JSON Schema, or nil if unspecified
	wrong       error
}

// Executor carries out the commands that it has handlers for.
type Executor struct {
	conf     Config
	handlers map[string]*handler
	wrong    []error
}

// New returns an executor. [Executor.Run] reports any errors in conf.
func New(conf Config) *Executor {
	return &Executor{conf: conf.withDefaults(), handlers: map[string]*handler{}}
}

// Handle registers the handler for a command. It must be called before [Executor.Run], which reports any
// registration errors.
func (e *Executor) Handle(command string, fn Handler, opts ...Option) {
	h := &handler{command: command, run: fn}
	for _, o := range opts {
		o(h)
	}
	switch err := actions.ValidateCommand(command); {
	case err != nil:
		e.wrong = append(e.wrong, err)
	case h.wrong != nil:
		e.wrong = append(e.wrong, fmt.Errorf("the arguments of %s: %w", command, h.wrong))
	case fn == nil:
		e.wrong = append(e.wrong, fmt.Errorf("the command %s has no function", command))
	case e.handlers[command] != nil:
		e.wrong = append(e.wrong, fmt.Errorf("the command %s has two handlers", command))
	default:
		e.handlers[command] = h
	}
}

// Commands returns the commands that have handlers, sorted by name.
func (e *Executor) Commands() []string { return slices.Sorted(maps.Keys(e.handlers)) }

// run holds the state of one call to Run.
type run struct {
	*link
	spool *spool
	slots *slots
	log   *slog.Logger

	work       context.Context         // the handlers' context; outlives Run's context by the grace period
	stop       context.CancelCauseFunc // cancels the work context
	running    sync.WaitGroup          // running handlers
	delivering sync.WaitGroup          // unacknowledged results

	mu       sync.Mutex
	attempts map[actions.AttemptID]*attempt
}

// Run processes orders until ctx is done. It then waits up to Grace for running handlers, cancels the remaining ones
// and waits up to Grace for those, and finally waits up to Grace for results to be acknowledged. The next Run on the
// same spool reports any results that are left.
//
// Run returns nil when ctx is done, and keeps retrying while the server is unreachable. It returns an error only if
// retrying cannot help: the configuration is invalid ([entropy.CodeInvalid]), another process holds the spool
// ([entropy.CodeConflict]), or the credential lacks a required permission ([entropy.CodeForbidden]).
func (e *Executor) Run(ctx context.Context) error {
	if err := errors.Join(append(e.wrong, e.conf.validate())...); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "executor: %v", err)
	}
	sp, err := openSpool(e.conf.Spool)
	if err != nil {
		return err
	}
	defer sp.close()
	l, err := dial(e.conf)
	if err != nil {
		return err
	}
	defer l.close()
	r := &run{link: l, spool: sp, slots: newSlots(e.conf.Slots), attempts: map[actions.AttemptID]*attempt{},
		log: e.conf.Logger.With(slog.String("executor", e.conf.Name))}
	r.work, r.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	defer r.stop(errStopped)

	pulls, done := context.WithCancel(ctx)
	defer done()
	sub, err := l.nc.Subscribe("actions.verdict."+e.conf.Name, r.verdict)
	if err != nil {
		return fmt.Errorf("subscribe to verdicts: %w", err)
	}
	defer sub.Unsubscribe()
	go l.watch(r.work)
	r.replay(e.handlers)
	r.delivering.Go(func() { r.announce(pulls, e.handlers) })

	var pullers sync.WaitGroup
	for _, h := range e.handlers {
		pullers.Go(func() { r.pull(pulls, h) })
	}
	select {
	case <-ctx.Done():
		err = nil
	case err = <-l.failed:
	}
	done()
	pullers.Wait()
	r.finish(err != nil)
	return err
}

// finish waits for handlers to return and for results to be acknowledged. If the NATS connection has failed
// permanently, no acknowledgment can arrive, so it waits only for the handlers.
func (r *run) finish(broken bool) {
	r.interrupt()
	if !waitFor(&r.running, r.conf.Grace) {
		r.stop(errStopped)
		if !waitFor(&r.running, r.conf.Grace) {
			r.log.Error("a handler ignores its context; its attempt will be reported as lost by the next process")
		}
	}
	if !broken && !waitFor(&r.delivering, r.conf.Grace) {
		r.log.Warn("results were not acknowledged in time; they stay in the spool", slog.Int("attempts", len(r.spool.all())))
	}
}

func waitFor(g *sync.WaitGroup, limit time.Duration) bool {
	done := make(chan struct{})
	go func() { g.Wait(); close(done) }()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

// verdict handles the control plane's reply to a report. Any verdict may cancel the attempt.
func (r *run) verdict(msg *nats.Msg) {
	var v actions.ActionVerdict
	if err := json.Unmarshal(msg.Data, &v); err != nil {
		r.log.Warn("a verdict could not be read", slog.Any("error", err))
		return
	}
	r.dispatchVerdict(v)
	r.mu.Lock()
	a := r.attempts[v.AttemptID]
	r.mu.Unlock()
	if a == nil {
		return
	}
	switch {
	case v.Cancel:
		a.end(errCanceled)
	case v.Verdict == actions.ReportSuperseded:
		a.end(errSuperseded)
	}
}

// replay processes the spool left by an earlier process. It resends unacknowledged results, and resumes unfinished
// attempts or reports them as lost.
func (r *run) replay(handlers map[string]*handler) {
	for _, rec := range r.spool.all() {
		if h := handlers[rec.Order.Command]; rec.Result == nil && h != nil && h.repeatable {
			r.resume(h, rec)
			continue
		}
		if rec.Result == nil {
			f := Failure{Err: errors.New("the executor ended while the attempt ran; what it did is not known"), Kind: KindLost}
			rec = &record{Order: rec.Order, Event: rec.Event, Result: r.failed(rec, f, 0)}
			if err := r.spool.put(rec); err != nil {
				r.log.Error("could not write to the spool", slog.Any("error", err))
			}
		}
		r.log.Info("reporting what an earlier process left", slog.String("attempt", string(rec.Order.AttemptID)), slog.String("type", rec.Result.Type))
		r.deliver(rec)
	}
}

// deliver resends a result in the background until it is acknowledged, and then removes it from the spool.
func (r *run) deliver(rec *record) {
	if rec == nil {
		return
	}
	r.delivering.Go(func() {
		v, err := r.report(r.work, rec.Result)
		if err != nil {
			return // the result stays in the spool
		}
		if v.Verdict != actions.ReportAccepted {
			r.log.Info("a result was not taken", slog.String("attempt", string(rec.Order.AttemptID)),
				slog.String("type", rec.Result.Type), slog.String("verdict", v.Verdict), slog.String("why", v.Message))
		}
		if err := r.spool.forget(rec.Order.AttemptID); err != nil {
			r.log.Error("could not remove an acknowledged result", slog.Any("error", err))
		}
	})
}
