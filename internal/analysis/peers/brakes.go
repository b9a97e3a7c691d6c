package peers

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	// firstBrakePause is how long a newly braked (throttled) worker waits before it gets a probe, a single job that
	// tests it. The pause doubles with each failed probe, up to longestPause.
	firstBrakePause = 2 * time.Second
	// A job that would not be retried after a failure waits longer before it is risked as a probe. That pause starts at
	// firstFragilePause, and triples for each probe that failed permanently.
	firstFragilePause   = 5 * time.Second
	longestFragilePause = 24 * time.Hour
	// remedyTTL is how long a strike (an unexplained failure) or a remedy lasts without new evidence. It is longer than
	// the gap between two runs of a weekly job.
	remedyTTL = 8 * 24 * time.Hour
	// shownFor is how long a brake that raised no alarm is still reported after its pause has ended.
	shownFor = 10 * time.Minute
)

// ChannelBraked is the channel of an [Alarm] that only says that a worker is throttled after failures. No event is
// recorded for such an alarm.
const ChannelBraked = "braked"

// pause restarts the brake's pause after the failure o. If the failed job was a probe, the pause is doubled.
func (r *record) pause(o *outcome) {
	if r.Braked && !o.Assigned.Before(r.Until) {
		if r.Pause = min(2*r.Pause, longestPause); o.Verdict >= untried {
			r.LostProbes++
		}
	}
	r.Pause = max(r.Pause, firstBrakePause)
	r.Until = o.At.Add(r.Pause)
}

func (r *record) fragileUntil() time.Time {
	pause := time.Duration(min(float64(firstFragilePause)*math.Pow(3, float64(r.LostProbes)), float64(longestFragilePause)))
	return r.Until.Add(max(r.Pause, pause-r.Pause))
}

func (m *Monitor) setBrake(r *record, on bool) {
	if len(r.Strikes) == 0 {
		r.Spared, r.Credit, r.Pause, r.LostProbes = nil, 0, 0, 0
	}
	if on == r.Braked {
		return
	}
	if r.Braked, m.brakes = on, nil; on {
		m.braked = append(m.braked, r)
	} else {
		m.braked = slices.DeleteFunc(m.braked, func(o *record) bool { return o == r })
	}
}

// reviewStrikes drops the failures counted against a worker (strikes) that later evidence has explained. It checks even
// a single strike against the other workers' results at once. If it waited for more strikes, the failures elsewhere
// that explain this one might be forgotten by then.
func (m *Monitor) reviewStrikes(s *seat, now time.Time) {
	for _, a := range s.running {
		if r := a.record; !a.outlasted && len(r.Strikes) > 0 && now.Sub(a.started) >= r.outlasted() {
			if a.outlasted = true; r.ranWell(a.outcome(now)) {
				m.reassess(r, now)
			}
		}
	}
	for _, r := range s.records {
		if n := len(r.Strikes); s.tenant.failed && n > 0 && n < leastStrikes {
			r.excuse(m.peersOf(r, now))
		}
	}
}

// reviewBrakes reassesses the failures counted against each worker, and the brakes that throttle it, as of now.
func (m *Monitor) reviewBrakes(now time.Time) {
	for _, t := range m.tenants {
		for _, s := range t.seats {
			if m.reviewStrikes(s, now); s.haste.unsaved {
				s.haste.unsaved, m.brakes = false, nil // a new brake set prompts the caller to save the state
			}
		}
		t.failed = false
	}
	for _, r := range slices.Clone(m.braked) {
		m.assess(r, now)
	}
}

// assessUnbraked reassesses the workers that have enough failures for a brake but have none. A worker is not braked
// while its jobs have nowhere else to run, so this is needed when another worker joins.
func (m *Monitor) assessUnbraked(now time.Time) {
	for _, t := range m.tenants {
		for _, s := range t.seats {
			for _, r := range s.records {
				if !r.Braked && len(r.Strikes) >= leastStrikes {
					m.assess(r, now)
				}
			}
		}
	}
}

// probeSoon shortens the pauses of a worker's brakes, so that a worker that may have been repaired gets a probe job soon.
func (m *Monitor) probeSoon(w entropy.WorkerID, now time.Time) {
	for _, r := range m.braked {
		if r.seat.worker == w {
			r.Until, r.Pause, r.LostProbes, m.brakes = now.UTC().Truncate(time.Millisecond), firstBrakePause, 0, nil
			m.mirror(r)
		}
	}
}

