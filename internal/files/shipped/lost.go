package shipped

import (
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// KeptDays is how long files that were not stored stay on a worker.
const KeptDays = 7

// KeepsLostCopy reports whether a job's copy is recovered if the machine or the supervisor dies under it. That of a
// batch job with checkpoints is not, because the worker still needs it in place to complete the last checkpoint.
func KeepsLostCopy(spec *entropy.JobSpec) bool {
	return spec.Project != nil && spec.Cwd == "" && spec.ArtifactsOn != jobs.ArtifactsOnSuccess && (spec.Batch == nil || spec.Checkpoint == nil)
}

// LostCopies names the workers that may have files of an attempt's lost nodes, and have not offered them yet.
func LostCopies(j *entropy.Job, t *entropy.Attempt) (lines []string) {
	if !KeepsLostCopy(&j.Spec) || t.StartedAt == nil {
		return nil
	}
	for rank := range max(1, len(t.Members)) {
		id, end, answer, usage := jobs.MemberAssignment(t.AssignmentID, rank), t.End, t.Answer, t.Usage
		if len(t.Members) > 0 {
			end, answer, usage = t.Members[rank].End, t.Members[rank].Answer, t.Members[rank].Usage
		}
		offered := slices.ContainsFunc(t.Deliveries, func(d jobs.FileDelivery) bool { return d.AssignmentID == id })
		if usage == nil && (end == entropy.EndLost || end != "" && answer == "") && !offered {
			lines = append(lines, fmt.Sprintf("attempt %d was lost; if it ran in a copy, its files can be fetched once worker %s has sent them",
				t.Number, WorkerOf(t, id)))
		}
	}
	return lines
}
