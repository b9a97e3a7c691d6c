package peers

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// outcome is how an attempt ended, as evidence about its worker.
type outcome struct {
	at      time.Time
	job     entropy.JobID
	work    string // the name or array; "" for other jobs
	verdict verdict
}

type verdict uint8

const (
	succeeded verdict = iota
	blamed            // it failed here, and the same job then succeeded elsewhere
	untried           // it failed here, and the job ended without an attempt elsewhere
	inRun             // untried, and no peer succeeded since the last such failure: it may be one of a run of broken jobs
)

const (
	maxOutcomes = 64
	maxOpen     = 20_000
	// An alarm needs leastFailures, of which leastBlamed succeeded elsewhere; without those, p must be below untriedLimit.
	leastFailures = 5
	leastBlamed   = 3
	untriedLimit  = 1e-6
	maxTrials     = 20
	maxExamples   = 5
)

// failure reports whether an attempt ended in a way that its worker may have caused. Failures on
// GPUs are left to the test that takes single GPUs out of service.
func failure(t *entropy.Attempt) bool {
	if slices.ContainsFunc(t.GPUs, func(g entropy.GPUShare) bool { return g.UUID != "" }) || t.StartedAt == nil || t.EndedAt == nil {
		return false
	}
	return t.Stuck && t.End == entropy.EndPreempted ||
		t.End == entropy.EndFailed && (t.Reason == entropy.ReasonExit || t.Reason == entropy.ReasonTimeout || t.Reason == entropy.ReasonArtifact)
}

// unable reports whether a worker refused an attempt for good, as for a missing program, or could
// not supervise it. Such an attempt spends no failure, and may never have run.
func unable(j *entropy.Job, t *entropy.Attempt) bool {
	refused := t.End == entropy.EndReleased && t.Message != "" && j.Excludes(t.WorkerID)
	return (refused || t.Reason == entropy.ReasonWorkerError) && t.EndedAt != nil && len(t.Members) == 0
}

func workName(j *entropy.Job) string {
	if j.Spec.Name == "" && j.Spec.Array != nil {
		return string(j.Spec.Array.Of)
	}
	return j.Spec.Name
}

// add inserts an outcome in the order of time.
func (s *seat) add(o outcome) {
	at := len(s.outcomes)
	for at > 0 && s.outcomes[at-1].at.After(o.at) {
		at--
	}
	if s.outcomes = slices.Insert(s.outcomes, at, o); len(s.outcomes) > maxOutcomes {
		s.outcomes = s.outcomes[1:]
	}
}

// clean returns how many of the newest outcomes are successes.
func (s *seat) clean() (n int) {
	for n < len(s.outcomes) && s.outcomes[len(s.outcomes)-1-n].verdict == succeeded {
		n++
	}
	return n
}

// settle forgets a job's open failures: it has ended, or has failed elsewhere too.
func (m *Monitor) settle(j *entropy.Job) {
	t := m.tenants[j.TenantName()]
	for i := 0; t != nil && i < len(j.Attempts); i++ {
		if s := t.seats[j.Attempts[i].WorkerID]; s != nil {
			delete(s.open, j.ID)
		}
	}
}

// succeeded takes in a success, which blames the other workers that the job failed on.
func (m *Monitor) succeeded(j *entropy.Job, t *entropy.Attempt, now time.Time) {
	s := m.seat(j.TenantName(), t.WorkerID, now)
	s.tenant.successes++
	s.add(outcome{at: now, job: j.ID, work: workName(j)})
	switch r := m.restriction(s, entropy.RestrictQuarantined); {
	case r != nil && !t.AssignedAt.Before(r.Until):
		m.passed(s, *r, now)
	case r == nil && s.failing != nil && len(s.open) == 0 && s.clean() >= 2*s.failing.remedy.Trials:
		m.forgive(s, entropy.RestrictQuarantined, endedNormal, "its recent jobs ended well", now)
	}
	if len(j.Attempts) == 1 {
		return
	}
	m.settle(j)
	var seen []entropy.WorkerID // one job is one witness against each worker
	for i := range j.Attempts {
		f := &j.Attempts[i]
		if !failure(f) && !unable(j, f) || slices.Contains(seen, f.WorkerID) {
			continue
		}
		if seen = append(seen, f.WorkerID); f.WorkerID == t.WorkerID {
			s.tenant.flaky++
			continue
		}
		m.accuse(m.seat(j.TenantName(), f.WorkerID, now), outcome{*f.EndedAt, j.ID, workName(j), blamed}, now)
	}
}