// quarantined handles a worker's new quarantine. For each job that failed there and awaits a retry, the failure no
// longer counts against its retry limit. Jobs like those that caused the alarm are kept off the worker until the
// quarantine allows its first trial job.
func (m *Monitor) quarantined(s *seat, q *entropy.Restriction) {
	for _, id := range slices.Sorted(maps.Keys(s.open)) {
		m.out.Refunds = append(m.out.Refunds, Refund{id, s.open[id]})
	}
	for _, r := range s.records {
		if r.accused() {
			r.Until, r.Pause, m.brakes = q.Until, max(r.Pause, q.Pause.D()), nil
			m.setBrake(r, true)
		}
	}
}

// mirror keeps a worker's quarantine in step with r, if r's failures are among those that caused it. It copies the
// pause between trial jobs, the time of the next one, and the number that must still succeed.
func (m *Monitor) mirror(r *record) {
	if q := m.restriction(r.seat, jobs.RestrictQuarantined); q != nil && q.Probation > 0 && r.accused() {
		next := *q
		if next.Until, next.Pause, next.Probation = r.Until, entropy.Duration(r.Pause), r.Trials-r.Credit/fullCredit; next != *q {
			m.change(r.seat, next)
		}
	}
}

// inherited returns the worker's quarantine if the monitor has no record of the failures that caused it, as after a
// failover or an upgrade. Otherwise it returns nil. Such a quarantine applies to all of the tenant's jobs, and any of
// them can serve as a trial job.
func (m *Monitor) inherited(s *seat) *entropy.Restriction {
	if q := m.restriction(s, jobs.RestrictQuarantined); q != nil && q.Probation > 0 && !slices.ContainsFunc(s.records, (*record).accused) {
		return q
	}
	return nil
}

// SetAdvisory sets whether remedies are off; see [brake.Set].
func (m *Monitor) SetAdvisory(advisory bool) {
	if advisory != m.advisory {
		m.advisory, m.brakes = advisory, nil
	}
}

// Brakes returns the brakes. It returns the same pointer until they change.
func (m *Monitor) Brakes() *brake.Set {
	if m.brakes != nil {
		return m.brakes
	}
	m.brakes = &brake.Set{Advisory: m.advisory}
	for _, r := range m.braked {
		m.brakes.Brakes = append(m.brakes.Brakes, brake.Brake{Worker: r.seat.worker, Tenant: r.seat.tenant.name, User: brake.Hash(r.Owner.User),
			Works: r.scope(), GPUs: r.gpus(), Until: r.Until, FragileUntil: r.fragileUntil(), AllFragile: r.AllFragile, Failures: len(r.Strikes),
			Quarantined: r.accused() && m.restriction(r.seat, jobs.RestrictQuarantined) != nil, Reason: r.reason()})
	}
	for _, t := range m.tenants {
		for _, s := range t.seats {
			if len(s.slowAt) > 0 {
				m.brakes.Slow = append(m.brakes.Slow, brake.Slow{Worker: s.worker, Tenant: t.name, Works: brake.Scope{Only: slices.Clone(s.slowAt)}})
			}
		}
	}
	return m.brakes
}

// Braked reports the recent brakes that have raised no alarm. It omits a brake after a few failures of work that has
// not run well anywhere, because those are usually the user's own mistakes.
func (m *Monitor) Braked(now time.Time) (all []Alarm) {
	for _, r := range m.braked {
		suspect := r.witnessed || len(r.Strikes) >= 2*leastStrikes
		if s := r.seat; suspect && !m.advisory && !r.accused() && now.Sub(r.fragileUntil()) < shownFor {
			all = append(all, Alarm{Channel: ChannelBraked, Tenant: s.tenant.name, Worker: s.worker, Why: r.reason(), Advice: r.advice()})
		}
	}
	return all
}

func (r *record) reason() string {
	jobs := human.Count(len(r.Strikes), "job")
	if len(r.Strikes) >= maxStrikes {
		jobs = "at least " + jobs
	}
	return fmt.Sprintf("%s%s failed or could not start on %s", jobs, r.whose(), r.where())
}

func (r *record) advice() string { return "see the error with: entropy job " + string(r.last().Job) }

func (r *record) whose() string {
	if r.Owner.User == "" || r.Owner.User == r.seat.tenant.name {
		return ""
	}
	return " of user " + r.Owner.User
}

func (r *record) where() string {
	if !r.Owner.OnGPU {
		return "it"
	}
	return "its GPU " + strings.ReplaceAll(strings.Trim(fmt.Sprint(r.gpus()), "[]"), " ", ", ")
}
