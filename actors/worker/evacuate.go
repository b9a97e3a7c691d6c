package worker

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// evacuateInterval is how often the node checks its jobs during an evacuation.
const evacuateInterval = 100 * time.Millisecond

// evacuator holds the state of an evacuation, in which the node finishes or hands back all its jobs before a deadline.
// It needs no session, so it also works while the control plane is unreachable.
type evacuator struct {
	news chan struct{} // signaled when the report changes, to trigger an early heartbeat

	mu      sync.Mutex
	report  *jobs.Evacuation                     // nil without an evacuation; never changed, only replaced
	results map[entropy.AssignmentID]jobDelivery // nil without an evacuation

	// Used only by the evacuate goroutine.
	id        string
	jobs      map[entropy.AssignmentID]*evacuee
	published evacuation.Report
}

// evacuee tracks the progress of one assignment during an evacuation.
type evacuee struct {
	jobs.EvacuatedJob
	shards   bool
	saves    bool
	asked    bool      // the job was asked to save or to stop
	ready    time.Time // time of its latest checkpoint before that request
	signaled time.Time // when it was sent its checkpoint signal; zero if it was not
	stopped  bool
	early    bool // it had ended before the evacuation, so its result may have been delivered unnoticed
}

// jobDelivery describes a job's result that was delivered and has received its verdict.
type jobDelivery struct {
	completion jobs.Completion
	verdict    jobs.Verdict
	continues  bool      // its next attempt starts with its changes
	ready      time.Time // time of its latest checkpoint
	unsaved    string    // why that checkpoint was not uploaded; "" if it was
}

func (e *evacuator) current() *jobs.Evacuation {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.report
}

// noteDelivery records a result and its verdict for the evacuation report, before the result is removed from the spool.
// It does nothing unless an evacuation is in progress.
func (n *Node) noteDelivery(r *result, verdict jobs.Verdict) {
	if !n.triggers.active() {
		return
	}
	d := jobDelivery{completion: r.exit.Completion, verdict: verdict}
	if r.exit.Changes {
		list, _ := undeclared.LoadList(n.workspaceOf(r)) // the delivery reports an error
		d.continues = list.Continued
	}
	if r.exit.Checkpoint && r.ex == executor(n.exec) {
		saver := n.saving(d.completion.JobID, r.exit.ID()).saver
		d.ready, d.unsaved = saver.LastReady(), saver.Unsaved()
	}
	n.evac.mu.Lock()
	defer n.evac.mu.Unlock()
	if n.evac.results != nil {
		n.evac.results[r.exit.ID()] = d
	}
}

