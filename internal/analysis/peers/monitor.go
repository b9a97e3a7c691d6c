package peers

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// Monitor collects the outcomes and durations of jobs, and raises alarms about workers and stuck jobs. It is not safe
// for concurrent use.
type Monitor struct {
	workers   map[entropy.WorkerID]*jobs.Worker
	tenants   map[string]*tenant
	running   map[entropy.JobID]*attempt
	works     works
	streaks   []streakCheck // pending checks for implausibly fast workers, oldest first
	justEnded []*attempt    // see noteEnded
	swept     time.Time
	out       Output
	watched   bool // a job counts as stalled only if heartbeats confirm it; see RequireHeartbeats

	braked      []*record
	brakes      *brake.Set // the cached result of Brakes; nil after a change
	advisory    bool
	retried     jobSet // jobs that were retried as new jobs
	failedChild jobSet // jobs with a failed child; their own failures are no evidence against their workers
}

// Output holds the decisions of a [Monitor] that the caller must record or apply.
type Output struct {
	Events  []entropy.Event // deviations and their ends, to be recorded in order
	Changes []Change
	Refunds []Refund
}

// Change replaces a worker's restriction. It lifts the restriction if Restriction.Probation, the number of trial jobs
// still required, is 0.
type Change struct {
	Worker      entropy.WorkerID
	Restriction entropy.Restriction
}

// Refund identifies a failed attempt that was its worker's fault, and so should not count against the job's retry limit.
type Refund struct {
	Job        entropy.JobID
	Assignment entropy.AssignmentID
}

// tenant holds the evidence of one tenant's jobs.
type tenant struct {
	name      string
	seats     map[entropy.WorkerID]*seat
	flaky     float64 // failures whose retry succeeded, except those attributed to a failing worker
	successes float64
	failed    bool // an attempt has failed since the last tick
}

// seat holds what one tenant's jobs have shown about one worker: their failures, their durations and the resulting alarms.
type seat struct {
	tenant *tenant
	worker entropy.WorkerID
	used   time.Time

	records []*record
	running []*attempt                             // the running attempts that can be compared with other workers
	lost    []loss                                 // jobs that failed permanently here, which the "failing" alarm lists
	slowAt  []brake.ID                             // the job groups that the "slow" alarm covers
	open    map[entropy.JobID]entropy.AssignmentID // jobs that failed here and have not yet finished an attempt elsewhere
	timings []timing                               // the newest maxTimings, oldest first
	failing *alarm
	slow    *alarm
	fast    *alarm
	haste   haste
	adopted adopted

	granted *entropy.Job // the newest job assigned as part of a batch (a grant)

	lastPause time.Duration // the pause between trial jobs in the last quarantine
	released  time.Time     // when the last quarantine ended
}

const (
	// forgetAfter is how long a tenant's evidence and alarms about a worker are kept while the worker runs none of its jobs.
	forgetAfter = 28 * 24 * time.Hour
	// staleAfter is how long an alarm about an unrestricted worker stays open while the worker runs nothing for the tenant.
	staleAfter    = 24 * time.Hour
	sweepInterval = 10 * time.Second
	// repeatInterval is how often an alarm is raised again while the fault continues and no remedy has been applied.
	repeatInterval = time.Hour
)

// New returns a monitor without history.
func New() *Monitor {
	return &Monitor{workers: make(map[entropy.WorkerID]*jobs.Worker), tenants: make(map[string]*tenant), running: make(map[entropy.JobID]*attempt)}
}

// Pending reports whether [Monitor.Take] would return any output.
func (m *Monitor) Pending() bool { return len(m.out.Events)+len(m.out.Changes)+len(m.out.Refunds) > 0 }

// Take returns the output since the last call.
func (m *Monitor) Take() Output {
	out := m.out
	m.out = Output{}
	return out
}

