package peers

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Monitor holds the evidence. It is not safe for concurrent use.
type Monitor struct {
	workers map[entropy.WorkerID]*entropy.Worker
	tenants map[string]*tenant
	running map[entropy.JobID]*attempt
	works   works
	swept   time.Time
	out     Output
}

// Output is what a [Monitor] has decided.
type Output struct {
	Events  []entropy.Event // deviations and their ends, to be recorded in order
	Changes []Change
	Refunds []Refund
}

// Change replaces a worker's restriction, or lifts it if it has no probation left.
type Change struct {
	Worker      entropy.WorkerID
	Restriction entropy.Restriction
}

// Refund names a failure that was its worker's fault.
type Refund struct {
	Job        entropy.JobID
	Assignment entropy.AssignmentID
}

// tenant holds the evidence of one tenant's jobs.
type tenant struct {
	name      string
	seats     map[entropy.WorkerID]*seat
	flaky     float64 // failures that a retry cured and no alarm accounts for
	successes float64
}

// seat holds one tenant's evidence about one worker.
type seat struct {
	tenant *tenant
	worker entropy.WorkerID
	used   time.Time

	outcomes []outcome                              // the newest maxOutcomes, oldest first
	open     map[entropy.JobID]entropy.AssignmentID // failures of jobs that have not ended an attempt elsewhere
	timings  []timing                               // the newest maxTimings, oldest first
	failing  *alarm
	slow     *alarm

	granted *entropy.Job // the newest grant

	trialJob    entropy.JobID       // the job that failed the last trial
	beforeTrial entropy.Restriction // the quarantine before that
	lastPause   time.Duration       // of the last quarantine
	released    time.Time           // when that ended
}

const (
	// forgetAfter is how long a seat without attempts keeps its evidence and its alarms.
	forgetAfter = 28 * 24 * time.Hour
	// staleAfter is how long an alarm without a remedy stays open while the worker runs nothing for the tenant.
	staleAfter    = 24 * time.Hour
	sweepInterval = 10 * time.Second
	// repeatInterval is how often an alarm without a remedy is raised again while the fault continues.
	repeatInterval = time.Hour
)

// New returns a monitor without history.
func New() *Monitor {
	return &Monitor{workers: make(map[entropy.WorkerID]*entropy.Worker), tenants: make(map[string]*tenant), running: make(map[entropy.JobID]*attempt)}
}

// Pending reports whether there is output to take.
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

func (s *seat) alarm(kind entropy.RestrictionKind) **alarm {
	if kind == entropy.RestrictSlow {
		return &s.slow
	}
	return &s.failing
}

// Job follows a change of a job. Calls for one job come in the order of its versions, and the
// job must not change afterward.
func (m *Monitor) Job(j *entropy.Job, now time.Time) {
	a := m.running[j.ID]
	if a != nil && (j.Lease == nil || j.Lease.AssignmentID != a.id) {
		delete(m.running, j.ID)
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
			m.running[j.ID] = &attempt{job: j, id: t.AssignmentID, worker: t.WorkerID, started: *t.StartedAt, key: keyOf(j)}
		}
	case j.State.Terminal() && len(j.Attempts) > 0:
		m.settle(j)
	}
}

// Ran is [Monitor.Job] for a change that records both the start and the end of an assignment.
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

// ended takes in the end of a running attempt.
func (m *Monitor) ended(a *attempt, j *entropy.Job, now time.Time) {
	t := attemptOf(j, a.id)
	if a.stuck != nil {
		m.end(&a.stuck, endedNormal, stuckOutcome(j, t), now)
	}
	if t == nil {
		return
	}
	if x, ok := sampleOf(j, t); ok {
		w := m.works.add(a.key, x, j.Spec.Labels[entropy.LabelSchedule] != "")
		if hasPeers(j, t) {
			m.timed(m.seat(j.TenantName(), t.WorkerID, now), timing{w, x, j.ID}, now)
		}
	}
	switch {
	case !hasPeers(j, t):
	case t.End == entropy.EndSucceeded:
		m.succeeded(j, t, now)
	case failure(t):
		m.failed(j, t, now)
	}
}

// hasPeers reports whether an attempt says something about its worker. A job that is bound to
// its worker has no peers.
func hasPeers(j *entropy.Job, t *entropy.Attempt) bool {
	return len(t.Members) == 0 && j.Spec.Require[entropy.LabelWorker] == ""
}

