package peers

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Release ends the brakes and alarms of a worker that a person has resumed. It must be called directly, because the
// journal records a resume only if the worker was restricted or drained.
func (m *Monitor) Release(w entropy.WorkerID, now time.Time) {
	defer m.tagManual(len(m.out.Events))
	for _, t := range m.tenants {
		if s := t.seats[w]; s != nil {
			m.release(s, "it was resumed", now)
		}
	}
}

// Removed ends the brakes, alarms and remedies of a removed worker, so that a new machine does not inherit them with its name.
func (m *Monitor) Removed(w entropy.WorkerID, now time.Time) {
	const why = "it was removed"
	defer m.tagManual(len(m.out.Events))
	for _, t := range m.tenants {
		if s := t.seats[w]; s != nil {
			s.adopted = adopted{}
			m.lift(s, jobs.RestrictSlow, why, now)
			m.unrestrict(s, jobs.RestrictQuarantined, why)
			m.release(s, why, now)
		}
	}
}

func (m *Monitor) release(s *seat, why string, now time.Time) {
	m.forgive(s, jobs.RestrictQuarantined, endedNormal, why, now)
	m.end(&s.fast, endedNormal, why+"; "+s.fastAdvice(), now)
	m.forgetHaste(s)
	for _, r := range s.records {
		m.clear(r)
		r.timeouts = nil
	}
}

// ReleaseGPU drops the strikes (unexplained failures) of a GPU that a person has resumed. The worker's quarantine ends
// only if it was based on those strikes.
func (m *Monitor) ReleaseGPU(w entropy.WorkerID, gpu int, now time.Time) {
	defer m.tagManual(len(m.out.Events))
	for _, t := range m.tenants {
		s := t.seats[w]
		if s == nil {
			continue
		}
		for _, r := range s.records {
			if !slices.Contains(r.gpus(), gpu) {
				continue
			}
			r.drop(func(o outcome) bool { return slices.Contains(o.GPUs, gpu) })
			if m.brakes = nil; len(r.Strikes) < leastStrikes {
				m.acquit(r, "its GPU was resumed", now)
			}
		}
	}
}

// tagManual marks the pending events from the given index onward as caused by a person. Notifications then report the
// end of the incident at once, without waiting to see whether the fault returns.
func (m *Monitor) tagManual(first int) {
	for i := first; i < len(m.out.Events); i++ {
		m.out.Events[i].Tags["manual"] = "true"
	}
}
