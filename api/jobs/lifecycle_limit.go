package jobs

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// TimeLimit is a new RunTimeout for a running assignment. The control plane sends it in [Directives], and the worker
// returns it in a [Heartbeat]. As a command, it records that answer.
type TimeLimit struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Edit         int               `json:"edit"`                 // the edit that set it, from 1
	RunTimeout   core.Duration     `json:"run_timeout,omitzero"` // counted from the program's start; 0 means none
	Refused      string            `json:"refused,omitempty"`    // why the worker kept the old limit; an Attempt then has that in RunTimeout
}

// PendingLimits returns the new time limits that the workers of the running attempt have not answered.
func (j *Job) PendingLimits() (pending []TimeLimit) {
	t := j.editedAttempt()
	if t == nil {
		return nil
	}
	edit := len(j.Edits)
	for edit > t.Edits && !slices.Contains(j.Edits[edit-1].Change.Fields(), fieldRunTimeout) {
		edit--
	}
	for rank := range max(1, len(t.Members)) {
		id := MemberAssignment(t.AssignmentID, rank)
		if l := t.limitOf(id); edit > t.Edits && j.Holds(id) && (l == nil || l.Edit < edit) {
			pending = append(pending, TimeLimit{AssignmentID: id, Edit: edit, RunTimeout: j.Spec.RunTimeout})
		}
	}
	return pending
}

func (t *Attempt) limitOf(id core.AssignmentID) *TimeLimit {
	if i := slices.IndexFunc(t.Limits, func(l TimeLimit) bool { return l.AssignmentID == id }); i >= 0 {
		return &t.Limits[i]
	}
	return nil
}

func (c TimeLimit) decide(j *Job, now time.Time) (Decision, error) {
	t, _ := j.assigned(c.AssignmentID)
	if t == nil || j.State != Running || c.Edit <= t.Edits || c.Edit > len(j.Edits) {
		return Decision{Repeat: true}, nil
	}
	switch old := t.limitOf(c.AssignmentID); {
	case old != nil && old.Edit >= c.Edit:
		return Decision{Repeat: true}, nil
	case c.Refused == "":
		c.RunTimeout = j.Specs()[c.Edit].RunTimeout
	case old != nil:
		c.RunTimeout = old.RunTimeout
	default:
		c.RunTimeout = j.Specs()[t.Edits].RunTimeout
	}
	c.Refused = plain.Cut(c.Refused)
	return one(JobLimitAnswered, now, JobAttrs{AssignmentID: c.AssignmentID, Limit: &c}), nil
}

func (j *Job) applyLimit(l *TimeLimit) {
	t, _ := j.assigned(l.AssignmentID)
	t.Limits = append(slices.DeleteFunc(slices.Clone(t.Limits), func(old TimeLimit) bool { return old.AssignmentID == l.AssignmentID }), *l)
}
