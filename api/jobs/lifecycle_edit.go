package jobs

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Limits on a job's edits, which are part of its record.
const (
	maxEdits     = 200
	maxEditsSize = 4 << 20 // bytes
)

// Edit changes a job's spec. The result must already be validated. Job.SpecHash stays, so that a repeat of the original
// submission is still recognized.
type Edit struct {
	EditRequest
	Principal string
}

func (c Edit) decide(j *Job, now time.Time) (d Decision, err error) {
	if err := j.checkUnfinished(); err != nil {
		return d, err
	}
	next, err := c.Change.Apply(&j.Spec)
	if err != nil {
		return d, err
	}
	if m := next.Array; m != nil {
		next.Array = new(*m)
		c.setLimits(&next.Array.MaxRunning, &next.Array.MaxFailures)
	}
	if change := changeBetween(&j.Spec, &next); len(change.Fields()) > 0 {
		if err := j.checkEdit(&next, &change); err != nil {
			return d, err
		}
		d = one(JobEdited, now, JobAttrs{Spec: &change.Set, Clear: change.Clear, Operation: c.Operation.ID, Principal: c.Principal})
	}
	if j.PriorityNow != nil && *j.PriorityNow != next.Priority && slices.Contains(c.Change.Fields(), "priority") {
		d.Events = append(d.Events, JobEvent{JobReprioritized, now, JobAttrs{Priority: &next.Priority, Principal: c.Principal}})
	}
	d.Repeat = len(d.Events) == 0
	return d, nil
}

func (r *EditRequest) setLimits(maxRunning, maxFailures *int) {
	if r.MaxRunning != nil {
		*maxRunning = *r.MaxRunning
	}
	if r.MaxFailures != nil {
		*maxFailures = *r.MaxFailures
	}
}

func (j *Job) checkEdit(next *JobSpec, change *SpecChange) error {
	if history, err := json.Marshal([]any{j.Edits, change}); err != nil {
		return core.Errorf(core.CodeInvalid, "the edit is not valid JSON: %v", err)
	} else if len(j.Edits) >= maxEdits || len(history) > maxEditsSize {
		return core.Errorf(core.CodeTooLarge, "job %s may have at most %d edits, of %d MiB in total", j.ID, maxEdits, maxEditsSize>>20)
	}
	return checkSamePlace(j.ID, &j.Spec, next)
}

// checkSamePlace refuses an edit after which earlier attempts, other members or dependents would have their files elsewhere.
func checkSamePlace(id core.JobID, old, next *JobSpec) error {
	switch {
	case (old.Here == nil) != (next.Here == nil), old.Here != nil && old.Here.Dir.Path != next.Here.Dir.Path:
		return core.Errorf(core.CodeInvalid, "an edit cannot move job %s into or out of the submitter's directory; clone it instead", id)
	case old.Project != nil && next.Project == nil:
		return core.Errorf(core.CodeInvalid, "an edit can replace the project of job %s, but not remove it", id)
	case old.Project == nil && next.Project != nil && (old.Here != nil || old.Batch != nil):
		return core.Errorf(core.CodeInvalid, "job %s runs in the submitter's directory itself, so it needs no project", id)
	}
	return nil
}

func (j *Job) applyEdited(e *JobEvent) {
	if j.Spec.Named != nil {
		j.applyRedefined(e)
		return
	}
	if j.Submitted == nil {
		j.Submitted = new(j.Spec)
	}
	j.Edits = append(slices.Clip(j.Edits), SpecEdit{e.TS, e.Attrs.Principal, SpecChange{*e.Attrs.Spec, e.Attrs.Clear}})
	j.Spec = edited(j.Spec, j.Edits[len(j.Edits)-1:])
	if j.resetExclusions(); j.limitsFailures() && j.Outdated() {
		j.editedAttempt().Excused = true
	}
}

// Outdated reports whether the attempt that holds the lease lacks an edit that only a new attempt can get.
func (j *Job) Outdated() bool {
	t := j.editedAttempt()
	for i := len(j.Edits) - 1; t != nil && i >= t.Edits; i-- {
		for _, field := range j.Edits[i].Change.Fields() {
			if !slices.Contains([]string{fieldRunTimeout, "array", "name", "priority", "retry.max_attempts", "retry.max_losses"}, field) {
				return true
			}
		}
	}
	return false
}

// resetExclusions excludes only the workers that the spec names or that lost the job. One that refused it checks it again.
func (j *Job) resetExclusions() {
	var asked []core.WorkerID
	if b := j.Spec.Batch; b != nil {
		asked = b.Exclude
	} else if h := j.Spec.Here; h != nil {
		asked = h.Exclude
	}
	broken := slices.DeleteFunc(j.Excluded, func(w core.WorkerID) bool { return !slices.Contains(j.LossOn, w) || slices.Contains(asked, w) })
	j.Excluded = slices.Concat(asked, broken)
}
