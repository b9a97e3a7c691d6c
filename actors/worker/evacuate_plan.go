package worker

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// This file decides when an evacuation stops a job. It has no clock and does no I/O.

// reportTime is kept free before the deadline for the delivery of a result without a checkpoint.
const reportTime = 2 * time.Second

// prospect is a running job in an evacuation.
type prospect struct {
	supervisor.Terms
	ran      time.Duration
	progress *entropy.Progress
	halfway  time.Duration // from now; negative once it has passed
	left     time.Duration // until the deadline; likewise
}

// estimate returns how much longer the job will run, if its run timeout or its progress tells.
func (p *prospect) estimate() (rest time.Duration, known bool) {
	if at := p.progress; at != nil && at.Done > 0 && at.Total > 0 {
		rest = time.Duration(min(float64(p.ran)*float64(at.Total-at.Done)/float64(at.Done), float64(100*entropy.MaxEvacuation)))
		known = true
	}
	if limit := p.RunTimeout - p.ran; p.RunTimeout > 0 && limit < p.left && (!known || limit < rest) {
		return limit, true
	}
	return rest, known
}

// mayFinish reports whether to let the job run on. A job that can save loses nothing by leaving,
// so it stays only if it should end while there is still time to save. Any other job would lose
// all its work, so it stays as long as possible unless it is far from its end.
func (p *prospect) mayFinish() bool {
	rest, known := p.estimate()
	if p.Saves {
		return known && max(rest, 0) < p.halfway
	}
	needed := min(cmp.Or(p.Grace, deadline.DefaultGrace)+reportTime, p.left-p.halfway)
	return p.left > needed && (!known || rest < 2*p.left)
}

// grace returns the time between TERM and KILL. A job that can save and names no grace period
// gets half of the remaining time. Part of the time is always kept for the upload, but even
// after the deadline a job gets a moment to exit.
func (p *prospect) grace() time.Duration {
	if p.Saves {
		return min(cmp.Or(p.Grace, max(p.left/2, deadline.DefaultGrace)), max(p.left*3/4, deadline.DefaultGrace))
	}
	return min(cmp.Or(p.Grace, deadline.DefaultGrace), max(p.left*3/4, time.Second))
}