func (m *Monitor) seat(tenantName string, w entropy.WorkerID, now time.Time) *seat {
	t := m.tenants[tenantName]
	if t == nil {
		t = &tenant{name: tenantName, seats: make(map[entropy.WorkerID]*seat)}
		m.tenants[tenantName] = t
	}
	s := t.seats[w]
	if s == nil {
		s = &seat{tenant: t, worker: w, open: make(map[entropy.JobID]entropy.AssignmentID)}
		t.seats[w] = s
	}
	if now.After(s.used) {
		s.used = now
	}
	return s
}

func (s *seat) alarm(kind jobs.RestrictionKind) **alarm {
	if kind == jobs.RestrictSlow {
		return &s.slow
	}
	return &s.failing
}

// Changed processes a committed change to a job. The argument before is the previous state, which is nil or zero for a
// new job.
func (m *Monitor) Changed(before, j *entropy.Job, now time.Time) {
	switch {
	case before != nil && before.State == entropy.Assigned && j.Lease == nil:
		m.Ran(j, before.Lease.AssignmentID, now)
	case j.StartedAt != nil || j.Granted():
		m.Job(j, now)
	case j.Spec.RetryOf != "" && (before == nil || before.State == ""):
		m.noteRetry(j.Spec.RetryOf)
	}
}

// Job records the state of a job. Calls for one job come in the order of its versions, and the job must not change afterward.
func (m *Monitor) Job(j *entropy.Job, now time.Time) {
	a := m.running[j.ID]
	if a != nil && (j.Lease == nil || j.Lease.AssignmentID != a.id) {
		delete(m.running, j.ID)
		if r := a.record; r != nil {
			r.seat.running = slices.DeleteFunc(r.seat.running, func(o *attempt) bool { return o == a })
		}
		m.ended(a, j, now)
		a = nil
	}
	switch {
	case a != nil:
		a.job = j
	case j.Granted():
		m.seat(j.TenantName(), j.Lease.WorkerID, now).granted = j
	case j.State == entropy.Running:
		if t := attemptOf(j, j.Lease.AssignmentID); t != nil && t.StartedAt != nil {
			m.started(j, t, now)
		}
	case j.State.Terminal() && len(j.Attempts) > 0:
		m.settle(j)
	}
}

func (m *Monitor) started(j *entropy.Job, t *entropy.Attempt, now time.Time) {
	a := &attempt{job: j, id: t.AssignmentID, worker: t.WorkerID, started: *t.StartedAt, key: keyOf(j)}
	if m.running[j.ID] = a; hasPeers(j, t) {
		s := m.seat(j.TenantName(), t.WorkerID, now)
		a.record, s.running = s.record(ownerOf(j, t)), append(s.running, a)
	}
}

// outcome returns a provisional outcome for a running attempt, so that its time so far can be compared with failed attempts.
func (a *attempt) outcome(now time.Time) *outcome {
	if a.evidence == nil {
		a.evidence = new(outcomeOf(a.job, attemptOf(a.job, a.id), underWay, now))
	}
	a.evidence.At, a.evidence.Took = now, now.Sub(a.started)
	return a.evidence
}

// Ran is like [Monitor.Job], for an assignment that ended without ever being seen running. That happens to jobs
// assigned in a batch (a grant), and to jobs that the worker refused.
func (m *Monitor) Ran(j *entropy.Job, id entropy.AssignmentID, now time.Time) {
	m.ended(&attempt{id: id, key: keyOf(j)}, j, now)
	m.Job(j, now)
}

func attemptOf(j *entropy.Job, id entropy.AssignmentID) *entropy.Attempt {
	for i := range slices.Backward(j.Attempts) {
		if j.Attempts[i].AssignmentID == id {
			return &j.Attempts[i]
		}
	}
	return nil
}

