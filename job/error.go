package job

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// maxDetails limits the bytes of an error's details.
const maxDetails = 32 << 10

// Error is an error whose code and details reach the caller, in any language. A turn's caller gets them if it is wrapped in
// [Permanent], and the caller of a handler or an executor if it is the last error. [errors.Is] compares the codes.
//
//	var ErrFunds = &job.Error{Code: "funds", Message: "insufficient funds"}
//
//	return nil, job.Permanent(ErrFunds.With(missing)) // in the turn
//	if errors.Is(err, ErrFunds) { … }                 // in its caller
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

// encodeError returns the [Error] that err wraps as JSON, or nil.
func encodeError(err error) json.RawMessage {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return nil
	}
	encoded, _ := json.Marshal(&Error{e.Code, shorten(e), e.Details}) // nil if the program has set invalid details itself
	return encoded
}

// decodeError returns the [Error] in a JSON value, or nil.
func decodeError(encoded json.RawMessage) error {
	if e := new(Error); json.Unmarshal(encoded, e) == nil && e.Code != "" {
		return e
	}
	return nil
}

// codedError has the text of one error, and also wraps an [Error].
type codedError struct {
	error
	coded error
}

func (e codedError) Unwrap() []error { return []error{e.error, e.coded} }

// withCode returns err, which also wraps the [Error] in a JSON value if there is one.
func withCode(err error, encoded json.RawMessage) error {
	if coded := decodeError(encoded); coded != nil {
		return codedError{err, coded}
	}
	return err
}
