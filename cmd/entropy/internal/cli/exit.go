package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
)

// The exit codes that scripts rely on.
const (
	ExitOK          = 0
	ExitError       = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitNotAllowed  = 4
	ExitConflict    = 5
	ExitUnreachable = 6 // the control plane is unreachable, or the outcome is unknown
	ExitJobFailed   = 7
	ExitTimedOut    = 8
)

// exitCodes is the one place where an error's code becomes an exit code.
var exitCodes = map[entropy.Code]int{
	entropy.CodeInvalid:      ExitUsage,
	entropy.CodeTooLarge:     ExitUsage,
	entropy.CodeUnauthorized: ExitNotAllowed,
	entropy.CodeForbidden:    ExitNotAllowed,
	entropy.CodeNotFound:     ExitNotFound,
	entropy.CodeConflict:     ExitConflict,
	entropy.CodeSuperseded:   ExitConflict,
	entropy.CodeStale:        ExitConflict,
	entropy.CodeOverloaded:   ExitUnreachable,
	entropy.CodeUnavailable:  ExitUnreachable,
	entropy.CodeUnknown:      ExitUnreachable,
	entropy.CodeDiskFull:     ExitUnreachable,
	entropy.CodeInternal:     ExitError,
	entropy.CodeTurnFailed:   ExitError,
}

// FailsWith is a cobra annotation key for commands, such as "entropy run", that exit with their job's exit code. The
// annotation's value is the exit code to use when the command itself fails.
const FailsWith = "fails-with"

// Outcome is an error that reports a result, such as a failed job, through a specific exit code. It does not mean
// that the command itself failed.
type Outcome struct {
	Code    int
	Message string // printed to stderr unless empty
}

// Error implements error.
func (o Outcome) Error() string { return o.Message }

// UsageError reports an invalid command line.
type UsageError struct {
	Err     error
	Command *cobra.Command // the command whose usage is shown
}

// Error implements error.
func (e UsageError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e UsageError) Unwrap() error { return e.Err }

// Usagef returns an error for an invalid command line.
func Usagef(format string, args ...any) *entropy.Error {
	return entropy.Errorf(entropy.CodeInvalid, format, args...)
}

// fail prints err and its hint to stderr, and returns the exit code. It never prints a stack trace.
func (a *App) fail(ctx context.Context, err error) int {
	if cause, ok := errors.AsType[Signaled](context.Cause(ctx)); ok && (errors.Is(err, context.Canceled) || errors.Is(err, cause)) {
		return cause.ExitCode()
	}
	if o, ok := errors.AsType[Outcome](err); ok {
		if o.Message != "" {
			a.Notef("%s", Printable(o.Message))
		}
		return o.Code
	}
	message, hint := Describe(a.WithServiceAdvice(err))
	a.Notef("%s", message)
	if u, ok := errors.AsType[UsageError](err); ok && u.Command != nil {
		fmt.Fprintf(a.Stderr, "  usage: %s\n", UsageLine(u.Command))
	}
	if hint != "" {
		fmt.Fprintf(a.Stderr, "  next: %s\n", hint)
	}
	if a.failure != ExitOK {
		return a.failure
	}
	if u, ok := errors.AsType[UsageError](err); ok && entropy.ErrorCode(u.Err) == entropy.CodeInternal {
		return ExitUsage
	}
	if code, ok := exitCodes[entropy.ErrorCode(err)]; ok {
		return code
	}
	return ExitError
}

// Describe splits err into a message and a hint. If err wraps an [entropy.Error], the message keeps the wrapping text.
func Describe(err error) (message, hint string) {
	message = err.Error()
	if e, ok := errors.AsType[*entropy.Error](err); ok && e.Hint != "" {
		message = strings.Replace(message, "; "+e.Hint, "", 1)
		hint = e.Hint
	} else if u, ok := errors.AsType[UsageError](err); ok && u.Command != nil {
		hint = u.Command.CommandPath() + " --help"
	}
	return PrintableLines(message), PrintableLines(hint)
}

// Signaled is the cause of a context that was canceled by a signal.
type Signaled struct{ Signal syscall.Signal }

// Error implements error.
func (s Signaled) Error() string { return "stopped by " + s.Signal.String() }

// ExitCode follows the shell's convention: 128 plus the signal's number.
func (s Signaled) ExitCode() int { return 128 + int(s.Signal) }
