package jobs

import "github.com/entropy-fabric/entropy/api/core"

// Submission is a request to create one job or one array of jobs.
type Submission struct {
	ID             core.JobID `json:"id,omitempty"`              // the job's ID; "" generates one
	IdempotencyKey string     `json:"idempotency_key,omitempty"` // instead of ID: a repeated submission with this key returns the same job
	Spec           JobSpec    `json:"spec"`                      // what to run

	Array  *ArraySpec `json:"array,omitempty"`  // creates an array with Spec as its template
	Hold   bool       `json:"hold,omitempty"`   // create the job on hold, until Service.Release
	Atomic bool       `json:"atomic,omitempty"` // accept all submissions of the call or none
}

// SubmitResult is the outcome of one submission.
type SubmitResult struct {
	ID      core.JobID  `json:"id,omitempty"` // ID of the job or array
	Created bool        `json:"created"`      // false if the job already existed with the same spec
	Error   *core.Error `json:"error,omitempty"`
}

// Err returns why the submission was refused, or nil.
func (r SubmitResult) Err() error { return orNil(r.Error) }

// orNil converts e to an error, avoiding a non-nil interface that holds a nil pointer.
func orNil(e *core.Error) error {
	if e == nil {
		return nil
	}
	return e
}