// failed takes in a failure. It is no evidence yet if the job is tried again.
func (m *Monitor) failed(j *entropy.Job, t *entropy.Attempt, now time.Time) {
	s := m.seat(j.TenantName(), t.WorkerID, now)
	failedOn := j.FailedOn()
	m.settle(j)
	for _, id := range failedOn { // a trial that a broken job failed does not count
		o := s.tenant.seats[id]
		if o == nil || o == s || o.trialJob != j.ID {
			continue
		}
		if r := m.restriction(o, entropy.RestrictQuarantined); r != nil && r.Since.Equal(o.beforeTrial.Since) {
			m.change(o, o.beforeTrial)
		}
		o.trialJob = ""
	}
	if r := m.restriction(s, entropy.RestrictQuarantined); r != nil {
		if len(failedOn) == 1 {
			m.out.Refunds = append(m.out.Refunds, Refund{j.ID, t.AssignmentID})
		}
		if !t.AssignedAt.Before(r.Until) {
			s.trialJob, s.beforeTrial = j.ID, *r
			m.relapsed(s, *r, longestPause, now)
		}
		return
	}
	switch {
	case len(failedOn) > 1:
	case !j.State.Terminal() && len(s.open) < maxOpen:
		s.open[j.ID] = t.AssignmentID
	case j.State.Terminal() && workName(j) != "":
		o := outcome{now, j.ID, workName(j), untried}
		if s.inRun(o.work) {
			o.verdict = inRun
		}
		m.accuse(s, o, now)
	}
}

// inRun reports whether no peer has succeeded with some work since the worker last failed it.
func (s *seat) inRun(work string) bool {
	for _, last := range slices.Backward(s.outcomes) {
		if last.verdict < untried || last.work != work {
			continue
		}
		for _, p := range s.tenant.seats {
			if p != s && slices.ContainsFunc(p.outcomes, func(o outcome) bool { return o.verdict == succeeded && o.at.After(last.at) && o.work == work }) {
				return false
			}
		}
		return true
	}
	return false
}

// accuse adds a failure to a worker's record, and raises an alarm if chance does not explain the record.
func (m *Monitor) accuse(s *seat, o outcome, now time.Time) {
	if !o.at.After(s.released) || m.restriction(s, entropy.RestrictQuarantined) != nil {
		return // an alarm has accounted for it
	}
	if n := len(s.outcomes); o.verdict == inRun && n > 0 && s.outcomes[n-1].verdict == inRun {
		s.outcomes = s.outcomes[:n-1] // a long run must not displace the rest
	}
	s.add(o)
	if s.failing != nil {
		if now.Sub(s.failing.raised) >= repeatInterval {
			m.raise(s.failing, now)
		}
		return
	}
	if o.verdict == blamed {
		s.tenant.flaky++
	}
	if o.verdict == inRun {
		return
	}
	if c, ok := s.worstRecord(); ok {
		s.tenant.flaky = max(0, s.tenant.flaky-float64(c.blamed))
		s.failing = s.failingAlarm(&c, now)
		m.raise(s.failing, now)
	}
}

// record compares a worker's newest outcomes with its peers' on the work that it failed.
type record struct {
	from                     int // index of the oldest outcome
	blamed, failed, attempts int
	peersFailed, peers       int
	p, limit                 float64
}

