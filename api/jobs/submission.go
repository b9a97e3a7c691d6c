package jobs

import "github.com/entropy-fabric/entropy/api/core"

// Submission is one job, or one array of jobs, to accept.
type Submission struct {
	ID             core.JobID `json:"id,omitempty"`              // chosen by the caller, or empty
	IdempotencyKey string     `json:"idempotency_key,omitempty"` // an alternative to ID
	Spec           JobSpec    `json:"spec"`

	Array  *ArraySpec `json:"array,omitempty"`  // makes it an array of jobs like Spec
	Hold   bool       `json:"hold,omitempty"`   // it starts its life held: see Hold
	Atomic bool       `json:"atomic,omitempty"` // accept all submissions of the call or none
}

// SubmitResult is the outcome of one submission.
type SubmitResult struct {
	ID      core.JobID  `json:"id,omitempty"` // of an array: the array's
	Created bool        `json:"created"`      // false: the job existed already, with the same spec
	Error   *core.Error `json:"error,omitempty"`
}

// Err returns why the submission was refused, or nil.
func (r SubmitResult) Err() error { return orNil(r.Error) }

// orNil returns e as an error that is nil when there is none: a nil *Error in an
// error would not be.
func orNil(e *core.Error) error {
	if e == nil {
		return nil
	}
	return e
}
