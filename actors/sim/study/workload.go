package study

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Job is one job of a workload. Times count from the start of the workload.
type Job struct {
	ID       string
	Submit   time.Duration
	Runtime  time.Duration  // uninterrupted run time
	Estimate time.Duration  // the user's estimate, or 0 if unknown; the timeout is the larger of this and Runtime
	CPUs     entropy.Amount // in addition to one slot; may be 0
	GPUs     entropy.Amount // whole ones, or a part of one
	Memory   entropy.Amount // in bytes; 0 means no requirement
	Priority int            // as entropy.JobSpec.Priority
	Tenant   string         // "" means "default"
	Queue    string         // "" means "default"
	Name     string         // program name, if the trace has one; it does not affect a run
	After    int            // number (from 1) of the job that must end first; 0 means none
	Think    time.Duration  // minimum delay between the end of that job and this submission
}

// Workload is a list of jobs in the order of their submission.
type Workload []Job

// Validate reports the first job that could not be run.
func (w Workload) Validate() error {
	for i := range w {
		j := &w[i]
		switch {
		case j.ID == "":
			return entropy.Errorf(entropy.CodeInvalid, "job %d has no ID", i+1)
		case j.Submit < 0 || j.Runtime < 0 || j.Estimate < 0 || j.Think < 0 || j.CPUs < 0 || j.GPUs < 0 || j.Memory < 0:
			return entropy.Errorf(entropy.CodeInvalid, "job %s: a negative time or resource", j.ID)
		case j.Priority < jobs.MinPriority || j.Priority > jobs.MaxPriority:
			return entropy.Errorf(entropy.CodeInvalid, "job %s: priority %d is not in %d to %d", j.ID, j.Priority, jobs.MinPriority, jobs.MaxPriority)
		case j.After < 0 || j.After > i:
			return entropy.Errorf(entropy.CodeInvalid, "job %s waits for job %d, which does not come before it", j.ID, j.After)
		case i > 0 && j.Submit < w[i-1].Submit:
			return entropy.Errorf(entropy.CodeInvalid, "job %s is submitted before job %s, which comes before it", j.ID, w[i-1].ID)
		}
	}
	return nil
}

// Horizon returns a generous upper bound on the time that workers need for the workload, including outages.
func (w Workload) Horizon(workers int) time.Duration {
	var work, longest time.Duration
	for i := range w {
		work += w[i].Runtime / time.Duration(max(1, workers))
		longest = max(longest, w[i].Runtime)
	}
	if len(w) == 0 {
		return 0
	}
	return w[len(w)-1].Submit + 4*work + 10*longest + 24*time.Hour
}

// Synthetic describes a randomly generated workload.
type Synthetic struct {
	Jobs       int
	Seed       uint64
	Rate       float64       // submissions per second, at exponential intervals; 0 submits all jobs at once
	Runtime    time.Duration // the median; 0 means one minute
	Spread     float64       // standard deviation of the log run time: 0 is constant, 1 is typical
	CPUs       int           // each job requests from 1 to this many CPUs; 0 means none
	Priorities int           // priorities range from -Priorities to Priorities
	Tenants    int           // number of equally likely tenants; 0 means 1
}

// round lists the round values that users tend to give as estimates (D. Tsafrir, Y. Etsion, D. Feitelson, "Modeling
// User Runtime Estimates", JSSPP 2005).
var round = []time.Duration{time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 4 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 48 * time.Hour, 7 * 24 * time.Hour}

// estimate rounds d up to a typical user estimate.
func estimate(d time.Duration) time.Duration {
	for _, r := range round {
		if d <= r {
			return r
		}
	}
	return d.Round(time.Hour) + time.Hour
}

// Draw draws the workload: Poisson arrivals, log-normal run times, estimates of one
// to five times the run time, rounded up. Equal descriptions give equal workloads.
func (s Synthetic) Draw() Workload {
	r := rand.New(rand.NewPCG(s.Seed, 0x7374756479))
	median := s.Runtime
	median = cmp.Or(median, time.Minute)
	w := make(Workload, s.Jobs)
	at := time.Duration(0)
	for i := range w {
		if s.Rate > 0 {
			at += time.Duration(r.ExpFloat64() / s.Rate * float64(time.Second))
		}
		run := time.Duration(float64(median) * math.Exp(s.Spread*r.NormFloat64())).Truncate(time.Millisecond)
		w[i] = Job{ID: strconv.Itoa(i + 1), Submit: at.Truncate(time.Millisecond), Runtime: run,
			Estimate: estimate(time.Duration(float64(run) * (1 + 4*r.Float64())))}
		if s.CPUs > 0 {
			w[i].CPUs = entropy.Amount(1+r.IntN(s.CPUs)) * entropy.Unit
		}
		if s.Priorities > 0 {
			w[i].Priority = r.IntN(2*s.Priorities+1) - s.Priorities
		}
		if s.Tenants > 1 {
			w[i].Tenant = fmt.Sprint("t", r.IntN(s.Tenants))
		}
	}
	return w
}