// worstRecord returns the most significant run of newest outcomes, if it is significant enough.
// The limit falls with the failures that retries have cured elsewhere: a tenant whose jobs are
// flaky needs far more evidence than one whose jobs never were.
func (s *seat) worstRecord() (worst record, found bool) {
	var c record
	var tallies map[string][2]int
	failedWork := make(map[string]bool)
	for i, o := range slices.Backward(s.outcomes) {
		if o.verdict == inRun {
			continue
		}
		if c.from, c.attempts = i, c.attempts+1; o.verdict == succeeded {
			continue
		}
		if c.failed++; o.verdict == blamed {
			c.blamed++
		}
		failedWork[o.work] = true
		x := c
		if c.blamed >= leastBlamed { // failures whose retries are still under way now count too, as a minority
			open := min(len(s.open), c.blamed-1)
			x.failed, x.attempts = c.failed+open, c.attempts+open
		}
		if x.failed < leastFailures {
			continue
		}
		if tallies == nil {
			tallies = s.peerTallies()
		}
		for work := range failedWork {
			x.peersFailed, x.peers = x.peersFailed+tallies[work][0], x.peers+tallies[work][1]
		}
		x.p = fisher(x.failed, x.attempts, x.peersFailed, x.peers)
		x.limit = max(1e-9, 0.02/math.Pow(1+max(0, s.tenant.flaky-float64(c.blamed)), 3))
		if c.blamed < leastBlamed {
			x.limit = min(x.limit, untriedLimit)
		}
		if x.p <= x.limit && (!found || x.p < worst.p) {
			worst, found = x, true
		}
	}
	return worst, found
}

// peerTallies returns the failures and attempts of the workers without an alarm, by work.
func (s *seat) peerTallies() map[string][2]int {
	tallies := make(map[string][2]int)
	for _, p := range s.tenant.seats {
		for i := 0; p != s && p.failing == nil && i < len(p.outcomes); i++ {
			o := &p.outcomes[i]
			t := tallies[o.work]
			if t[1]++; o.verdict != succeeded {
				t[0]++
			}
			tallies[o.work] = t
		}
	}
	return tallies
}

func (s *seat) failingAlarm(c *record, now time.Time) *alarm {
	a := &alarm{Alarm: Alarm{Channel: entropy.ChannelFailing, Tenant: s.tenant.name, Worker: s.worker},
		from: s.outcomes[c.from].at, p: c.p, limit: c.limit, n: c.attempts}
	a.Why = fmt.Sprintf("%d of %d recent attempts failed on it before the alarm, against %d of %d on other workers", c.failed, c.attempts, c.peersFailed, c.peers)
	if c.blamed > 0 {
		a.Why += fmt.Sprintf("; %d of those jobs then succeeded elsewhere", c.blamed)
	}
	for _, o := range s.outcomes[c.from:] {
		if o.verdict != succeeded && len(a.examples) < maxExamples {
			a.examples = append(a.examples, "job/"+string(o.job))
		}
	}
	// A worker that still fails as often passes its trial with a probability of about 2 %.
	trials := math.Ceil(math.Log(0.02) / math.Log(1-float64(c.failed)/float64(c.attempts+1)))
	pause := firstPause
	if s.lastPause > 0 && now.Sub(s.released) < relapseWithin {
		pause = min(2*s.lastPause, longestPause)
	}
	a.remedy = entropy.Restriction{Kind: entropy.RestrictQuarantined, Tenant: a.Tenant, Reason: a.Why, Pause: entropy.Duration(pause),
		Trials: min(max(int(trials), entropy.ProbationJobs), maxTrials)}
	return a
}

// fisher returns the probability that at least a of a+b failures fall among n of n+m attempts by
// chance (Fisher's exact test, one-sided).
func fisher(a, n, b, m int) (p float64) {
	for k := a; k <= min(n, a+b); k++ {
		p += math.Exp(logChoose(n, k) + logChoose(m, a+b-k) - logChoose(n+m, a+b))
	}
	return p
}

func logChoose(n, k int) float64 {
	all, _ := math.Lgamma(float64(n + 1))
	some, _ := math.Lgamma(float64(k + 1))
	rest, _ := math.Lgamma(float64(n - k + 1))
	return all - some - rest
}
