package notices

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// Tell requests a message about a job that has not ended. Each kind of notice is sent once for an attempt, or once for a whole
// array. A "stuck" or "never" notice is sent only once per job. A target that subscribes to alarms gets the alarm about a
// stuck job instead.
func (n *Notifier) Tell(ctx context.Context, j *entropy.Job, notice jobs.JobNotice) error {
	ctx = core.WithPrincipal(ctx, principal)
	if n.sender == nil || notice.Kind == analysis.ChannelStuck && (n.told[j.Spec.Notify] != nil || n.knowsOfHang(ctx, j.Spec.Notify, j.ID, time.Now())) {
		return nil
	}
	cause := fmt.Sprint(j.ID, " ", j.CreatedAt.UnixMilli())
	if notice.Kind != analysis.ChannelStuck && notice.Kind != alarms.Never {
		cause = string(j.Lease.AssignmentID)
	}
	if m := j.Spec.Array; m != nil {
		array, err := n.conf.Service.Job(ctx, m.Of)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil
		}
		if err != nil {
			return err
		}
		cause = fmt.Sprint(array.ID, " ", array.CreatedAt.UnixMilli())
	}
	return n.request(ctx, &message{command: CommandJob, cause: notice.Kind + " " + cause,
		entity: core.Entity(entropy.KindJob, string(j.ID)), tenant: j.TenantName(), args: map[string]any{"job_id": j.ID, "notice": notice}})
}

// noticeQuiet is the kind of the notice about a running job that shows no activity.
const noticeQuiet = "quiet"

// knowsOfHang reports whether a target was told that a job shows no activity, and the job has done nothing since. A
// "stuck" notification would then be redundant, unless the job is set to restart when stuck.
func (n *Notifier) knowsOfHang(ctx context.Context, target string, id entropy.JobID, now time.Time) bool {
	j, err := n.conf.Service.Job(ctx, id)
	if err != nil || j.Spec.Notify != target || j.Spec.RestartStuck || j.Lease == nil || j.Activity == nil || j.Activity.Total == nil {
		return false
	}
	m, quiet := message{command: CommandJob, cause: noticeQuiet + " " + string(j.Lease.AssignmentID)}, j.Activity.Total.Quiet
	told, err := n.conf.Service.Action(ctx, m.id())
	return err == nil && quiet != nil && now.Sub(told.CreatedAt) <= quiet.D()
}

func noticeLetter(t *executor.Task, j *entropy.Job, notice *jobs.JobNotice) *letter {
	summary := "Job " + jobName(j) + ": " + oneLine(notice.Text, maxCause)
	text := summary + "\n"
	if j.Spec.Array != nil {
		text += "Other members of its array may be affected too; they are not reported.\n"
	}
	label, state := stateRunning, entropy.Running
	if notice.Kind == alarms.Never {
		label, state = stateNever, entropy.Pending
	}
	return &letter{task: t, summary: summary, state: label, compose: func(context.Context) (string, map[string]any, error) {
		return text + "\nMore: entropy job " + string(j.ID),
			map[string]any{"job_id": j.ID, "number": j.Number, "name": j.Spec.Name, "tenant": j.TenantName(), "state": state, "notice": notice.Kind}, nil
	}}
}
