// Package evacuation supports the commands and the action that evacuate a worker, that is, move all jobs off it. It
// waits for the worker's report, and defines the files through which local commands communicate with the worker.
package evacuation

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// End is the mode that ends an operator's evacuation, but no drain or quarantine. It does nothing to a worker that is not evacuated.
const End entropy.WorkerMode = "end-evacuation"

const (
	pollInterval = 200 * time.Millisecond
	// reportSlack is how long after the deadline the worker's last report may take.
	reportSlack = 2 * time.Second
)

// Poll returns the worker's report, or nil if it has none for this evacuation yet.
type Poll func(context.Context) (*jobs.Evacuation, error)

// Await polls until the evacuation is done or times out. It returns the last report, if any. The error is nil only if
// every job has left the worker and all its saved data has been delivered.
func Await(ctx context.Context, within time.Duration, poll Poll) (last *jobs.Evacuation, err error) {
	deadline := time.Now().Add(within + reportSlack)
	for time.Now().Before(deadline.Add(agentTimeout)) {
		report, err := poll(ctx)
		switch {
		case err != nil:
			return last, err
		case report == nil:
		case last != nil && last.ID != report.ID:
			return last, entropy.Errorf(entropy.CodeUnknown, "the worker restarted during the evacuation; it continues, but this report is incomplete").
				WithHint("repeat the command to follow the remaining jobs")
		case report.Done || time.Now().After(deadline):
			return report, verdict(report)
		default:
			last = report
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return last, err
		}
	}
	return last, entropy.Errorf(entropy.CodeUnknown, "the worker has not confirmed the evacuation").WithHint("check that it is running and connected")
}

func verdict(report *jobs.Evacuation) error {
	var problems []string
	for _, j := range report.Jobs {
		if !j.State.Safe() {
			problems = append(problems, fmt.Sprintf("job %s is %s", j.JobID, Words(j.State)))
		}
	}
	switch n := len(problems); {
	case n == 0 && report.Done:
		return nil
	case n == 0:
		problems = []string{"the worker is still returning jobs that have not started"}
	case n > 3:
		problems = append(problems[:3], fmt.Sprintf("and %d more", n-3))
	}
	return entropy.Errorf(entropy.CodeConflict, "the evacuation is incomplete: %s", strings.Join(problems, ", "))
}

// Words formats a state for display.
func Words(s jobs.EvacuatedState) string { return strings.ReplaceAll(string(s), "_", " ") }

// Ordered returns the Poll for an evacuation requested through the control plane.
// The lookUp function returns the worker's current state.
func Ordered(lookUp func(context.Context) (entropy.WorkerInfo, error)) Poll {
	return func(ctx context.Context) (*jobs.Evacuation, error) {
		w, err := lookUp(ctx)
		if err != nil {
			return nil, err
		}
		switch report := w.Evacuation; {
		case w.EvacuateBy == nil:
			return nil, entropy.Errorf(entropy.CodeConflict, "worker %s was resumed before its evacuation had finished", w.ID)
		case report != nil && report.Order != nil && report.Order.Equal(*w.EvacuateBy):
			return report, nil
		case w.State == jobs.WorkerLeft:
			return &jobs.Evacuation{Done: true}, nil // the worker had no jobs when it left
		case w.State == jobs.WorkerLost:
			return nil, entropy.Errorf(entropy.CodeUnavailable, "worker %s is lost; it will be evacuated when it reconnects", w.ID)
		}
		return nil, nil
	}
}
