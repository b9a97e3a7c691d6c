package worker

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file decides when an evacuation stops a job. It has no clock and does no I/O.

// reportTime is the time reserved before the deadline to deliver a result that has no checkpoint.
const reportTime = 2 * time.Second

// prospect holds the inputs for deciding whether an evacuation stops a running job.
type prospect struct {
	supervisor.Terms
	ran      time.Duration
	progress *jobs.Progress
	halfway  time.Duration // time until the midpoint of the evacuation; negative once it has passed
	left     time.Duration // time until the deadline; negative once it has passed
}

// estimate returns the job's remaining run time, if its run timeout or progress allows an estimate.
func (p *prospect) estimate() (rest time.Duration, known bool) {
	if at := p.progress; at != nil && at.Done > 0 && at.Total > 0 {
		rest = time.Duration(min(float64(p.ran)*float64(at.Total-at.Done)/float64(at.Done), float64(100*jobs.MaxEvacuation)))
		known = true
	}
	if limit := p.RunTimeout - p.ran; p.RunTimeout > 0 && limit < p.left && (!known || limit < rest) {
		return limit, true
	}
	return rest, known
}

// mayFinish reports whether to let the job keep running. A job with checkpoints loses nothing by stopping, so it
// continues only if it is expected to finish before the midpoint of the evacuation, which still leaves time to save.
// Any other job would lose all its work, so it continues as long as possible unless it is far from finishing.
func (p *prospect) mayFinish() bool {
	rest, known := p.estimate()
	if p.Saves {
		return known && max(rest, 0) < p.halfway
	}
	needed := min(cmp.Or(p.Grace, deadline.DefaultGrace)+reportTime, p.left-p.halfway)
	return p.left > needed && (!known || rest < 2*p.left)
}

// grace returns the time between TERM and KILL. A job with checkpoints and no grace period of its own gets half of
// the remaining time. Some time is always reserved for the upload, but even after the deadline a job gets a moment
// to exit.
func (p *prospect) grace() time.Duration {
	if p.Saves {
		return min(cmp.Or(p.Grace, max(p.left/2, deadline.DefaultGrace)), max(p.left*3/4, deadline.DefaultGrace))
	}
	return min(cmp.Or(p.Grace, deadline.DefaultGrace), max(p.left*3/4, time.Second))
}
