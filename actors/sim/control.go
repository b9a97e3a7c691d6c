package sim

import (
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// saveInterval is how often the control plane saves the workers' last-heard times.
const saveInterval = 500 * time.Millisecond

// control simulates the control plane process, from one start to its crash.
type control struct {
	w           *world
	dead        bool
	pausedUntil time.Duration
	journal     journal
	clock       clock
	planner     Planner

	jobs         map[entropy.JobID]*actor
	order        []*actor // oldest first
	sessions     []*session
	waiting      map[entropy.JobID][]entropy.JobID // dependent jobs, by the job that they wait for
	calls        []*call                           // not yet answered
	doing        map[string]bool                   // operations in progress
	retryWaiters []*actor                          // jobs waiting for a slot under the retry limit, in order

	listenBase time.Duration // the value of listening() at the virtual time listenFrom
	listenFrom time.Duration
	reboots    map[entropy.WorkerID]time.Duration
	matching   bool // a call of match is scheduled
	ticks      int
}

// actor holds one job's state in the control plane. It processes one command at a time.
type actor struct {
	id       entropy.JobID
	job      *entropy.Job // as committed
	busy     bool         // an append is under way
	queue    []func()
	granting bool // a lease is being granted

	assignment entropy.AssignmentID
	renewedAt  time.Duration // the value of control.listening() at the lease's last renewal
	ackBy      time.Duration // 0 once ACKed
	leaseTimer uint64
	wakeTimer  uint64
	wakeAt     time.Time
	waking     bool      // it is being woken
	wokenFor   time.Time // the wakeAt value that triggered the wake-up
	crew       crew
}

// startControl starts the control plane process. It recovers its state from the disk and starts its timers before it
// serves requests.
func (w *world) startControl() {
	c := &control{w: w, jobs: make(map[entropy.JobID]*actor), reboots: make(map[entropy.WorkerID]time.Duration),
		waiting: make(map[entropy.JobID][]entropy.JobID), doing: make(map[string]bool), listenBase: w.disk.listening, listenFrom: w.now}
	c.journal.c = c
	for _, wk := range w.workers {
		c.sessions = append(c.sessions, newSession(c, wk.id))
	}
	w.ctl = c
	w.check.listens(true)
	w.happens('s', "control")
	w.note("control starts with %d events", w.disk.seq)
	c.startClock()
	c.recover()
	c.every(saveInterval, c.save)
	c.every(w.shape.heartbeat/2, c.tick)
}

// recover rebuilds every state from the disk and arms every timer, before any
// request is served.
func (c *control) recover() {
	if c.w.mutant(TornRecovery) {
		c.w.disk.tear()
	}
	if d := &c.w.disk; c.w.mutant(SeqReused) && d.seq > 0 {
		d.seq--
	}
	for _, entity := range c.w.disk.order {
		h := c.w.disk.heads[entity]
		switch kind, id := entropy.SplitEntity(entity); kind {
		case core.KindWorker:
			s := c.session(entropy.WorkerID(id))
			s.worker = h.recoverWorker()
			s.heard = c.heardBefore(s.id)
		case entropy.KindJob:
			a := c.actor(entropy.JobID(id))
			a.job = h.recoverJob()
		}
	}
	c.w.check.recovered(c)
	c.newPlanner()
	for _, a := range c.order {
		if c.w.mutant(WakeForgotten) {
			a.wakeAt = a.job.WakeAt()
		}
		c.follow(a, &jobs.Decision{})
		c.watch(a)
		if l := a.job.Lease; l != nil {
			if a.renewedAt = c.heardBefore(l.WorkerID); a.job.Spec.Nodes != nil {
				c.recoverCrew(a)
			}
			c.arm(a)
		}
	}
	for _, a := range c.order {
		c.settleSoon(a)
	}
}

func (h *head) recoverJob() *entropy.Job {
	if h.record == nil {
		return h.job.Clone()
	}
	return must(jobs.DecodeJob(h.record, h.spec))
}

func (h *head) recoverWorker() *jobs.Worker {
	if h.record == nil {
		return h.worker.Clone()
	}
	return must(jobs.DecodeWorker(h.record))
}

// heardBefore returns the latest time, on the clock of c.listening, at which a worker may have made contact before the
// restart. That is its last saved heartbeat plus an allowance for unsaved ones. See onHeard.
func (c *control) heardBefore(id entropy.WorkerID) time.Duration {
	if c.w.mutant(RestartForgets) {
		return c.w.disk.heard[id]
	}
	return c.w.disk.heard[id] + c.w.shape.heartbeat + saveInterval
}

// crash ends the process.
func (c *control) crash() {
	c.journal.crash()
	c.dead = true
	c.w.ctl = nil
	c.w.check.listens(false)
	c.w.happens('x', "control")
	c.w.note("control crashes")
}

// pause stops the process for d, like SIGSTOP. Incoming messages wait.
func (c *control) pause(d time.Duration) {
	c.pausedUntil = c.w.now + d
	c.w.check.listens(false)
	c.w.tally[ControlPaused]++
	c.w.at(c.pausedUntil, func() {
		if c.dead {
			return
		}
		if !c.w.mutant(ListeningIgnored) {
			c.listenFrom += d // the pause must not count against leases
		}
		c.w.check.listens(true)
		c.w.note("control goes on")
	})
}

// guard wraps f so that it is dropped if the process has died, and delayed while the process is paused.
func (c *control) guard(f func()) func() {
	var g func()
	g = func() {
		switch {
		case c.dead:
		case c.w.now < c.pausedUntil:
			c.w.at(c.pausedUntil, g)
		default:
			f()
		}
	}
	return g
}

func (c *control) after(d time.Duration, f func()) { c.w.after(d, c.guard(f)) }

func (c *control) every(d time.Duration, f func()) {
	c.after(d, func() {
		f()
		c.every(d, f)
	})
}

// tick runs the periodic checks, every half heartbeat.
func (c *control) tick() {
	c.ticks++
	c.watchClock()
	c.lookForSilence()
	c.planner.Reserve(c.now())
	c.grow()
	c.wantMatch()
	c.w.check.advances(c)
}

// listening returns the total time, across restarts, for which the control plane could receive messages.
func (c *control) listening() time.Duration {
	if c.w.mutant(ListeningIgnored) {
		return c.w.now
	}
	return c.listenBase + c.w.now - c.listenFrom
}

func (c *control) save() {
	if c.w.now < c.w.disk.fullUntil {
		return
	}
	c.w.disk.listening = c.listening()
	for _, s := range c.sessions {
		if s.met {
			c.w.disk.heard[s.id] = s.heard
		}
	}
}

func (c *control) actor(id entropy.JobID) *actor {
	a := c.jobs[id]
	if a == nil {
		a = &actor{id: id, job: &entropy.Job{ID: id}}
		c.jobs[id] = a
		c.order = append(c.order, a)
	}
	return a
}

func (c *control) session(id entropy.WorkerID) *session {
	for _, s := range c.sessions {
		if s.id == id {
			return s
		}
	}
	return nil
}

// withFleetState fills in the fields of a command that depend on the state of the fleet.
func (c *control) withFleetState(j *entropy.Job, cmd jobs.JobCommand) jobs.JobCommand {
	switch m := cmd.(type) {
	case jobs.EndLease:
		m.Eligible = c.eligible(j)
		m.NobodyLeft = j.Lease != nil && c.nobodyLeft(j, j.Lease.WorkerID)
		m.Needed = j.Needed(c.known)
		if w := j.Holder(m.AssignmentID); w != "" {
			m.Silence = c.silence(w)
		}
		return m
	case jobs.Wake:
		if t := j.Awaited(); t != nil && !c.w.mutant(SilenceUnheard) {
			m.Silence = c.silence(t.WorkerID)
		}
		return m
	case jobs.Complete:
		m.Eligible, m.NobodyLeft, m.Needed = c.eligible(j), c.nobodyLeft(j, m.WorkerID), j.Needed(c.known)
		return m
	case jobs.GiveBack:
		m.NobodyLeft = m.Cause == jobs.CauseRefused && c.nobodyLeft(j, m.WorkerID)
		return m
	}
	return cmd
}

// silence returns the time since a worker last made contact, excluding control plane downtime. It returns 0 if the
// worker's heartbeat is not overdue.
func (c *control) silence(id entropy.WorkerID) time.Duration {
	s := c.session(id)
	silence := c.listening() - s.heard
	if s.met && silence <= c.w.shape.heartbeat+time.Second {
		return 0
	}
	return max(silence, 1)
}

func (c *control) eligible(j *entropy.Job) int {
	n := 0
	for _, s := range c.sessions {
		if s.worker.Schedulable() && able(s.worker, &j.Spec) {
			n++
		}
	}
	return n
}

func (c *control) nobodyLeft(j *entropy.Job, also entropy.WorkerID) bool {
	return j.NobodyLeft(c.known, also)
}

// known yields every worker that has ever registered.
func (c *control) known(yield func(*jobs.Worker) bool) {
	for _, s := range c.sessions {
		if s.worker.State != "" && !yield(s.worker) {
			return
		}
	}
}

func (c *control) newAssignment() entropy.AssignmentID {
	c.w.assignments++
	return entropy.AssignmentID("a" + strconv.Itoa(c.w.assignments))
}
