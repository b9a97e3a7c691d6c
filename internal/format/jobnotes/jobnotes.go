// Package jobnotes selects the notes of a job that report lost work or a doubtful result.
package jobnotes

import (
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Routine reports whether a job's note is not worth repeating when its files are fetched.
func Routine(note string) bool {
	return installed.IsReport(note) || reasons.Elsewhere.In(note) && !reasons.ElsewhereWarning.In(note)
}

// Of returns the notes of a job's last attempt, and those of earlier attempts that affect its result.
func Of(j *jobs.Job) (notes []string) {
	for i := range j.Attempts {
		t := &j.Attempts[i]
		for _, note := range t.Notes {
			current := i == len(j.Attempts)-1 || j.Spec.Checkpoint != nil && reasons.AboutCheckpoint.In(note)
			if current && note != j.Message && !Routine(note) && !reasons.AboutWorker.In(note) {
				notes = append(notes, note)
			}
		}
	}
	if reran(j) {
		notes = append(notes, Rerun)
	}
	return notes
}

// Rerun is the note of a job that has succeeded after an attempt that did not.
const Rerun = "it succeeded only in a later attempt, which started from files that may be half written"

// reran reports whether a job succeeded only on the files that an earlier attempt left in its directory, although it
// is not made to continue.
func reran(j *jobs.Job) bool {
	started := 0
	for i := range j.Attempts {
		if j.Attempts[i].StartedAt != nil {
			started++
		}
	}
	saved := func(t jobs.Attempt) bool {
		return t.Usage != nil || slices.ContainsFunc(t.Deliveries, func(d jobs.FileDelivery) bool { return !d.Recovered })
	}
	if n := len(j.Attempts); n > 1 && j.Spec.Here != nil && j.Spec.Here.Copy && !slices.ContainsFunc(j.Attempts[:n-1], saved) {
		return false // the files of a lost copy are not passed on
	}
	runs := max(started, 1+j.Failures+j.Losses) // a listing has only one attempt
	return runs > 1 && j.State == jobs.Succeeded && (j.Spec.Here != nil || j.Spec.Cwd != "") && j.Spec.Checkpoint == nil && !j.Spec.Actor
}
