package slurmcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// reasonWords maps the scheduler's explanation codes to Slurm's pending reasons.
var reasonWords = map[string]string{
	"busy": "Resources", "reserved": "Resources", "gpu_aside": "Resources", "turn": "Priority", "gate": "Priority", "next_claim": "None",
	"array_limit": "JobArrayTaskLimit", "queue_limit": "QOSMaxJobsPerUserLimit", "tenant_limit": "AssocMaxJobsLimit", "concurrency_key": "Dependency",
	"queue_paused": "PartitionDown", "no_workers": "ReqNodeNotAvail", "not_schedulable": "ReqNodeNotAvail", "excluded": "ReqNodeNotAvail",
	"too_large": "PartitionConfig", "no_label": "BadConstraints", "no_worker_matches": "BadConstraints", "no_gpu": "BadConstraints",
}

// endReasons maps final states to Slurm's reasons.
var endReasons = map[state]string{failed: "NonZeroExitCode", timedOut: "TimeLimit", nodeFailed: "NodeDown", outOfMemory: "OutOfMemory", deadline: "DeadLine"}

// maxExplained limits the Explain requests for one listing. Jobs beyond it get the reason "Priority".
const maxExplained = 200

// reason returns Slurm's reason why a job is pending or has failed. It caches the control plane's explanation, so jobs
// with the same requirements need only one Explain request.
func (s *session) reason(ctx context.Context, r *record) string {
	switch {
	case r.Reason == entropy.ReasonDependency && r.State == entropy.Failed:
		return "DependencyNeverSatisfied"
	case r.state == failed && (r.run == nil || r.run.Signal != ""):
		return "JobLaunchFailure"
	case r.state != pending:
		return cmp.Or(endReasons[r.state], "None")
	case r.Held:
		return "JobHeldUser"
	case r.Blocked:
		return "Dependency"
	case reasons.LockWait.In(r.Message):
		return "Cleaning"
	case r.State == entropy.Scheduled, r.State == entropy.Retrying:
		return "BeginTime"
	case r.State == entropy.Lost:
		return "NodeDown"
	case r.State == entropy.Assigned:
		return "None"
	}
	needs, _ := json.Marshal([]any{r.QueueName(), r.TenantName(), r.Spec.Demand(), r.Excluded}) // plain data always encodes
	word, known := s.reasons[string(needs)]
	if known || len(s.reasons) >= maxExplained {
		return cmp.Or(word, "Priority")
	}
	word = "None"
	if x, err := s.service.Explain(ctx, r.ID); err == nil && len(x.Causes) > 0 {
		word = cmp.Or(reasonWords[x.Causes[0].Code], x.Causes[0].Code)
	}
	if s.reasons == nil {
		s.reasons = map[string]string{}
	}
	s.reasons[string(needs)] = word
	return word
}

// dependency returns the jobs that a job still waits for, as afterok:17(unfulfilled).
func (s *session) dependency(ctx context.Context, r *record) string {
	if !r.Blocked {
		return orNull("")
	}
	var parts []string
	for _, d := range r.Spec.After {
		if d.Into != "" && slices.Contains(r.Spec.After, entropy.Dependency{Job: d.Job, On: jobs.OnFailure}) {
			continue // this dependency only supplies the files of an afternotok dependency
		}
		kind, id := cmp.Or(map[string]string{jobs.OnEnd: "afterany:", jobs.OnFailure: "afternotok:"}[d.On], "afterok:"), string(d.Job)
		j, err := s.array(ctx, d.Job)
		if j == nil && err == nil {
			j, err = s.service.Job(ctx, d.Job)
		}
		switch {
		case err != nil: // fall back to the ID
		case j.State.Terminal():
			continue
		case j.Array != nil:
			id = cli.JobRef(j) + "_*"
		default:
			if other, err := s.record(ctx, j); err == nil {
				id = other.id()
			}
		}
		parts = append(parts, kind+id+"(unfulfilled)")
	}
	return orNull(strings.Join(parts, ","))
}
