package scale

import (
	"math"
	"testing"
	"time"
)

// While the control plane has spare CPU, its utilization equals the request rate times the cost of a request. Once it
// is saturated, worker slots sit idle waiting for their next job.
func TestEstimate(t *testing.T) {
	const ms = time.Millisecond
	f := Fleet{Workers: 400, Slots: 5, Queues: 50, Shards: 4, Cores: 1, Job: 10 * time.Second, Heartbeat: 3 * time.Second, Call: ms, Event: ms, Write: ms / 10, Flush: ms}
	e := f.Run(time.Minute, 1)
	jobs := float64(e.Workers) * 5 / 10
	busy := jobs*4*0.002 + float64(e.Workers)*(1.0/3+1.0/15)*0.001
	if e.Workers < 100 || e.Workers > 105 || math.Abs(e.Jobs/jobs-1) > 0.05 || math.Abs(e.Busy/busy-1) > 0.05 || e.Refill < 9*ms || e.Refill > 100*ms {
		t.Errorf("four shards: %+v; want %.0f jobs a second and %.2f busy", e, jobs, busy)
	}
	f.Shards = 1
	if e := f.Run(time.Minute, 1); e.Busy < 0.99 || e.Jobs > 105 || e.Refill < time.Second {
		t.Errorf("one shard, which has time for 105 jobs a second: %+v", e)
	}
}