// Worker follows a change of a worker, which must not change afterward.
func (m *Monitor) Worker(w *entropy.Worker, now time.Time) { m.worker(w, false, now) }

// Resumed is [Monitor.Worker] for a worker that a person has just resumed.
func (m *Monitor) Resumed(w *entropy.Worker, now time.Time) { m.worker(w, true, now) }

func (m *Monitor) worker(w *entropy.Worker, resumed bool, now time.Time) {
	old := cmp.Or(m.workers[w.ID], new(entropy.Worker))
	m.workers[w.ID] = w
	for _, r := range w.Restrictions {
		if s := m.seat(r.Tenant, w.ID, now); r.Kind == entropy.RestrictQuarantined && old.Restricted(r.Kind, r.Tenant) == nil {
			for _, id := range slices.Sorted(maps.Keys(s.open)) {
				m.out.Refunds = append(m.out.Refunds, Refund{id, s.open[id]})
			}
		}
	}
	for _, r := range old.Restrictions {
		if w.Restricted(r.Kind, r.Tenant) != nil {
			continue
		}
		s, outcome := m.seat(r.Tenant, w.ID, now), "" // the event that lifts a restriction has its own reason
		if resumed {
			r.Pause, outcome = 0, "it was resumed, and is no longer "+string(r.Kind)
		}
		if r.Kind == entropy.RestrictQuarantined {
			s.lastPause, s.released = r.Pause.D(), now
		}
		m.forgive(s, r.Kind, endedNormal, outcome, now)
	}
}

// forgive ends an alarm about a worker, and forgets the evidence for it.
func (m *Monitor) forgive(s *seat, kind entropy.RestrictionKind, how, outcome string, now time.Time) {
	m.end(s.alarm(kind), how, outcome, now)
	if kind == entropy.RestrictSlow {
		s.timings = nil
		return
	}
	s.outcomes, s.trialJob, s.released = nil, "", now
	clear(s.open)
}

// Tick lets time pass. Call it about once a second.
func (m *Monitor) Tick(now time.Time) {
	m.findStuck(now)
	if d := now.Sub(m.swept); d >= 0 && d < sweepInterval {
		return
	}
	m.swept = now
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		t := m.tenants[name]
		m.keepWithinLimit(t)
		for id, s := range t.seats {
			m.expire(s, now)
			if w := m.workers[id]; now.Sub(s.used) > forgetAfter && (w == nil || len(w.Restrictions) == 0) {
				delete(t.seats, id)
			}
		}
		if len(t.seats) == 0 {
			delete(m.tenants, name)
		}
	}
}

// expire ends the alarms about a worker that has left, or that is no longer used.
func (m *Monitor) expire(s *seat, now time.Time) {
	if s.failing == nil && s.slow == nil {
		return
	}
	w := m.workers[s.worker]
	for _, kind := range []entropy.RestrictionKind{entropy.RestrictQuarantined, entropy.RestrictSlow} {
		if *s.alarm(kind) != nil && m.restriction(s, kind) == nil && (w == nil || w.State == entropy.WorkerLeft || now.Sub(s.used) > staleAfter) {
			m.forgive(s, kind, endedForgotten, "the worker has left or is no longer used", now)
		}
	}
}

// Alarm is an open alarm.
type Alarm struct {
	Channel string // entropy.ChannelFailing, ChannelSlow or ChannelStuck
	Tenant  string
	Worker  entropy.WorkerID
	Job     entropy.JobID // of a stuck job
	Why     string
}

// Alarms returns the open alarms, sorted.
func (m *Monitor) Alarms() (all []Alarm) {
	m.eachAlarm(func(a *alarm) { all = append(all, a.Alarm) })
	slices.SortFunc(all, func(a, b Alarm) int {
		return cmp.Or(cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Worker, b.Worker), cmp.Compare(a.Job, b.Job))
	})
	return all
}

func (m *Monitor) eachAlarm(f func(*alarm)) {
	for _, t := range m.tenants {
		for _, s := range t.seats {
			for _, a := range [...]*alarm{s.failing, s.slow} {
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

// Repeat raises every open alarm again, for rules that only suggested a remedy the first time.
func (m *Monitor) Repeat(now time.Time) {
	m.eachAlarm(func(a *alarm) {
		if w := m.workers[a.Worker]; a.Channel == entropy.ChannelStuck || w != nil && w.Restricted(a.remedy.Kind, a.Tenant) == nil {
			m.raise(a, now)
		}
	})
}
