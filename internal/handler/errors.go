package handler

import (
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
)

// exitError is an error with instructions for the job's retry policy.
type exitError struct {
	error
	code      int
	permanent bool
	snooze    bool
	after     time.Duration
}

func (e *exitError) Unwrap() error { return e.error }

func exitCode(err error) int {
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code
	}
	return 1
}

// Permanent marks an error that fails the job without a retry.
func Permanent(err error) error { return &exitError{error: err, code: exitCode(err), permanent: true} }

// WithExitCode gives an error an exit code other than 1.
func WithExitCode(err error, code int) error { return &exitError{error: err, code: code} }

// RetryAfter marks an error after which the next attempt waits for d.
func RetryAfter(err error, d time.Duration) error {
	return &exitError{error: err, code: exitCode(err), after: d}
}

// Snooze marks an error that ends the attempt without spending one. Its message is shown only
// if the job fails because of it.
func Snooze(err error, d time.Duration) error {
	return &exitError{error: err, code: entropy.ExitSnooze, after: d, snooze: true}
}
