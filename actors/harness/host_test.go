package harness

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/simgrant"
	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// host is a model worker: its supervisor, its spool, and the agent that talks to
// the control plane. The supervisor and the jobs outlive the agent; the disk
// outlives them all.
type host struct {
	w      *world
	id     entropy.WorkerID
	link   simnet.Link
	slots  int
	cpu    entropy.Amount
	labels map[string]string

	plane   *plane // from boot to reboot; stopped while the machine sleeps
	bootID  string
	agent   *agent // nil while it is down
	runs    []*run
	spool   []*entry
	spoolID string
	spooled uint64
	started map[entropy.AssignmentID]bool // the assignments that were ever started; survives a reboot
	decided map[entropy.AssignmentID]jobs.Verdict

	grants   simgrant.Queue
	recalled uint64 // see jobs.Directives.Recall
}

// run is one execution of an assignment on a host.
type run struct {
	held     entropy.Held
	spec     *entropy.JobSpec
	trust    time.Duration // the lease can be relied on until then
	stopping entropy.Reason
	over     bool
}

// entry is a result in the spool.
type entry struct {
	completion jobs.Completion
	durable    bool
	staged     bool // its artifacts are at the control plane
	attached   bool // its artifacts were sent inline with a completion
	detached   bool // its output is no longer sent with a completion
	sending    bool
	agent      *agent // the agent that was running when the entry was created
}

func (w *world) buildHosts() {
	for i := range w.shape.hosts {
		id := entropy.WorkerID(fmt.Sprintf("w%d", i+1))
		h := &host{w: w, id: id, link: simnet.Link{Name: string(id)}, slots: 1 + w.rng.IntN(w.shape.slots),
			cpu:    entropy.Amount(2+w.rng.IntN(3)) * entropy.Unit,
			labels: map[string]string{"zone": []string{"a", "b"}[i%2]}, plane: &plane{name: string(id), dead: true}, spoolID: w.name("spool"),
			started: make(map[entropy.AssignmentID]bool), decided: make(map[entropy.AssignmentID]jobs.Verdict)}
		w.hosts = append(w.hosts, h)
	}
}

func (h *host) up() bool { return !h.plane.dead }

// boot starts the machine.
func (h *host) boot() {
	if h.up() {
		return
	}
	h.plane, h.bootID = &plane{name: string(h.id)}, h.w.name("boot")
	h.w.note("%s boots (%s)", h.id, h.bootID)
	h.startAgent()
}

// reboot takes the machine down: its processes die, and what was not yet on disk
// is gone.
func (h *host) reboot(down time.Duration) {
	if !h.up() {
		return
	}
	h.w.note("%s goes down", h.id)
	h.w.con.kill(h.plane)
	h.agent = nil
	for _, r := range h.runs {
		r.over = true
	}
	h.runs, h.grants = nil, simgrant.Queue{}
	before := len(h.spool)
	h.spool = slices.DeleteFunc(h.spool, func(e *entry) bool { return !e.durable })
	h.w.tally[tally.ResultLostUnsynced] += before - len(h.spool)
	h.w.after(nil, down, h.boot)
}

// suspend pauses the machine, as system sleep does. Its boot clock keeps running.
func (h *host) suspend(d time.Duration) {
	p := h.plane
	if p.dead || p.paused {
		return
	}
	h.w.note("%s sleeps for %s", h.id, d)
	h.w.tally[tally.WorkerSuspended]++
	h.w.con.pause(p, true)
	h.w.after(p.parent, d, func() {
		if p.dead {
			return
		}
		h.w.con.pause(p, false)
		h.w.note("%s wakes", h.id)
		for _, r := range slices.Clone(h.runs) { // the supervisor looks at the clock before anything else
			h.keepContract(r)
		}
		h.w.check.Resumed(h.id)
	})
}

// crashAgent kills the agent. The jobs run on.
func (h *host) crashAgent(down time.Duration) {
	if h.agent == nil {
		return
	}
	h.w.note("%s loses its agent", h.id)
	h.w.con.kill(h.agent.plane)
	h.agent = nil
	h.w.after(h.plane, down, func() {
		if h.agent == nil {
			h.startAgent()
		}
	})
}

// inventory lists every assignment that runs or waits in the spool.
func (h *host) inventory() []entropy.Held {
	var held []entropy.Held
	for _, r := range h.runs {
		held = append(held, r.held)
	}
	for _, e := range h.spool {
		held = append(held, entropy.Held{JobID: e.completion.JobID, AssignmentID: e.completion.AssignmentID, Spooled: true})
	}
	return held
}

// taken counts the runs that occupy a slot in the worker's own accounting, which leaves out actors and their
// descendants.
func (h *host) taken() (n int) {
	for _, r := range h.runs {
		if !h.w.check.Job(r.held.JobID).InTree() {
			n++
		}
	}
	return n
}

func (h *host) running(id entropy.AssignmentID) *run {
	i := slices.IndexFunc(h.runs, func(r *run) bool { return r.held.AssignmentID == id })
	if i < 0 {
		return nil
	}
	return h.runs[i]
}

