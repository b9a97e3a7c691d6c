package peers

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	maxOpen = 20_000
	// An alarm about a worker requires leastFailures failed jobs, or leastBlamed jobs that failed on it and then
	// succeeded elsewhere. Without such successes, the p-value of the failure rate must be below untriedLimit.
	leastFailures = 5
	leastBlamed   = 3
	untriedLimit  = 1e-6
	maxTrials     = 20
	maxExamples   = 5
	// quickly separates fast failures from slow ones. If jobs fail within this time, leastStrikes failures brake (throttle)
	// the worker. Slower failures do so only if a similar job has run well elsewhere, or if there are twice as many of them.
	quickly = time.Minute
)

// settle removes a job from each worker's list of failures that await a retry (seat.open), because the job has ended or
// has also failed elsewhere.
func (m *Monitor) settle(j *entropy.Job) {
	t := m.tenants[j.TenantName()]
	for i := 0; t != nil && i < len(j.Attempts); i++ {
		if s := t.seats[j.Attempts[i].WorkerID]; s != nil {
			delete(s.open, j.ID)
		}
	}
}

// succeeded records a success, and blames the job's earlier failures on the other workers or GPUs where they happened.
func (m *Monitor) succeeded(j *entropy.Job, t *entropy.Attempt, now time.Time) {
	s := m.seat(j.TenantName(), t.WorkerID, now)
	s.tenant.successes++
	if q := m.inherited(s); q != nil && !t.AssignedAt.Before(q.Until) {
		m.passed(s, *q, now)
	}
	r, o := s.record(ownerOf(j, t)), outcomeOf(j, t, succeeded, now)
	r.explainTimeouts(&o)
	if m.doubtful(r, &o, now) {
		if r.pause(&o); len(r.Doubtful) < maxLosses {
			r.Doubtful = append(r.Doubtful, nameOf(j))
		}
		m.reassess(r, now)
	} else if r.add(o); r.ranWell(&o) {
		m.reassess(r, now)
	}
	if len(j.Attempts) == 1 {
		return
	}
	m.settle(j)
	m.eachFailure(j, t, now, func(other *record, f outcome) {
		if other.accused() {
			return
		}
		if s.tenant.flaky++; other != r || !o.on(f.GPUs) {
			other.blame(f)
			m.assess(other, now)
			m.testShare(other, now)
		}
	})
}

// eachFailure calls f with a job's failed attempts, except the one passed as the second argument. It calls f at most
// once for each record, and skips failures that an earlier alarm has already covered.
func (m *Monitor) eachFailure(j *entropy.Job, before *entropy.Attempt, now time.Time, f func(*record, outcome)) {
	var seen []*record
	for i := range j.Attempts {
		t := &j.Attempts[i]
		if t == before || t.EndedAt == nil || !failure(j, t) || passing(j, t) || m.failedChild.has(j.ID) {
			continue
		}
		s := m.seat(j.TenantName(), t.WorkerID, now)
		if r := s.record(ownerOf(j, t)); !slices.Contains(seen, r) && t.EndedAt.After(s.released) {
			seen = append(seen, r)
			f(r, outcomeOf(j, t, blamed, now))
		}
	}
}

// passing reports whether a worker released an attempt for a transient reason.
func passing(j *entropy.Job, t *entropy.Attempt) bool {
	return t.End == jobs.EndReleased && !j.Excludes(t.WorkerID)
}

// blame notes that a job that failed on r's worker has succeeded elsewhere.
func (r *record) blame(f outcome) {
	same := func(o outcome) bool { return o.Job == f.Job }
	if i := slices.IndexFunc(r.Strikes, same); i >= 0 {
		r.Strikes[i].Verdict = blamed
	}
	if i := slices.IndexFunc(r.outcomes, same); i >= 0 {
		r.outcomes[i].Verdict = blamed
	} else if len(r.outcomes) < maxOutcomes {
		r.add(f)
	}
}

// reactionTime is the least time in which a user sees a failure and submits again. A script that fills the queue is faster.
const reactionTime = 2 * time.Second

