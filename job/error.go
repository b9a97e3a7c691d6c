package job

import (
	"encoding/json"
	"errors"

	"github.com/entropy-fabric/entropy/internal/joberror"
)

// Failed is the error of a job that did not succeed. Its field Job has the job, and it wraps the [Error] that the job has failed with.
type Failed = joberror.Failed

// Error is an error whose code and details reach the caller, in any language. A turn's caller gets them if it is wrapped in
// [Permanent], and the caller of a handler or an executor if it is the last error. [errors.Is] compares the codes.
//
//	var ErrFunds = &job.Error{Code: "funds", Message: "insufficient funds"}
//
//	return nil, job.Permanent(ErrFunds.With(missing)) // in the turn
//	if errors.Is(err, ErrFunds) { … }                 // in its caller
//
// Its fields are the strings Code and Message, and Details, which is JSON. With returns a copy with details of at most 32 KiB.
type Error = joberror.Error

// encodeError returns the [Error] that err wraps as JSON, or nil.
func encodeError(err error) json.RawMessage {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return nil
	}
	encoded, _ := json.Marshal(&Error{Code: e.Code, Message: shorten(e), Details: e.Details}) // nil if the program has set invalid details itself
	return encoded
}

// codedError has the text of one error, and also wraps an [Error].
type codedError struct {
	error
	coded error
}

func (e codedError) Unwrap() []error { return []error{e.error, e.coded} }

// withCode returns err, which also wraps the [Error] in a JSON value if there is one.
func withCode(err error, encoded json.RawMessage) error {
	if coded := joberror.Decode(encoded); coded != nil {
		return codedError{err, coded}
	}
	return err
}
