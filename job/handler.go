package job

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Handler does one kind of work at a worker. [Kind.Handle] makes one; fabric.Serve runs
// it.
type Handler struct {
	Name string
	Do   Func
}

// Func does a piece of work: what it returns is written as JSON and stored with the job.
type Func func(ctx context.Context, run *Run) (any, error)

// Handle returns the handler that does this kind of work by calling do. An error or a
// panic fails the attempt, and the job's retry policy decides about another; see
// [Permanent] and [RetryAfter]. The context ends when the job is to stop. Around are
// called around do, the first outermost: for logs, metrics or traces.
func (k Kind[In, Out]) Handle(do func(ctx context.Context, in In) (Out, error), around ...func(Func) Func) Handler {
	f := func(ctx context.Context, run *Run) (any, error) {
		var in In
		if len(run.Payload) > 0 {
			if err := json.Unmarshal(run.Payload, &in); err != nil {
				return nil, Permanent(fmt.Errorf("the input of %s is not a %T: %w", k.name, in, err))
			}
		}
		return do(ctx, in)
	}
	for _, wrap := range slices.Backward(around) {
		f = wrap(f)
	}
	return Handler{k.name, f}
}

// Files are what one run reads and writes at its worker.
type Files interface {
	InputDir() string             // the job's inputs; not to be changed
	ArtifactDir() (string, error) // every file left there becomes a result of the job
	Stdout() io.Writer
	Stderr() io.Writer
	Logger() *slog.Logger // writes to the job's standard error
	Report(entropy.Progress)
}

// Run is the attempt that a handler carries out; see [Current].
type Run struct {
	Files

	JobID   ID
	Attempt int // 1 for the first
	Payload json.RawMessage
	Env     map[string]string
	GPUs    []entropy.GPUShare // that are its own

	AssignmentID entropy.AssignmentID
	Own          Lab // uses an actor's token; nil in other jobs. See [Run.Lab]

	received atomic.Pointer[uint64] // number of the last message that Receive yielded
	ends     atomic.Pointer[uint64] // position of the last end that it yielded; nil unless it was asked for ends
	mu       sync.Mutex
	children map[string]int64 // how often equal work was asked for
	counters string           // of a command: the prefix of the files that count instead, for all its processes
}

type runKey struct{}

// With returns a context in which [Current] is r. Who calls a [Func] sets it.
func (r *Run) With(ctx context.Context) context.Context { return context.WithValue(ctx, runKey{}, r) }

// Current returns the attempt that is carried out in ctx, or nil outside of a handler.
func Current(ctx context.Context) *Run {
	r, _ := ctx.Value(runKey{}).(*Run)
	return r
}

// Progress says how far the handler is, for whoever looks at its job: done of total, and a
// few words. A total of 0 is one that nobody knows. It costs next to nothing, however often
// it is called, and nothing happens outside of a handler.
func Progress(ctx context.Context, done, total int64, note string) {
	if r := Current(ctx); r != nil {
		r.Report(entropy.Progress{Done: done, Total: total, Note: note})
	}
}

// childKey names a job that a handler asks for, so that the next attempt gets the same one.
// Outside of a handler there is none.
func (r *Run) childKey(spec *Spec) (string, error) {
	if r == nil {
		return "", nil
	}
	sum := hashOf(spec)
	n, err := r.count(sum)
	return fmt.Sprintf("%s/%s/%d", r.JobID, sum, n), err
}

// count returns how often the attempt has asked for the work with a hash, including this time.
func (r *Run) count(sum string) (int64, error) {
	if r.counters != "" {
		return countInFile(r.counters + sum)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.children == nil {
		r.children = map[string]int64{}
	}
	r.children[sum]++
	return r.children[sum], nil
}

// countInFile adds one to a counter that several processes share. An append is atomic, and
// leaves the offset after its own byte.
func countInFile(path string) (n int64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open the state of this attempt: %w", err)
	}
	if _, err = f.WriteString("."); err == nil {
		n, err = f.Seek(0, io.SeekCurrent)
	}
	return n, errors.Join(err, f.Close())
}

// TraceParent returns the attempt as W3C Trace Context has it, for spans of one's own to
// appear below it in the job's trace: extract it with OpenTelemetry's propagator under
// "traceparent".
func (r *Run) TraceParent() string {
	hash := func(name string) [32]byte { return sha256.Sum256([]byte("entropy:" + name)) }
	h := hash("job:" + string(r.JobID))
	trace := hex.EncodeToString(h[:16])
	if given := r.Env["TRACEPARENT"]; len(given) >= 35 { // whoever asked for the job has a trace
		trace = given[3:35]
	}
	h = hash(fmt.Sprintf("job:%s/run:%d", r.JobID, r.Attempt))
	return "00-" + trace + "-" + hex.EncodeToString(h[16:24]) + "-01"
}

// Verdict is an error that says more than that an attempt has failed.
type Verdict struct {
	Err       error
	Permanent bool          // another attempt would not cure it
	After     time.Duration // how long the next one waits; 0 leaves it to the retry policy
	Snooze    bool          // the attempt is not spent; see [Snooze]
}

// Error returns the message of the error.
func (v *Verdict) Error() string { return v.Err.Error() }

// Unwrap returns the error.
func (v *Verdict) Unwrap() error { return v.Err }

// Permanent marks an error that another attempt would not cure: the job fails.
func Permanent(err error) error { return &Verdict{Err: err, Permanent: true} }

// RetryAfter marks an error after which the next attempt waits for d, at most a day. It spends an
// attempt; [Snooze] does not.
func RetryAfter(err error, d time.Duration) error { return &Verdict{Err: err, After: d} }