// start executes an assignment, unless it was started before.
func (h *host) start(a *jobs.Assignment, trust time.Duration) {
	w := h.w
	if h.started[a.AssignmentID] {
		return
	}
	h.started[a.AssignmentID] = true
	r := &run{held: entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}, spec: &a.Spec, trust: trust}
	if a.Spec.Disconnect.Worker == jobs.DisconnectStop && w.now() >= trust-killLead {
		h.runs = append(h.runs, r)
		h.finish(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract}) // the answer came too late
		return
	}
	w.note("%s starts %s %s", h.id, a.JobID, w.trace.short(string(a.AssignmentID)))
	w.check.starts(h, a, r)
	h.runs = append(h.runs, r)
	took := w.between(10*time.Millisecond, w.shape.longestRun)
	if long := w.isolate(h); long > 0 {
		took = long
	}
	if exit := func() { w.after(h.plane, took, func() { h.exit(r) }) }; w.forest != nil {
		w.forest.start(h, r, exit)
	} else {
		exit()
	}
	if a.Spec.Disconnect.Worker == jobs.DisconnectStop {
		h.guard(r)
	}
}

// killLead is a safety margin. A job that must not outlive its lease is killed this long before run.trust.
const killLead = 200 * time.Millisecond

// guard ends a run before its lease can expire at the control plane.
func (h *host) guard(r *run) {
	h.w.after(h.plane, r.trust-killLead-h.w.now(), func() {
		if h.keepContract(r); !r.over {
			h.guard(r)
		}
	})
}

// keepContract kills a run with the DisconnectStop policy if its lease is about to expire.
func (h *host) keepContract(r *run) {
	if h.w.mutant == ContractIgnored {
		r.trust = h.w.now() + time.Hour
	}
	if !r.over && r.spec.Disconnect.Worker == jobs.DisconnectStop && h.w.now() >= r.trust-killLead {
		h.w.tally[tally.StoppedByContract]++
		h.finish(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract})
	}
}

// stop ends a run at the control plane's request.
func (h *host) stop(id entropy.AssignmentID, why entropy.Reason) {
	r := h.running(id)
	if r == nil || r.stopping != "" {
		return
	}
	r.stopping = why
	h.w.after(h.plane, h.w.between(0, time.Second), func() {
		h.finish(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: why})
	})
}

// exit simulates a job's own exit, with a random outcome.
func (h *host) exit(r *run) {
	c := jobs.Completion{Outcome: jobs.OutcomeSucceeded}
	code := 0
	switch s := &h.w.shape; {
	case h.w.chance(s.breaking):
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, "the executor broke"
	case h.w.chance(s.failing):
		code = 1 + h.w.rng.IntN(2)
		c.Outcome, c.Reason, c.ExitCode = jobs.OutcomeFailed, entropy.ReasonExit, &code
	default:
		c.ExitCode = &code
		if s.grants {
			c.Usage = &jobs.Usage{Wall: entropy.Duration(s.longestRun / 8)} // understate the run time, so that grants queue up on the host
		}
		if len(r.spec.Artifacts) > 0 {
			content := contentOf(r.held.JobID)
			c.Artifacts = []entropy.Artifact{{Name: "result", SHA256: hashOf(content), Size: int64(len(content))}}
		}
	}
	h.finish(r, c)
}

// contentOf returns the content of a job's artifact, which is the same on every worker.
func contentOf(id entropy.JobID) []byte { return []byte("what " + string(id) + " made") }

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// finish puts the result of a run into the spool and, once that is on disk, has
// it reported.
func (h *host) finish(r *run, c jobs.Completion) {
	w := h.w
	if r.over {
		return
	}
	r.over = true
	h.runs = slices.DeleteFunc(h.runs, func(o *run) bool { return o == r })
	h.spooled++
	c.JobID, c.AssignmentID, c.SpoolID, c.CompletionSeq = r.held.JobID, r.held.AssignmentID, h.spoolID, h.spooled
	e := &entry{completion: c, agent: h.agent}
	h.spool = append(h.spool, e)
	w.check.Spooled(&c)
	h.advance()
	if h.agent != nil {
		h.agent.vacate(r.held)
	}
	w.note("%s ended %s %s: %s %s", h.id, c.JobID, w.trace.short(string(c.AssignmentID)), c.Outcome, c.Reason)
	took := w.between(0, 4*w.shape.fsync)
	if w.chaos && w.chance(3*w.shape.slowSync) {
		took += w.between(0, 5*time.Second)
		if w.chance(.1) { // a randomly timed reboot would rarely happen during the sync
			w.after(h.plane, took/2, func() {
				if w.chaos {
					h.reboot(time.Second)
				}
			})
		}
	}
	w.after(h.plane, took, func() {
		e.durable = true
		h.wakeAgent()
	})
	h.wakeAgent()
}

func (h *host) wakeAgent() {
	if h.agent != nil {
		h.agent.report()
		h.agent.claim()
	}
}

// forget deletes a result from the spool. The checker requires that the control plane has given its verdict on the
// result.
func (h *host) forget(e *entry) {
	h.w.check.Forgotten(&e.completion)
	h.spool = slices.DeleteFunc(h.spool, func(o *entry) bool { return o == e })
}

// refuses reports whether this host's own policy rejects the job.
func (h *host) refuses(id entropy.JobID) bool {
	v := uint32(2166136261)
	for _, b := range []byte(string(h.id) + string(id)) {
		v = (v ^ uint32(b)) * 16777619
	}
	return float64(v%1000)/1000 < h.w.shape.refusing
}