// failed records a failed attempt. The failures of a user who is debugging a program count as one.
func (m *Monitor) failed(j *entropy.Job, t *entropy.Attempt, now time.Time) {
	s := m.seat(j.TenantName(), t.WorkerID, now)
	r, o := s.record(ownerOf(j, t)), outcomeOf(j, t, retried, now)
	s.tenant.failed = true
	if o.draft = j.Spec.Here != nil && o.Array == "" && t.Reason == entropy.ReasonExit; o.draft && !r.Braked {
		seen := o.submitted // the user had seen the failures before this time
		if j.Spec.Console == nil {
			seen = seen.Add(-reactionTime)
		}
		r.drop(func(x outcome) bool { return x.draft && !x.At.After(seen) })
	}
	switch {
	case passing(j, t):
		o.Verdict = deferred
	case m.failedElsewhere(j, t, r, &o):
		o.Verdict = broken
	case j.State.Terminal() && r.inRun(o.Work):
		o.Verdict = inRun
	case j.State.Terminal():
		o.Verdict = untried
	case m.restriction(s, jobs.RestrictQuarantined) != nil && r.accused():
		m.out.Refunds = append(m.out.Refunds, Refund{j.ID, t.AssignmentID})
	case len(s.open) < maxOpen:
		s.open[j.ID] = t.AssignmentID
	}
	if j.State == entropy.Failed && o.Verdict != broken && j.Root() == j.ID { // only root jobs are listed, because an actor handles its descendants' failures
		o.Lost = lossOf(j)
	}
	if r.add(o); o.Verdict != broken {
		m.struck(r, j, o, now)
	}
	for _, other := range slices.Clone(m.braked) { // this failure may show that the jobs of other braked workers fail everywhere
		if other != r && other.seat.tenant == s.tenant && other.Owner == r.Owner {
			m.assess(other, now)
		}
	}
}

// failedElsewhere reports whether a job has also failed on another worker or GPU. If so, the job is probably at fault,
// and its earlier failure no longer counts against that worker. The exception is a job that fails on two workers that
// are both already braked (throttled), since both may be broken.
func (m *Monitor) failedElsewhere(j *entropy.Job, t *entropy.Attempt, r *record, o *outcome) (elsewhere bool) {
	m.eachFailure(j, t, o.At, func(other *record, f outcome) {
		if other == r && o.on(f.GPUs) || other != r && r.Braked && other.Braked {
			return
		}
		elsewhere = true
		m.settle(j)
		other.drop(func(x outcome) bool { return x.Job == j.ID })
		m.reassess(other, o.At)
	})
	return elsewhere
}

func (m *Monitor) struck(r *record, j *entropy.Job, o outcome, now time.Time) {
	s := r.seat
	if q := m.inherited(s); q != nil && !o.Assigned.Before(q.Until) {
		m.relapsed(s, *q, longestPause, now)
	}
	r.pause(&o)
	r.AllFragile = j.State.Terminal() && j.Spec.AllowsRetry() && j.Failures <= 1
	if r.strike(o); r.accused() {
		r.lose(&o)
	}
	if m.reassess(r, now); o.Verdict == untried {
		m.testShare(r, now)
	}
	if a := s.failing; a != nil && now.Sub(a.raised) >= repeatInterval && m.restriction(s, jobs.RestrictQuarantined) == nil {
		m.raise(a, now)
	}
}

// reassess assesses a record that has changed, invalidates the cached brakes if necessary, and updates the worker's
// quarantine.
func (m *Monitor) reassess(r *record, now time.Time) {
	if r.Braked || r.accused() {
		m.brakes = nil
	}
	m.assess(r, now)
	m.mirror(r)
}