// evacuate runs an evacuation whenever a trigger requests one, until ctx ends.
func (n *Node) evacuate(ctx context.Context) {
	requests := time.NewTicker(triggerInterval)
	defer requests.Stop()
	for {
		var again <-chan time.Time
		if d := n.triggers.combined(); len(d.ids) == 0 {
			n.endEvacuation()
		} else if !n.advanceEvacuation(ctx, d) && time.Since(d.deadline) < time.Minute { // long after the deadline, the slower ticker suffices
			again = time.After(evacuateInterval)
		}
		select {
		case <-again:
		case <-requests.C:
			n.readRequests()
		case <-n.triggers.changed:
			n.slots.signal()
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) endEvacuation() {
	e := &n.evac
	if e.id == "" {
		return
	}
	e.id, e.jobs = "", nil
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report, e.results = nil, nil
	retry.Wake(e.news)
	n.log.Info("the evacuation has ended")
}

// advanceEvacuation takes the next evacuation step for each assignment, and reports whether the evacuation is done.
func (n *Node) advanceEvacuation(ctx context.Context, d demands) (done bool) {
	e := &n.evac
	first := e.id == ""
	if first {
		e.id, e.jobs = entropy.NewID(), map[entropy.AssignmentID]*evacuee{}
		e.mu.Lock()
		e.results = map[entropy.AssignmentID]jobDelivery{}
		e.mu.Unlock()
		n.log.Warn("evacuating the worker", slog.String("reason", cmp.Or(d.local, "requested by an operator")),
			slog.Duration("within", time.Until(d.deadline).Round(time.Second)))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	idle := n.slots.used() == 0 // read first: a job that leaves its slot after this is still listed in the inventory below
	held, err := n.inventory(ctx)
	if err != nil {
		n.log.Debug("the evacuation cannot list the jobs yet", slog.Any("error", err))
		return false
	}
	// Do not wait for results that were set aside before the evacuation because the control plane did not recognize
	// them.
	held = slices.DeleteFunc(held, func(h entropy.Held) bool { return e.jobs[h.AssignmentID] == nil && n.out.isParked(h.AssignmentID) })
	n.noteDepartures(held)
	var stops []jobs.StopDirective
	for _, h := range held {
		j := e.jobs[h.AssignmentID]
		if j == nil {
			j = &evacuee{JobID: h.JobID, AssignmentID: h.AssignmentID, early: first && h.Spooled}
			e.jobs[h.AssignmentID] = j
		}
		if grace := n.advanceJob(ctx, j, h, d); grace > 0 {
			stops = append(stops, jobs.StopDirective{AssignmentID: h.AssignmentID, Reason: entropy.ReasonEvacuate, Grace: entropy.Duration(grace)})
		}
	}
	n.stop(stops)
	done = idle && len(held) == 0
	n.publishEvacuation(d, done)
	return done
}

// noteDepartures records the final state of the jobs that the node no longer holds.
func (n *Node) noteDepartures(held []entropy.Held) {
	here := make(map[entropy.AssignmentID]bool, len(held))
	for _, h := range held {
		here[h.AssignmentID] = true
	}
	n.evac.mu.Lock()
	defer n.evac.mu.Unlock()
	for id, j := range n.evac.jobs {
		if d, ok := n.evac.results[id]; ok {
			j.conclude(&d)
		} else if !here[id] && j.early {
			delete(n.evac.jobs, id)
		} else if !here[id] {
			j.State, j.Detail = jobs.EvacuatedUnsaved, "the worker no longer has it, and delivered no result"
		}
	}
}

// advanceJob takes the next evacuation step for one job. It returns the grace period if the job must be stopped, and
// otherwise 0. It asks for the stop again on every call, because a job that is still starting may miss the request.
func (n *Node) advanceJob(ctx context.Context, j *evacuee, h entropy.Held, d demands) (grace time.Duration) {
	if h.Spooled {
		j.State, j.Detail = jobs.EvacuatedOnDisk, "it has exited; its result and any last checkpoint are not uploaded yet, and stay on the worker's disk"
		return 0
	}
	j.State = jobs.EvacuatedRunning
	terms, known := n.slots.terms(h.AssignmentID)
	if !known && j.Detail != "" { // keep the earlier description; the job may have just left its slot
		return 0
	}
	j.saves, j.shards = terms.Saves, terms.Shards
	if _, paced := n.pacer.lookUp(h.AssignmentID); paced { // a Go handler may store its state itself
		terms.Saves = true
	}
	now := time.Now()
	p := prospect{Terms: terms, ran: boottime.Now() - terms.Began, progress: h.Progress, halfway: d.halfway.Sub(now), left: d.deadline.Sub(now)}
	switch {
	case !known:
		j.Detail = "the worker cannot tell whether it may be rerun"
		return 0
	case terms.NoRetry && h.Phase == jobs.PhaseInputs && n.fetches.returnable(h.AssignmentID):
		// Stop only the download. If that has just finished, the job runs.
		n.fetches.stop([]jobs.StopDirective{{AssignmentID: h.AssignmentID, Reason: entropy.ReasonEvacuate}})
		j.Detail = "its download is being stopped"
		return 0
	case terms.NoRetry:
		n.savesOnRequest(ctx, j, p.left) // get a checkpoint for a later "entropy retry --resume"
		j.AwaitsSave = false             // otherwise the control plane would stop the job
		j.Detail = "it cannot be rerun (--no-retry), so it is never handed back"
		return 0
	case h.Phase == jobs.PhaseInputs, j.stopped:
	case !j.asked && p.mayFinish():
		j.Detail = "it may still finish in time"
		return 0
	case n.savesOnRequest(ctx, j, p.left):
		j.Detail = "it was sent its checkpoint signal"
		return 0
	}
	j.stopped, j.Detail = true, "it was asked to stop, and has not exited yet"
	return p.grace()
}

// savesOnRequest sends a job its checkpoint signal once, and reports whether to keep waiting for the checkpoint.
// The job gets half of the remaining time.
func (n *Node) savesOnRequest(ctx context.Context, j *evacuee, left time.Duration) bool {
	now := time.Now()
	if !j.asked {
		if j.asked = true; j.saves && n.exec != nil {
			j.ready = n.saving(j.JobID, j.AssignmentID).saver.LastReady()
		}
		if p, _ := n.pacer.lookUp(j.AssignmentID); p.Follower && !j.shards {
			j.signaled, j.AwaitsSave = now, true
			return true
		}
		reached, err := n.askToSave(ctx, j.AssignmentID)
		if err != nil {
			n.log.Warn("cannot ask a job to save", slog.String("job_id", string(j.JobID)), slog.Any("error", err))
		}
		if reached {
			j.signaled = now
		}
	}
	p, ok := n.pacer.lookUp(j.AssignmentID)
	return (ok && p.waiting || j.AwaitsSave) && !j.signaled.IsZero() && now.Sub(j.signaled) < left
}

// saveForOthers sends the checkpoint signal to member 0 of multi-node jobs whose other members are being evacuated.
func (s *session) saveForOthers(directives []jobs.SaveDirective) {
	for _, d := range directives {
		if !s.n.pacer.relay(d) {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		if _, err := s.n.askToSave(ctx, d.AssignmentID); err != nil {
			s.n.log.Warn("cannot ask a job to save", slog.String("assignment_id", string(d.AssignmentID)), slog.Any("error", err))
		}
		cancel()
	}
}

// conclude sets the final state and description of a job whose result was delivered.
func (j *evacuee) conclude(d *jobDelivery) {
	c := &d.completion
	j.State = jobs.EvacuatedHandedBack
	switch {
	case d.verdict != jobs.VerdictAccepted:
		j.State, j.Detail = jobs.EvacuatedUnsaved, "the control plane no longer wanted this attempt ("+string(d.verdict)+")"
	case d.unsaved != "":
		j.State, j.Detail = jobs.EvacuatedUnsaved, handler.Cut("its last checkpoint was not uploaded: "+d.unsaved)
	case c.Reason == jobs.ReasonUnstarted:
		j.Detail = "it had not started"
	case c.Reason != entropy.ReasonEvacuate:
		j.State, j.Detail = jobs.EvacuatedFinished, cmp.Or(c.Message, string(c.Outcome))
	case !j.asked:
		j.Detail = "it had not started, had already been stopped, or failed while the host was shutting down"
	case j.AwaitsSave && !j.stopped:
		j.Uploaded, j.Detail = true, "member 0 saved a checkpoint, which was uploaded"
	case j.AwaitsSave:
		j.Detail = "member 0 did not save in time; it may still save on SIGTERM, or else the job resumes from its previous checkpoint, if any"
	case d.continues && !j.saves:
		j.Detail = "it continues with its files once they have arrived"
	case !j.saves:
		j.Detail = "it has no checkpoints, so it starts over"
	case d.ready.Equal(j.ready):
		j.Detail = "it did not save when asked, so it resumes from its previous checkpoint, if any"
		if c.Signal == "SIGKILL" {
			j.Detail += "; it was killed after the grace period"
		}
	case j.shards:
		j.Detail = "its shard was delivered; the checkpoint counts once every member has saved that step"
	default:
		j.Uploaded, j.Detail = true, "it saved a checkpoint, which was uploaded"
	}
}

// publishEvacuation publishes the evacuation report, if it has changed, to the control plane and to local commands.
func (n *Node) publishEvacuation(d demands, done bool) {
	e := &n.evac
	report := &jobs.Evacuation{ID: e.id, Order: d.order, Local: d.local, Done: done}
	for _, j := range e.jobs {
		report.Jobs = append(report.Jobs, j.EvacuatedJob)
	}
	slices.SortFunc(report.Jobs, func(a, b jobs.EvacuatedJob) int {
		if a.State.Safe() == b.State.Safe() {
			return cmp.Or(cmp.Compare(a.JobID, b.JobID), cmp.Compare(a.AssignmentID, b.AssignmentID))
		}
		if a.State.Safe() {
			return 1
		}
		return -1
	})
	report = report.Bounded()
	e.mu.Lock()
	if !reflect.DeepEqual(report, e.report) {
		e.report = report
		retry.Wake(e.news)
	}
	e.mu.Unlock()
	local := evacuation.Report{Evacuation: *report, Requests: d.ids}
	if d.local == "" || reflect.DeepEqual(local, e.published) {
		return
	}
	if err := evacuation.Dir(n.conf.DataDir).Publish(local); err != nil {
		n.log.Debug("cannot write the report on the evacuation yet", slog.Any("error", err))
		return
	}
	e.published = local
}

func (o *outbox) isParked(id entropy.AssignmentID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.parked[id] != nil
}

// terms returns a running assignment's timeout, retry and checkpoint settings, if they are known.
func (s *slots) terms(id entropy.AssignmentID) (supervisor.Terms, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil {
		return h.terms, h.terms.Began != 0
	}
	return supervisor.Terms{}, false
}

// setTerms records a running assignment's timeout, retry and checkpoint settings.
func (s *slots) setTerms(id entropy.AssignmentID, t supervisor.Terms) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil {
		h.terms = t
	}
}

// restartTerms records that an assignment's run timeout counts from now at the earliest, because its setup still runs.
func (s *slots) restartTerms(id entropy.AssignmentID, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil && h.terms.Began != 0 {
		h.terms.Began = now
	}
}

// adoptTerms loads the [supervisor.Terms] of jobs that an earlier agent started.
func (n *Node) adoptTerms(ctx context.Context) error {
	if n.exec == nil {
		return nil
	}
	c, err := n.exec.connected(ctx)
	if err != nil {
		return err
	}
	if terms := c.Hello().Terms; terms != nil {
		for id, t := range *terms {
			n.slots.setTerms(id, t)
		}
	}
	return nil
}
