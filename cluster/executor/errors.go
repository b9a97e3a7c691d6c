package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/job"
)

// The failure kinds that the SDK itself reports. A handler may use any other; docs/actions/writing-an-executor.md
// lists those of the built-in executors.
const (
	KindError       = "error"         // an unclassified error
	KindTimeout     = "timeout"       // the attempt timed out
	KindPanic       = "panic"         // the handler panicked
	KindLost        = "executor_lost" // the executor died during the attempt; the effect may have happened
	KindStopped     = "executor_stopped"
	KindExpired     = "expired"     // the attempt could not start within its TTL
	KindUnsupported = "unsupported" // the handler does not support dry runs
	KindInvalid     = "invalid"     // the arguments are invalid
	KindBadResult   = "bad_result"  // the handler's result cannot be encoded as JSON, or is too large
)

// Failure is an error with the classification and retry advice that are reported for a failed attempt.
type Failure struct {
	Err   error
	Kind  string        // error category, such as not_found
	Final bool          // the action must not be retried
	After time.Duration // minimum delay before a retry; 0 leaves it to the retry policy

	result json.RawMessage // partial result that the handler returned with the error
}

// Error returns the text of the cause.
func (f *Failure) Error() string { return f.Err.Error() }

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Err }

// As lets a job's handler or a turn return a Failure in place of a [job.Verdict] with a [job.Error].
func (f *Failure) As(target any) bool {
	switch target := target.(type) {
	case **job.Verdict:
		*target = &job.Verdict{Err: f.Err, Permanent: f.Final, After: f.After}
		return true
	case **job.Error:
		if !errors.As(f.Err, target) && f.Kind != "" {
			*target = &job.Error{Code: f.Kind, Message: f.Err.Error()}
			return true
		}
	}
	return false
}

// Retryable marks err as retryable. The given duration is the minimum delay before the retry.
func Retryable(err error, after time.Duration) error {
	f := FailureOf(err)
	return &Failure{Err: err, Kind: f.Kind, After: after}
}

// Final marks err as non-retryable. kind is the error's category, such as not_found.
func Final(err error, kind string) error {
	return &Failure{Err: err, Kind: kind, Final: true}
}

// OfKind sets an error's kind. The retry policy decides whether to retry.
func OfKind(err error, kind string) error {
	return &Failure{Err: err, Kind: kind}
}

// Invalidf returns a non-retryable failure for invalid arguments.
func Invalidf(format string, args ...any) error {
	return Final(fmt.Errorf(format, args...), KindInvalid)
}

// finalCodes are the [entropy.Error] codes that a retry cannot fix.
var finalCodes = map[entropy.Code]bool{entropy.CodeInvalid: true, entropy.CodeUnauthorized: true, entropy.CodeForbidden: true,
	entropy.CodeNotFound: true, entropy.CodeConflict: true, entropy.CodeTooLarge: true}

// FailureOf classifies an error by kind and retryability. It also understands [job.Permanent], [job.RetryAfter] and
// [job.Error], whose code is the kind, and whose details are the failed action's result.
func FailureOf(err error) Failure {
	f := classify(err)
	if v, ok := errors.AsType[*job.Verdict](err); ok {
		f.Final, f.After = v.Permanent, v.After
	}
	if coded, ok := errors.AsType[*job.Error](err); ok {
		f.Kind, f.result = cmp.Or(coded.Code, f.Kind), coded.Details
	}
	return f
}

func classify(err error) Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		g := *f
		g.Err = err
		return g
	}
	if e, ok := errors.AsType[*entropy.Error](err); ok {
		return Failure{Err: err, Kind: string(e.Code), Final: finalCodes[e.Code]}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return Failure{Err: err, Kind: KindTimeout}
	}
	return Failure{Err: err, Kind: KindError}
}

// The cancellation causes of a handler's context.
var (
	errCanceled   = errors.New("the action was canceled")
	errSuperseded = errors.New("another attempt has taken over")
	errTimeout    = errors.New("the attempt timed out")
	errStopped    = errors.New("the executor is stopping")
)
