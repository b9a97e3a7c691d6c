package worker

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/pace"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// handlerRetry is the delay before signaling a job again if it has not installed a signal handler yet.
const handlerRetry = time.Second

// pacer decides when running jobs are asked to save a checkpoint. Its times are readings of the boot clock. Its methods
// may be called from any goroutine.
type pacer struct {
	added chan struct{} // signaled when a job is added

	mu    sync.Mutex
	state pacerState
}

// paced is an assignment that can be asked to save a checkpoint. The exported fields survive a restart of the agent.
type paced struct {
	Job      entropy.JobID `json:"job"`
	Signal   string        `json:"signal"`
	Fixed    time.Duration `json:"fixed,omitempty"` // the job's own checkpoint interval; 0 lets the pacer choose one
	Members  int           `json:"members,omitempty"`
	Follower bool          `json:"follower,omitempty"` // a multi-node member other than member 0; it gets no periodic requests
	Cost     pace.Cost     `json:"cost"`
	Since    time.Duration `json:"since"` // time of its start, latest request or latest save

	relayed  []string      // IDs of other members' evacuations that have already triggered a request
	waiting  bool          // the request at Since is unanswered
	ready    time.Time     // time of the latest checkpoint before that request
	requests chan struct{} // delivers requests to a Go handler; nil for a command
	retryAt  time.Duration // when to signal again because the job had no signal handler; otherwise 0
}

func newPacer() *pacer {
	return &pacer{added: make(chan struct{}, 1), state: pacerState{Jobs: map[entropy.AssignmentID]*paced{}}}
}

// begin starts scheduling checkpoint requests for a command that is about to run, if its job has a checkpoint signal.
func (p *pacer) begin(a *jobs.Assignment, now time.Duration) {
	policy := a.Spec.Checkpoint
	if policy.SignalName() == "" || a.Guest() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(a.AssignmentID, &paced{Job: a.JobID, Signal: policy.SignalName(), Fixed: policy.Interval.D(), Members: a.Members, Follower: a.Rank > 0, Since: now})
}

// subscribe starts scheduling checkpoint requests for a Go handler, and returns the channel on which the handler
// receives them.
func (p *pacer) subscribe(r *Run) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.state.Jobs[r.AssignmentID]; j != nil {
		return j.requests
	}
	j := &paced{Job: r.JobID, Since: boottime.Now(), requests: make(chan struct{}, 1)}
	if r.checkpoint != nil {
		j.Fixed = r.checkpoint.Interval.D()
	}
	p.add(r.AssignmentID, j)
	return j.requests
}

// add starts scheduling checkpoint requests for an assignment. The caller holds mu.
func (p *pacer) add(id entropy.AssignmentID, j *paced) {
	p.state.Jobs[id] = j
	retry.Wake(p.added)
}

func (p *pacer) lookUp(id entropy.AssignmentID) (paced, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.state.Jobs[id]; j != nil {
		return *j, true
	}
	return paced{}, false
}

// relay records the control plane's request that a job save a checkpoint because another of its members is being
// evacuated. It reports whether to signal the job: only once per evacuation, and not while an earlier request is
// unanswered.
func (p *pacer) relay(d jobs.SaveDirective) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.state.Jobs[d.AssignmentID]
	if j == nil || slices.Contains(j.relayed, d.Evacuation) {
		return false
	}
	j.relayed = append(j.relayed, d.Evacuation)
	return !j.waiting
}

// prune forgets the assignments that have ended, and returns the others.
func (p *pacer) prune(running func(entropy.AssignmentID) bool) (ids []entropy.AssignmentID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.state.Jobs, func(id entropy.AssignmentID, _ *paced) bool { return !running(id) })
	for id := range p.state.Jobs {
		ids = append(ids, id)
	}
	return ids
}

// asked records that a job was asked to save a checkpoint. If the request was not delivered, it schedules a retry instead.
func (p *pacer) asked(id entropy.AssignmentID, at time.Duration, ready time.Time, delivered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch j := p.state.Jobs[id]; {
	case j == nil:
	case delivered:
		j.Since, j.waiting, j.ready, j.retryAt = at, true, ready, 0
	default:
		j.retryAt = at + handlerRetry
	}
}

// saved records that a job has finished saving a checkpoint. The duration of the save is known only if the pacer requested it.
func (p *pacer) saved(id entropy.AssignmentID, at time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.state.Jobs[id]; j != nil {
		if j.waiting {
			j.Cost.Measured(at - j.Since)
		}
		j.Since, j.waiting = max(at, j.Since), false
	}
}

// schedule returns the checkpoint interval and the figures it is based on, or nil if the job gets no periodic
// requests.
func (p *pacer) schedule(id entropy.AssignmentID) *jobs.SaveSchedule {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.state.Jobs[id]
	if j == nil || j.Follower {
		return nil
	}
	// A multi-node job stops when any member fails, so divide the mean time between failures (MTBF) by the number of
	// members. This assumes that the other hosts fail as often as this one.
	cost, mtbf := j.Cost.Estimate(), p.state.History.MTBF()/time.Duration(max(j.Members, 1))
	return &jobs.SaveSchedule{Interval: entropy.Duration(cmp.Or(j.Fixed, pace.Interval(cost, mtbf))), Fixed: j.Fixed > 0,
		Cost: entropy.Duration(cost.Round(time.Millisecond)), Saves: j.Cost.Saves, MTBF: entropy.Duration(mtbf.Round(time.Minute)), NoHandler: j.retryAt > 0}
}

// due reports whether an assignment should be asked to save a checkpoint now. An unanswered request is repeated, but
// not while the save may still be in progress.
func (p *pacer) due(id entropy.AssignmentID, now time.Duration) bool {
	j, ok := p.lookUp(id)
	s := p.schedule(id)
	if !ok || s == nil {
		return false
	}
	wait := s.Interval.D()
	if j.waiting {
		wait = max(wait, 3*j.Cost.Mean)
	}
	return now >= max(j.Since+wait, j.retryAt)
}

// paceSaves asks jobs to save until ctx ends. It does not depend on a session: a job also
// saves while the control plane is unreachable.
func (n *Node) paceSaves(ctx context.Context) {
	record := time.NewTicker(pace.RecordInterval)
	defer record.Stop()
	for {
		var tick <-chan time.Time
		for _, id := range n.pacer.prune(n.slots.has) {
			n.paceOne(ctx, id)
			tick = time.After(saveInterval)
		}
		select {
		case <-tick:
		case <-n.pacer.added:
			n.recordPace(true)
		case <-record.C:
			n.recordPace(true)
		case <-ctx.Done():
			n.recordPace(false)
			return
		}
	}
}

// paceOne checks whether an assignment has saved the requested checkpoint, and if so records how long that took. It
// then requests the next checkpoint if one is due.
func (n *Node) paceOne(ctx context.Context, id entropy.AssignmentID) {
	if j, ok := n.pacer.lookUp(id); ok && j.waiting && j.requests == nil {
		if ready := n.saving(j.Job, id).saver.LastReady(); !ready.IsZero() && !ready.Equal(j.ready) {
			n.pacer.saved(id, boottime.Now()-max(time.Since(ready), 0))
		}
	}
	if !n.pacer.due(id, boottime.Now()) {
		return
	}
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := n.askToSave(call, id); err != nil && ctx.Err() == nil {
		n.log.Warn("cannot ask a job to save", slog.String("assignment_id", string(id)), slog.Any("error", err))
	}
}