// assess compares the failures in r with the results on other workers. It then starts or stops throttling r's worker
// (the brake), and raises or ends its alarm.
func (m *Monitor) assess(r *record, now time.Time) {
	var peers []peer
	strikes, alone := len(r.Strikes), m.alone(r)
	if strikes >= leastStrikes && !alone {
		peers = m.peersOf(r, now)
		r.excuse(peers)
	}
	switch {
	case r.accused() && len(r.Strikes) < leastStrikes:
		m.acquit(r, "the jobs fail on other workers too", now)
	case r.accused() && r.Credit >= r.Trials*fullCredit:
		m.acquit(r, "its trial jobs ended well", now)
	case r.accused():
		m.setBrake(r, r.Credit == 0 || m.restriction(r.seat, jobs.RestrictQuarantined) != nil)
	case len(r.Strikes) < leastStrikes || alone:
		m.setBrake(r, false)
	default:
		f, significant := r.streak(peers, now)
		r.witnessed = f.witnessed
		if m.setBrake(r, r.Braked || f.witnessed || r.failsAfter() < quickly || len(r.Strikes) >= 2*leastStrikes); significant {
			m.accuse(r, &f, now)
		}
	}
	if r.Braked && len(r.Strikes) != strikes {
		m.brakes = nil
	}
}

// testShare raises an alarm if a worker fails more of its jobs than chance explains.
func (m *Monitor) testShare(r *record, now time.Time) {
	if r.accused() {
		return
	}
	f, found := r.share(func() []peer { return m.peersOf(r, now) })
	if !found {
		return
	}
	r.Strikes = nil
	for _, o := range r.outcomes[f.from:] {
		if o.failed() && o.Verdict != broken {
			r.strike(o)
		}
	}
	if r.excuse(m.peersOf(r, now)); len(r.Strikes) >= leastStrikes {
		m.accuse(r, &f, now)
	}
	m.reassess(r, now)
}

// accuse raises a "failing" alarm about r's worker, or adds r's failures to the alarm if it is already open.
func (m *Monitor) accuse(r *record, f *finding, now time.Time) {
	// Choose the number of trial jobs so that a worker with an unchanged failure rate passes them all with a probability of about 2%.
	trials := math.Ceil(math.Log(0.02) / math.Log(1-float64(f.failed)/float64(f.attempts+1)))
	r.Trials, r.Credit = min(max(int(trials), jobs.ProbationJobs), maxTrials), 0
	m.setBrake(r, true)
	s := r.seat
	s.tenant.flaky, m.brakes = max(0, s.tenant.flaky-float64(f.blamed)), nil
	if r.loseAll(); s.failing != nil {
		return
	}
	a := &alarm{Channel: entropy.ChannelFailing, Tenant: s.tenant.name, Worker: s.worker,
		from: r.Strikes[0].At, p: f.p, limit: f.limit, n: f.attempts}
	a.Why = fmt.Sprintf("%d of %d recent attempts%s failed on %s before the alarm, against %d of %d elsewhere",
		f.failed, f.attempts, r.whose(), r.where(), f.peersFailed, f.peers)
	if f.blamed > 0 {
		a.Why += fmt.Sprintf("; %d of those jobs then succeeded elsewhere", f.blamed)
	}
	for _, o := range r.Strikes[max(0, len(r.Strikes)-maxExamples):] {
		a.examples = append(a.examples, "job/"+string(o.Job))
	}
	pause := firstPause
	if s.lastPause > 0 && now.Sub(s.released) < relapseWithin {
		pause = min(2*s.lastPause, longestPause)
	}
	a.remedy = entropy.Restriction{Kind: jobs.RestrictQuarantined, Tenant: a.Tenant, Reason: a.Why, Pause: entropy.Duration(pause), Trials: r.Trials}
	s.failing = a
	m.raise(a, now)
}

// acquit stops counting r's failures against its worker. If no other record supports the worker's alarm, the alarm and
// the quarantine end.
func (m *Monitor) acquit(r *record, why string, now time.Time) {
	s, accused := r.seat, r.accused()
	if m.clear(r); accused && !slices.ContainsFunc(s.records, (*record).accused) {
		m.lift(s, jobs.RestrictQuarantined, why, now)
	}
}

// clear stops counting r's failures against its worker, and lifts the brake. The failures can still excuse similar ones
// on other workers, but cannot raise another alarm.
func (m *Monitor) clear(r *record) {
	if r.accused() {
		m.brakes = nil
	}
	r.Strikes, r.Doubtful, r.Trials = nil, nil, 0
	m.setBrake(r, false)
	for i := range r.outcomes {
		if o := &r.outcomes[i]; o.failed() {
			o.Verdict = broken
		}
	}
}
