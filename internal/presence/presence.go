// Package presence decides which absences of a worker are worth reporting.
package presence

import (
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// LabelTemporary with the value "yes" marks a worker that may go away for good, such as a spot instance.
const LabelTemporary = "entropy.temporary"

const day = 24 * time.Hour

// Temporary reports whether a worker has [LabelTemporary].
func Temporary(w *jobs.Worker) bool { return w.Labels[LabelTemporary] == "yes" }

// LossExpected reports whether a lost worker is temporary, or comes and goes like a laptop: it came back from two long
// losses in the two weeks before this one.
func LossExpected(w *jobs.Worker) bool {
	return Temporary(w) || w.LostAt != nil && len(w.Returns) >= 2 && w.LostAt.Sub(w.Returns[0]) <= 14*day
}

// Missing reports whether a worker that has been away for the given time deserves an alarm.
func Missing(w *jobs.Worker, away time.Duration) bool {
	switch {
	case w.State == jobs.WorkerAlive || Temporary(w):
		return false
	case w.State == jobs.WorkerLeft || LossExpected(w):
		return away >= 7*day
	}
	return away >= day
}