// ended records the end of a running attempt.
func (m *Monitor) ended(a *attempt, j *entropy.Job, now time.Time) {
	t := attemptOf(j, a.id)
	if a.stuck != nil {
		m.end(&a.stuck, endedNormal, stuckOutcome(j, t), now)
	}
	if t == nil {
		return
	}
	x, isSample := sampleOf(j, t)
	m.noteEnded(a.key, j, t, isSample, now)
	if isSample {
		w := m.works.add(a.key, x, j.Spec.Labels[schedules.LabelSchedule] != "")
		m.confirmHaste(a.key, w, &x, now)
		if s := m.seat(j.TenantName(), t.WorkerID, now); m.paced(s, a.key, w, &x, j, now) && hasPeers(j, t) {
			m.noteStreak(a.key, w, x.worker, now)
			m.timed(s, timing{w, x, j.ID, brake.KeyOf(j).Work}, now)
		}
	}
	if j.Parent() != "" && (j.State == entropy.Failed || raised(j)) {
		m.failedChild.add(j.Parent())
	}
	switch {
	case !hasPeers(j, t):
	case t.End == entropy.EndSucceeded && !raised(j):
		m.succeeded(j, t, now)
	case failure(j, t) && !m.failedChild.has(j.ID):
		m.failed(j, t, now)
	case t.Reason == entropy.ReasonTimeout:
		m.seat(j.TenantName(), t.WorkerID, now).record(ownerOf(j, t)).timedOut(outcomeOf(j, t, untried, now))
	}
}

// hasPeers reports whether an attempt can be used to compare its worker with others. It cannot if the job is bound to
// that worker, or is a persistent actor: after a bad deploy, many of those fail again and again on any worker.
func hasPeers(j *entropy.Job, t *entropy.Attempt) bool {
	return len(t.Members) == 0 && j.Spec.Require[jobs.LabelWorker] == "" && !j.Persists()
}

// Worker records a worker's new state. The caller must not modify w afterward.
func (m *Monitor) Worker(w *jobs.Worker, now time.Time) { m.worker(w, false, now) }

// Resumed is [Monitor.Worker] for a worker that a person has just resumed.
func (m *Monitor) Resumed(w *jobs.Worker, now time.Time) { m.worker(w, true, now) }

func (m *Monitor) worker(w *jobs.Worker, resumed bool, now time.Time) {
	old := cmp.Or(m.workers[w.ID], new(jobs.Worker))
	m.workers[w.ID] = w
	for _, r := range w.Restrictions {
		if s := m.seat(r.Tenant, w.ID, now); r.Kind == jobs.RestrictQuarantined && old.Restricted(r.Kind, r.Tenant) == nil {
			m.quarantined(s, &r)
		}
	}
	for _, r := range old.Restrictions {
		if w.Restricted(r.Kind, r.Tenant) != nil {
			continue
		}
		s, outcome := m.seat(r.Tenant, w.ID, now), r.Reason
		if resumed {
			r.Pause, outcome = 0, "it was resumed, and is no longer "+string(r.Kind)
		}
		if r.Kind == jobs.RestrictQuarantined {
			s.lastPause, s.released = r.Pause.D(), now
		}
		m.forgive(s, r.Kind, endedNormal, outcome, now)
	}
	if old.Unfit != "" && w.Unfit == "" || old.BootID != w.BootID {
		m.probeSoon(w.ID, now)
	}
	if old.State != w.State && (old.State == "" || old.State == jobs.WorkerLeft) {
		m.assessUnbraked(now)
	}
}

// forgive ends an alarm about a worker, and forgets the evidence for it.
func (m *Monitor) forgive(s *seat, kind jobs.RestrictionKind, how, outcome string, now time.Time) {
	if kind == jobs.RestrictQuarantined && s.failing != nil {
		if advice := m.failingAdvice(s, "run"); advice != "" {
			outcome += "; " + advice
		}
	}
	m.end(s.alarm(kind), how, outcome, now)
	if kind == jobs.RestrictSlow {
		s.timings, s.slowAt, m.brakes = nil, nil, nil
		return
	}
	for _, r := range s.records {
		if r.accused() {
			m.clear(r)
		}
	}
	s.lost, s.released = nil, now
	clear(s.open)
}

