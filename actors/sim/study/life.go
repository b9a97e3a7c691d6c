package study

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// command is what every simulated job runs.
var command = []string{"simulated"}

// newJob builds the state machine for job i of the workload by submitting it. To save memory, a job that has never
// started is not kept, but is rebuilt each time it is needed.
func (r *run) newJob(i int) *entropy.Job {
	row := &r.jobs[i]
	s := entropy.JobSpec{Command: command, Priority: row.Priority, Tenant: row.Tenant, Queue: row.Queue, Resources: r.needs(row),
		Preemptible: r.cfg.Scheduling.PreemptPriority != nil}
	if row.Estimate > 0 {
		s.RunTimeout = entropy.Duration(max(row.Estimate, row.Runtime))
	}
	j := &entropy.Job{ID: entropy.JobID(strconv.Itoa(i))}
	d, err := j.Decide(jobs.Submit{Spec: s, SpecHash: "simulated"}, epoch.Add(r.results[i].Submitted))
	r.apply(j, d, err)
	return j
}

// needs returns the resources that a workload row requests. Rows with equal requests share one map.
func (r *run) needs(row *Job) entropy.Resources {
	key := demand{row.CPUs, row.GPUs, row.Memory}
	if key == (demand{}) {
		return nil
	}
	if r.specs[key] == nil {
		n := make(entropy.Resources)
		for name, amount := range map[string]entropy.Amount{entropy.ResourceCPU: row.CPUs, jobs.ResourceGPU: row.GPUs, jobs.ResourceMemory: row.Memory} {
			if amount > 0 && (name != jobs.ResourceMemory || r.total.Memory > 0) {
				n[name] = amount
			}
		}
		r.specs[key] = n
	}
	return r.specs[key]
}

// decide runs a command through the job's Decide and Apply at the current time.
func (r *run) decide(j *entropy.Job, cmd jobs.JobCommand) {
	d, err := j.Decide(cmd, r.wall())
	r.apply(j, d, err)
}

// apply applies a decision's events. Any error is a bug, so it panics.
func (r *run) apply(j *entropy.Job, d jobs.Decision, err error) {
	for k := range d.Events {
		if err == nil {
			err = j.Apply(d.Events[k])
		}
	}
	if err != nil {
		panic(fmt.Sprintf("study: job %s: %v", j.ID, err))
	}
}

// start begins an attempt on worker w. Its resources must already be allocated.
func (r *run) start(i, w int, res entropy.Resources, gpus []jobs.GPUShare) {
	j := r.kept[i]
	if j == nil {
		j = r.newJob(i)
	}
	delete(r.kept, i)
	id := entropy.AssignmentID(string(j.ID) + "." + strconv.Itoa(j.Attempt+1))
	r.decide(j, jobs.Assign{AssignmentID: id, WorkerID: r.names[w], Incarnation: 1, TTL: leaseTTL, Resources: res, GPUs: gpus})
	r.decide(j, jobs.Ack{AssignmentID: id, WorkerID: r.names[w]})
	r.planner.Sync(j, r.wall())
	r.queued--
	a := &attempt{job: j, worker: w, gpus: gpus, started: r.now}
	r.live[i] = a
	r.meter.use(r, i, 1)
	res0 := &r.results[i]
	if res0.Attempts++; res0.Attempts == 1 {
		res0.Start = r.now
	}
	if res0.struck > 0 {
		r.sum.recoveries = append(r.sum.recoveries, r.now-res0.struck)
		res0.struck = 0
	}
	res0.Worker, res0.Last = w+1, r.now
	length := r.length(i)
	if fails, at := r.fails(i, res0.Attempts); fails {
		length = time.Duration(float64(length) * at)
	}
	a.ends = r.now + length
	a.number = r.at(a.ends, ended, i)
}

// length returns how long the next attempt of a job runs if nothing ends it.
func (r *run) length(i int) time.Duration {
	left := r.jobs[i].Runtime - r.results[i].saved
	if c := r.cfg.Checkpoint; c > 0 && left > c {
		left += time.Duration(int64(left-1) / int64(c) * int64(r.cfg.CheckpointCost))
	}
	return left
}

// cut accounts for an interrupted attempt: its work since the last checkpoint is lost.
func (r *run) cut(i int, a *attempt) {
	ran, res := r.now-a.started, &r.results[i]
	if c := r.cfg.Checkpoint; c > 0 {
		whole := time.Duration(int64(ran) / int64(c+r.cfg.CheckpointCost) * int64(c))
		res.saved += whole
		ran -= whole
	}
	res.Lost += ran
}

// strike kills an attempt in an outage. The argument notice is the delay until the control plane detects the loss and
// ends the lease.
func (r *run) strike(i int, a *attempt, notice time.Duration) {
	a.struck = true
	r.meter.use(r, i, -1)
	r.sum.Struck++
	r.sum.strikes = append(r.sum.strikes, r.now-a.started)
	r.results[i].struck = r.now
	r.cut(i, a)
	a.number = r.at(r.now+notice, noticed, i)
}

// lose ends the lease of an attempt whose worker is silent.
func (r *run) lose(i int, a *attempt) {
	delete(r.live, i)
	r.hold(a.worker, &r.jobs[i], a.gpus, -1)
	if r.hosts[a.worker].down > 0 && r.seen[a.worker].State == jobs.WorkerAlive {
		lost := r.seen[a.worker]
		lost.State = jobs.WorkerLost
		r.planner.SetWorker(&lost)
	}
	r.decide(a.job, jobs.EndLease{AssignmentID: a.job.Lease.AssignmentID, Cause: jobs.CauseLeaseExpired, Uncounted: true, Eligible: len(r.hosts)})
	r.next(i, a.job)
	r.markFree(a.worker)
}

// next requeues, retries or finishes a job whose attempt has ended.
func (r *run) next(i int, j *entropy.Job) {
	switch j.State {
	case entropy.Pending:
		r.kept[i] = j
		r.queued++
	case entropy.Retrying:
		r.kept[i] = j
		r.at(j.RetryAt.Sub(epoch), woken, i)
	default:
		r.done(i, j.State)
	}
	r.planner.Sync(j, r.wall())
}

// fails reports whether an attempt fails, and after what fraction of its run time. The result depends only on the seed,
// the job and the attempt, so every policy sees the same failures.
func (r *run) fails(i, attempt int) (bool, float64) {
	if r.cfg.Fail == 0 {
		return false, 0
	}
	draw := rand.New(rand.NewPCG(r.cfg.Seed, uint64(i)<<20^uint64(attempt)))
	return draw.Float64() < r.cfg.Fail, draw.Float64()
}

// end completes an attempt that has finished or was preempted.
func (r *run) end(i int, a *attempt, preempted bool) {
	delete(r.live, i)
	j := a.job
	c := jobs.Completion{JobID: j.ID, AssignmentID: j.Lease.AssignmentID, SpoolID: "s", CompletionSeq: r.seq, Outcome: jobs.OutcomeSucceeded}
	fails, _ := r.fails(i, r.results[i].Attempts)
	switch {
	case preempted:
		c.Outcome, c.Reason = jobs.OutcomeStopped, entropy.ReasonPreempt
		r.sum.Preemptions++
		r.cut(i, a)
	case fails:
		c.Outcome, c.Reason = jobs.OutcomeFailed, entropy.ReasonExit
		r.cut(i, a)
	}
	r.decide(j, jobs.Complete{Completion: c, WorkerID: r.names[a.worker]})
	r.meter.use(r, i, -1)
	r.hold(a.worker, &r.jobs[i], a.gpus, -1)
	r.next(i, j)
	r.markFree(a.worker)
}
