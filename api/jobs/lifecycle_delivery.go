package jobs

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// FileDelivery describes the files that a worker sends after an assignment has ended: the artifacts of a canceled job,
// and a job's changes to its working directory.
type FileDelivery struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Pending      bool              `json:"pending,omitempty"` // the files are still in transit
	Changes      *Tree             `json:"changes,omitempty"` // the new and changed files; see project.Fetch
	Problem      string            `json:"problem,omitempty"` // why some files were not stored, and where they are; if Pending, why they wait

	// Checkpoint means that the pending files include the last checkpoint of a canceled attempt.
	Checkpoint bool `json:"checkpoint,omitempty"`

	// Recovered means that the worker found the files after a crash or a power cut. They may be half written, so no job
	// starts from them.
	Recovered bool `json:"recovered,omitempty"`

	// ExpiresAt is null, unless a release before 0.7.0 stored the changes. Nothing is deleted at that time any more, but that
	// release may have deleted them.
	ExpiresAt *time.Time `json:"expires_at"`
}

// MayHaveExpired reports whether an earlier release may have deleted the changes. If they are missing, that is no damage.
func (d *FileDelivery) MayHaveExpired(now time.Time) bool {
	return d.ExpiresAt != nil && now.After(*d.ExpiresAt)
}

// Deliveries returns the deliveries of all attempts, oldest first.
func (j *Job) Deliveries() (all []FileDelivery) {
	for i := range j.Attempts {
		all = append(all, j.Attempts[i].Deliveries...)
	}
	return all
}

// AwaitsFiles reports whether an assignment has ended, and the files that its completion announced are still in transit.
func (j *Job) AwaitsFiles(id core.AssignmentID) bool {
	t, _ := j.assigned(id)
	return t != nil && j.inTransit(t, id) && !t.delivery(id).Recovered
}

// inTransit is like AwaitsFiles, but includes recovered files.
func (j *Job) inTransit(t *Attempt, id core.AssignmentID) bool {
	d := t.delivery(id)
	return j.FilesDeletedAt == nil && d != nil && d.Pending
}

// delivery returns the delivery of one of the attempt's assignments, or nil.
func (t *Attempt) delivery(id core.AssignmentID) *FileDelivery {
	for i := range t.Deliveries {
		if t.Deliveries[i].AssignmentID == id {
			return &t.Deliveries[i]
		}
	}
	return nil
}

// announced returns the pending delivery that a completion announces, or nil.
func (c *Complete) announced() *FileDelivery {
	if !c.FilesFollow {
		return nil
	}
	return &FileDelivery{AssignmentID: c.AssignmentID, Pending: true, Checkpoint: c.CheckpointFollows}
}

// deliver records the files that an earlier completion of the assignment announced.
func (c *Complete) deliver(j *Job, t *Attempt, now time.Time) Decision {
	answer := t.Answer
	if len(t.Members) > 0 {
		answer = t.Members[t.Member(c.AssignmentID)].Answer
	}
	switch {
	case c.Delivery.Recovered:
		return c.deliverRecovered(j, t, answer, now)
	case answer == "": // a restore or a failover has lost the completion
		return Decision{Verdict: VerdictRetry, Message: "the end of the assignment is not on record"}
	case !j.AwaitsFiles(c.AssignmentID):
		return Decision{Verdict: answer, Repeat: true}
	case c.Unpublished:
		return Decision{Verdict: VerdictRetry, Message: "its files are not published yet"}
	}
	if t.delivery(c.AssignmentID).Checkpoint && j.keepsFilesOnlyOnSuccess(t) {
		c.Artifacts, c.Delivery = nil, &FileDelivery{Problem: c.Delivery.Problem}
	}
	d := one(JobEvidence, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: c.WorkerID, Answer: answer, Delivery: c.delivered(), Artifacts: c.Artifacts})
	d.Verdict = answer
	return d
}

// delivered returns the record of the files that have arrived with c.
func (c *Complete) delivered() *FileDelivery {
	return &FileDelivery{AssignmentID: c.AssignmentID, Changes: c.Delivery.Changes, Problem: plain.Cut(c.Delivery.Problem), Recovered: c.Delivery.Recovered}
}

// applyDelivery records that an assignment's files are in transit, or have arrived.
func (j *Job) applyDelivery(a *JobAttrs) {
	id := a.Delivery.AssignmentID
	t, _ := j.assigned(id)
	if t == nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(t.Deliveries), func(d FileDelivery) bool { return d.AssignmentID == id })
	t.Deliveries = slices.Concat(others, []FileDelivery{*a.Delivery})
	switch {
	case a.Delivery.Pending || len(a.Artifacts) == 0 || t.End == EndSucceeded:
		return
	case len(t.Members) == 0:
		t.Artifacts = a.Artifacts
	case t.End == "": // the attempt takes its members' files when it ends
		t.changeMember(t.Member(id)).Artifacts = a.Artifacts
	default:
		t.addMemberFiles(t.Member(id), a.Artifacts)
	}
	j.boundArtifacts()
}

// addMemberFiles adds a member's artifacts to an attempt that has ended.
func (t *Attempt) addMemberFiles(rank int, files []Artifact) {
	alone := Attempt{Members: make([]JobMember, rank+1)}
	alone.Members[rank].Artifacts = files
	named, _ := alone.memberFiles()
	delivered := make(map[string]bool, len(named))
	for _, a := range named {
		delivered[a.Name] = true
	}
	t.Artifacts = slices.DeleteFunc(slices.Clone(t.Artifacts), func(a Artifact) bool { return delivered[a.Name] }) // some came with the completion
	named = named[:min(len(named), MaxJobArtifacts-len(t.Artifacts))]
	if rank == 0 { // the first node's files come first, because their names do not tell them apart
		t.Artifacts = slices.Concat(named, t.Artifacts)
	} else {
		t.Artifacts = slices.Concat(t.Artifacts, named)
	}
	if len(named) < len(files) {
		t.Notes = append(slices.Clip(t.Notes), fmt.Sprintf("%d files were left out: a job keeps at most %d", len(files)-len(named), MaxJobArtifacts))
	}
}
