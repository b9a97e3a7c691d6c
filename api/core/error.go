package core

import (
	"errors"
	"fmt"
)

// Code is the machine-readable class of an [Error]. It is stable across releases.
type Code string

// The error codes, with the HTTP status and CLI exit code of each.
const (
	CodeInvalid      Code = "invalid"       // 400, exit 2: the request can never succeed as it is
	CodeUnauthorized Code = "unauthorized"  // 401, exit 4: no valid credential
	CodeForbidden    Code = "forbidden"     // 403, exit 4: a valid credential of the wrong role
	CodeNotFound     Code = "not_found"     // 404, exit 3
	CodeConflict     Code = "conflict"      // 409, exit 5: the request conflicts with the recorded state
	CodeSuperseded   Code = "superseded"    // 409, exit 5: a later assignment has taken over
	CodeTooLarge     Code = "too_large"     // 413, exit 2
	CodeOverloaded   Code = "overloaded"    // 429, exit 6: try again later
	CodeInternal     Code = "internal"      // 500, exit 1: a bug
	CodeUnavailable  Code = "unavailable"   // 503, exit 6: temporarily unavailable; nothing was done
	CodeUnknown      Code = "unknown"       // 503 with outcome unknown, exit 6: the request may or may not have taken effect
	CodeDiskFull     Code = "disk_full"     // 507, exit 6: nothing was done
	CodeStale        Code = "stale_session" // 409, exit 5: the worker must register again
	CodeTurnFailed   Code = "turn_failed"   // 424, exit 1: an actor's turn failed and had no effect; the same key runs it again
)

// Error is an error that can cross process boundaries. It has a machine-readable code, a human-readable message,
// and a hint that suggests the next step.
type Error struct {
	Code    Code   `json:"code"`           // the class of the error, such as CodeNotFound; see ErrorCode
	Message string `json:"message"`        // what failed and why
	Hint    string `json:"hint,omitempty"` // the next step, or ""
}

// Error returns the message, followed by the hint when there is one.
func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Message
	}
	return e.Message + "; " + e.Hint
}

// Errorf returns an [Error] with a formatted message and no hint.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// WithHint returns a copy of e whose hint is formatted from format.
func (e *Error) WithHint(format string, args ...any) *Error {
	c := *e
	c.Hint = fmt.Sprintf(format, args...)
	return &c
}

// ErrorCode returns the code of the first [Error] in err's chain: "" for nil
// and [CodeInternal] for an error that carries none.
func ErrorCode(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeInternal
}

// AsError returns the first [Error] in err's chain, or wraps err as internal.
// It returns nil for nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: CodeInternal, Message: err.Error()}
}
