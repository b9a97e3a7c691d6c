package job

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Handler runs one kind of job on a worker. Create it with [Kind.Handle] and run it with fabric.Serve.
type Handler struct {
	Name string
	Do   Func
}

// Func runs one attempt of a job. Its result is encoded as JSON and stored with the job.
type Func func(ctx context.Context, run *Run) (any, error)

// Handle returns a handler that runs jobs of this kind by calling the given function. An error or panic fails the
// attempt, and the job's retry policy then applies; see [Permanent] and [RetryAfter]. The context is canceled when the
// job should stop. The around functions are middleware for logs, metrics or traces; the first is outermost.
func (k Kind[In, Out]) Handle(do func(ctx context.Context, in In) (Out, error), around ...func(Func) Func) Handler {
	f := func(ctx context.Context, run *Run) (any, error) {
		var in In
		if len(run.Payload) > 0 {
			if err := lossless.Unmarshal(run.Payload, &in); err != nil {
				wrong := fmt.Errorf("the input of %s is not a %T: %w", k.name, in, err)
				return nil, &Verdict{Err: wrong, Permanent: !lossless.IsUnknownField(err)} // a newer worker may know the field
			}
		}
		return do(ctx, in)
	}
	for _, wrap := range slices.Backward(around) {
		f = wrap(f)
	}
	return Handler{k.name, f}
}

// Files gives an attempt access to its inputs and outputs on the worker.
type Files interface {
	InputDir() string             // the job's inputs; read-only
	ArtifactDir() (string, error) // files written here become the job's artifacts
	Stdout() io.Writer
	Stderr() io.Writer
	Logger() *slog.Logger // writes to the job's standard error
	Report(jobs.Progress)
}

// Run describes the attempt that a handler is running; see [Current].
type Run struct {
	Files

	JobID   ID
	Attempt int // 1 for the first
	Payload json.RawMessage
	Env     map[string]string
	GPUs    []jobs.GPUShare // GPUs allocated to the attempt

	AssignmentID entropy.AssignmentID
	Own          Lab // authenticated with the actor's token; nil for other jobs. See [Run.Lab]

	received atomic.Pointer[uint64] // number of the last message that Receive yielded
	ends     atomic.Pointer[uint64] // position of the last notice of a child's end that Receive yielded; nil unless Ends was used
	children childkey.Counts
}

type runKey struct{}

// With returns a context in which [Current] returns r. The caller of a [Func] must pass such a context.
func (r *Run) With(ctx context.Context) context.Context {
	ctx = childkey.With(ctx, childkey.Attempt{JobID: r.JobID, AssignmentID: r.AssignmentID, Counts: &r.children})
	return context.WithValue(ctx, runKey{}, r)
}

// Current returns the running attempt from ctx, or nil outside a handler.
func Current(ctx context.Context) *Run {
	r, _ := ctx.Value(runKey{}).(*Run)
	return r
}

// Progress reports how many units of work the handler has finished, out of a total, with a short note. A total of 0
// means unknown. Progress is cheap enough to call often, and does nothing outside a handler.
func Progress(ctx context.Context, done, total int64, note string) {
	if r := Current(ctx); r != nil {
		r.Report(jobs.Progress{Done: done, Total: total, Note: note})
	}
}

// TraceParent returns the attempt's W3C Trace Context value. To nest your own spans under the attempt, pass it to an
// OpenTelemetry propagator as "traceparent".
func (r *Run) TraceParent() string {
	hash := func(name string) [32]byte { return sha256.Sum256([]byte("entropy:" + name)) }
	h := hash("job:" + string(r.JobID))
	trace := hex.EncodeToString(h[:16])
	if given := r.Env["TRACEPARENT"]; len(given) >= 35 { // continue the submitter's trace
		trace = given[3:35]
	}
	h = hash(fmt.Sprintf("job:%s/run:%d", r.JobID, r.Attempt))
	return "00-" + trace + "-" + hex.EncodeToString(h[16:24]) + "-01"
}

// Verdict wraps a handler's error with instructions for retrying the job.
type Verdict struct {
	Err       error
	Permanent bool          // do not retry
	After     time.Duration // delay before the next attempt; 0 uses the retry policy
	Snooze    bool          // do not count the attempt as a failure; see [Snooze]
}

// Error returns the message of the wrapped error.
func (v *Verdict) Error() string { return v.Err.Error() }

// Unwrap returns the wrapped error.
func (v *Verdict) Unwrap() error { return v.Err }

// Permanent wraps err so that the job or action fails without a retry, or a turn rejects its message. To give the caller a
// code and details, wrap an [Error].
func Permanent(err error) error { return &Verdict{Err: err, Permanent: true} }

// RetryAfter wraps err so that the next attempt waits for d, at most a day. Unlike [Snooze], it counts as a failure.
func RetryAfter(err error, d time.Duration) error { return &Verdict{Err: err, After: d} }