// Tick runs the time-based checks. Call it about once a second.
func (m *Monitor) Tick(now time.Time) {
	m.findStuck(now)
	m.judgeStreaks(now)
	m.reviewBrakes(now)
	if d := now.Sub(m.swept); d >= 0 && d < sweepInterval {
		return
	}
	m.swept = now
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		t := m.tenants[name]
		m.keepWithinLimit(t, now)
		for id, s := range t.seats {
			m.expire(s, now)
			if w := m.workers[id]; now.Sub(s.used) > forgetAfter && len(s.running) == 0 && (w == nil || len(w.Restrictions) == 0) {
				delete(t.seats, id)
			}
		}
		if len(t.seats) == 0 {
			delete(m.tenants, name)
		}
	}
}

// expire discards a worker's old failures, and ends the alarms and restrictions that have had no new evidence for a
// long time.
func (m *Monitor) expire(s *seat, now time.Time) {
	n := len(s.haste.Works)
	if s.haste.Works = slices.DeleteFunc(s.haste.Works, func(h hastyWork) bool { return now.Sub(h.Last) > forgetAfter }); len(s.haste.Works) < n {
		m.brakes = nil
	}
	for _, r := range s.records {
		r.expireTimeouts(now)
		switch old := func(o outcome) bool { return now.Sub(o.At) > remedyTTL }; {
		case len(r.Strikes) == 0:
		case old(*r.last()):
			m.acquit(r, "no job has failed on it for eight days", now)
		case !r.Braked && !r.accused():
			r.drop(old)
		}
	}
	if s.fast != nil && now.Sub(s.fast.raised) > staleAfter {
		m.end(&s.fast, endedForgotten, "it has not run that work for a day; "+s.fastAdvice(), now)
	}
	w := m.workers[s.worker]
	for _, kind := range []jobs.RestrictionKind{jobs.RestrictQuarantined, jobs.RestrictSlow} {
		switch r := m.restriction(s, kind); {
		case r != nil && min(now.Sub(r.Since), now.Sub(r.Until)) > remedyTTL:
			m.lift(s, kind, "it has had no trial for eight days", now)
		case r == nil && *s.alarm(kind) != nil && (w == nil || w.State == jobs.WorkerLeft || now.Sub(s.used) > staleAfter):
			m.forgive(s, kind, endedForgotten, "the worker has left or is no longer used", now)
		}
	}
}

// Alarm is an open alarm.
type Alarm struct {
	Channel string // entropy.ChannelFailing, ChannelSlow, ChannelFast or ChannelStuck, or a channel of this package
	Tenant  string
	Worker  entropy.WorkerID
	Job     entropy.JobID // set if the alarm is about a stuck job
	Label   string        // that job's number and name
	Muted   bool
	Why     string
	Advice  string // what to do about it, or ""
}

// Alarms returns the open alarms, sorted.
func (m *Monitor) Alarms() (all []Alarm) {
	all = m.hanging()
	m.eachAlarm(func(a *alarm) {
		all = append(all, a.Alarm)
		all[len(all)-1].Advice = m.advice(&a.Alarm)
	})
	slices.SortFunc(all, func(a, b Alarm) int {
		return cmp.Or(cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Worker, b.Worker), cmp.Compare(a.Job, b.Job))
	})
	return all
}

func (m *Monitor) eachAlarm(f func(*alarm)) {
	for _, t := range m.tenants {
		for _, s := range t.seats {
			for _, a := range [...]*alarm{s.failing, s.slow, s.fast} {
				if a != nil {
					f(a)
				}
			}
		}
	}
	for _, a := range m.running {
		if a.stuck != nil {
			f(a.stuck)
		}
	}
}

// Repeat raises the open alarms again, except those whose worker is already restricted. Rules that only suggested a
// remedy the first time can then apply it.
func (m *Monitor) Repeat(now time.Time) {
	m.eachAlarm(func(a *alarm) {
		if w := m.workers[a.Worker]; a.Channel == analysis.ChannelStuck || w != nil && w.Restricted(a.remedy.Kind, a.Tenant) == nil {
			m.raise(a, now)
		}
	})
}
