package handler

import (
	"errors"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// exitError is an error with instructions for the job's retry policy.
type exitError struct {
	error
	code      int
	permanent bool
	snooze    bool
	after     time.Duration
	value     string // see WithValue
}

func (e *exitError) Unwrap() error { return e.error }

// mark wraps err in an exitError, which the callback then modifies. If err already wraps an exitError, the new one
// starts with the same code, permanent and after fields, but not its snooze flag.
func mark(err error, set func(*exitError)) error {
	if err == nil {
		err = errors.New("the handler failed without giving an error")
	}
	marked := &exitError{error: err, code: 1}
	if inner, ok := errors.AsType[*exitError](err); ok {
		marked.code, marked.permanent, marked.after = inner.code, inner.permanent, inner.after
	}
	set(marked)
	return marked
}

// Permanent marks an error that fails the job without a retry.
func Permanent(err error) error {
	return mark(err, func(e *exitError) { e.permanent, e.after = true, 0 })
}

// RetryAfter marks an error after which the next attempt waits for d.
func RetryAfter(err error, d time.Duration) error {
	return mark(err, func(e *exitError) { e.permanent, e.after = false, d })
}

// WithValue marks an error with the JSON value that the job gets as its result if it fails with this error.
func WithValue(err error, value []byte) error {
	return mark(err, func(e *exitError) { e.value = string(value) })
}

// Snooze wraps an error so that the attempt does not count toward the retry limit, and the next one starts after d.
// Its message is shown only if the job fails because of it.
func Snooze(err error, d time.Duration) error {
	return &exitError{error: err, code: jobs.ExitSnooze, after: d, snooze: true}
}
