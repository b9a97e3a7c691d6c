// Package joberror defines the errors that tell a job's caller how it has failed. Package job exports them.
package joberror

import (
	"encoding/json"
	"fmt"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Failed is the error of a job that did not succeed.
type Failed struct {
	Job *jobs.Job
}

// Error describes how the job ended and why.
func (f *Failed) Error() string {
	why := f.Job.Message
	if why == "" {
		why = string(f.Job.Reason)
	}
	return fmt.Sprintf("job %s %s: %s", f.Job.ID, f.Job.State, why)
}

// Unwrap returns the [Error] that the job has failed with, or nil.
func (f *Failed) Unwrap() error { return Decode(f.Job.Result) }

// maxDetails limits the bytes of an error's details.
const maxDetails = 32 << 10

// Error is an error whose code and details reach the caller.
type Error struct {
	Code    string          `json:"code,omitempty"`
	Message string          `json:"message,omitempty"`
	Details json.RawMessage `json:"details,omitempty"`
}

// With returns a copy of e with details, which are encoded as JSON of at most 32 KiB. If they cannot be, the message says so.
func (e *Error) With(details any) *Error {
	encoded, err := lossless.Marshal("details", details)
	if err == nil && len(encoded) > maxDetails {
		err = fmt.Errorf("the details have %d bytes, at most %d are allowed", len(encoded), maxDetails)
	}
	if err != nil {
		return &Error{Code: e.Code, Message: fmt.Sprintf("%s (%v)", e.Error(), err)}
	}
	return &Error{e.Code, e.Message, encoded}
}

// Error returns the message, or else the code.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code
	}
	return e.Message
}

// Is reports whether target is an Error with the same code.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && e.Code != "" && other.Code == e.Code
}

// Decode returns the [Error] in a JSON value, or nil.
func Decode(encoded json.RawMessage) error {
	if e := new(Error); json.Unmarshal(encoded, e) == nil && e.Code != "" {
		return e
	}
	return nil
}
