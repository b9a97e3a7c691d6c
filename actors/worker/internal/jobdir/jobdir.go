// Package jobdir manages the directory of a job that works on its submitter's files. Such a job runs in one of two ways:
//
//   - In the submitter's directory itself. [Lock] and [Tether] keep two attempts from running there at once.
//   - In a private copy. [Restore] completes the copy of a batch job, and [Copy.PreventLosses] looks for files that the
//     job wrote outside it. Package shipped explains how copies are merged.
//
// The caller decides which jobs run in which way. Nothing here depends on how the job was submitted.
package jobdir

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Attempt identifies the run that uses a directory.
type Attempt struct {
	Assignment *jobs.Assignment
	Worker     entropy.WorkerID
	As         *runas.Account // the job's files are accessed with this account's permissions
}

// Fail marks a run as failed because its directory cannot be restored or saved. The job is not retried.
func Fail(c *jobs.Completion, why string) {
	c.Outcome, c.Reason, c.Message, c.Permanent = jobs.OutcomeFailed, entropy.ReasonArtifact, cut(why), true
}

// failIfContinuing handles a run whose files could not all be saved. It fails the run, because later jobs or attempts
// would otherwise continue with incomplete files. If the run has already failed, or was canceled or superseded, it only
// adds a note.
func failIfContinuing(c *jobs.Completion, why string) {
	if c.Outcome == jobs.OutcomeFailed || c.Reason == entropy.ReasonCancel || c.Reason == entropy.ReasonSuperseded {
		c.Notes = append(c.Notes, cut(why))
	} else {
		Fail(c, why)
	}
}

func cut(s string) string { return human.Ellipsis(s, jobs.MaxMessage) }
