package notices

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// stateHeld is the kind of the notice about an array that MaxFailures holds, and its state in a merged message.
const stateHeld = "held"

// causedStop reports whether j is a failing member of an array that MaxFailures holds and that requests notifications.
func causedStop(j *entropy.Job) bool {
	return j != nil && j.Stopped && j.Spec.Notify != "" && j.Spec.Array != nil && hasFailed(j)
}

func hasFailed(j *entropy.Job) bool { return j.Failures > 0 || j.Reason != "" }

// firstFailure returns when a member first failed since it was last released. A member that every worker refused has no such attempt.
func firstFailure(j *entropy.Job) time.Time {
	at := j.CreatedAt
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.EndedAt != nil {
			if at = *t.EndedAt; t.Counted == jobs.CountFailure {
				break
			}
		}
	}
	return at
}

// reportStop requests a message about a stopped array. Its earliest failure identifies the stop, so that each is reported once.
func (n *Notifier) reportStop(ctx context.Context, array *entropy.Job) error {
	var first *entropy.Job
	stopped := false
	for j, err := range pages.Jobs(ctx, n.conf.Service.Jobs, entropy.JobFilter{Array: array.ID, OmitEnv: true,
		States: []entropy.State{entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost, entropy.Retrying}}) {
		if err != nil {
			return err
		}
		if !hasFailed(j) {
			continue
		}
		if j, err = n.conf.Service.Job(ctx, j.ID); err != nil { // a listing lacks the earlier attempts
			return err
		}
		if stopped = stopped || j.Stopped; first == nil || firstFailure(j).Before(firstFailure(first)) {
			first = j
		}
	}
	if !stopped {
		return nil
	}
	return n.request(ctx, &message{command: CommandJob, cause: fmt.Sprint(stateHeld, " ", array.ID, " ", firstFailure(first).UnixMilli()),
		entity: core.Entity(entropy.KindJob, string(array.ID)), tenant: array.TenantName(),
		args: map[string]any{"job_id": first.ID, "notice": jobs.JobNotice{Kind: stateHeld}}})
}

// sendStop sends the message about a stopped array, with one failing member as the example.
func (n *Notifier) sendStop(ctx context.Context, t *executor.Task, to address, member *entropy.Job) (any, error) {
	j, err := n.conf.Service.Job(ctx, member.Spec.Array.Of)
	if err != nil {
		return nil, err
	}
	summary := fmt.Sprintf("Array %s is held by --max-failures %d until you release it", jobName(j), member.Spec.Array.MaxFailures)
	return n.mail.post(ctx, to, &letter{task: t, summary: summary, state: stateHeld, compose: func(ctx context.Context) (string, map[string]any, error) {
		fields := map[string]any{"job_id": j.ID, "number": j.Number, "name": j.Spec.Name, "tenant": j.TenantName(), "state": j.State, "notice": stateHeld}
		lines := append([]string{summary, "One failed member: " + string(member.ID)}, n.details(ctx, member, fields)...)
		return strings.Join(append(lines, "", "More: entropy job "+string(j.ID)), "\n"), fields, nil
	}})
}
