package shipped

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
)

// KeptDays is how long files that were not stored stay on a worker.
const KeptDays = 7

// KeepsLostCopy reports whether a job's copy stays on its worker if the machine or the supervisor dies under it. That of a
// batch job with checkpoints does not, because the worker still needs it in place to complete the last checkpoint.
func KeepsLostCopy(spec *entropy.JobSpec) bool {
	return spec.Project != nil && spec.Cwd == "" && spec.ArtifactsOn != entropy.ArtifactsOnSuccess && (spec.Batch == nil || spec.Checkpoint == nil)
}

// LostCopies says where the files of an attempt's lost nodes are. It derives that from the record, because a rebooted
// worker reports no result: that would keep the loss from counting, and the worker may be a clone of one that still runs.
func LostCopies(j *entropy.Job, t *entropy.Attempt) (lines []string) {
	if !KeepsLostCopy(&j.Spec) || t.StartedAt == nil {
		return nil
	}
	for rank := range max(1, len(t.Members)) {
		id, end, answer, usage := entropy.MemberAssignment(t.AssignmentID, rank), t.End, t.Answer, t.Usage
		if len(t.Members) > 0 {
			end, answer, usage = t.Members[rank].End, t.Members[rank].Answer, t.Members[rank].Usage
		}
		if usage == nil && (end == entropy.EndLost || end != "" && answer == "") && deliveryOf(t, rank).AssignmentID == "" {
			lines = append(lines, fmt.Sprintf("if worker %s crashed or lost power, what attempt %d wrote in a copy stays there for %d days from its restart, "+
				"possibly half written; an admin finds it in kept/%s, whose full path is in its supervisor.log", WorkerOf(t, id), t.Number, KeptDays, id))
		}
	}
	return lines
}
