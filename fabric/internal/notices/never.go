package notices

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// stateNever labels the jobs that can never run when a merged message counts its jobs by state.
const stateNever = "unable to run"

// watchQueue tells the targets of the jobs that can never run. The list has only an example for each reason, so it searches the
// queue while such a reason lasts. The searches take at most a fiftieth of the time.
func (n *Notifier) watchQueue(ctx context.Context) {
	var since map[string]time.Time // when each reason was first listed
	for pause := lookInterval; retry.Sleep(ctx, pause) == nil; {
		open, before, lasts := n.conf.Problems(ctx).Open, since, false
		now := time.Now()
		since, pause = make(map[string]time.Time), lookInterval
		for i := range open {
			if p, t := &open[i], alarms.TraitsOf(open[i].Kind); t.Audience == alarms.Owner {
				since[p.Key] = cmp.Or(before[p.Key], now)
				lasts = lasts || now.Sub(since[p.Key]) >= t.Grace
			}
		}
		if !lasts {
			continue
		}
		if err := n.tellNever(ctx); err != nil && ctx.Err() == nil {
			n.conf.Logger.Warn("cannot notify the jobs that can never run; retrying", "error", err)
		}
		pause = max(pause, 50*time.Since(now))
	}
}

// tellNever requests one message for each queued job or array that can never run and names a target.
func (n *Notifier) tellNever(ctx context.Context) error {
	arrays := make(map[entropy.JobID]bool)
	for j, err := range pages.Jobs(ctx, n.conf.Service.Jobs, entropy.JobFilter{States: []entropy.State{entropy.Pending}, OmitEnv: true}) {
		if err != nil {
			return err
		}
		if j.Spec.Notify == "" || j.Held || j.Spec.Array != nil && arrays[j.Spec.Array.Of] {
			continue
		}
		if j.Spec.Array != nil {
			arrays[j.Spec.Array.Of] = true
		}
		x, err := n.conf.Service.Explain(ctx, j.ID)
		if err == nil && x.Never {
			err = n.Tell(ctx, j, jobs.JobNotice{Kind: alarms.Never, Text: "it can never run on the cluster as it is now: " + x.Summary})
		}
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			return err
		}
	}
	return nil
}
