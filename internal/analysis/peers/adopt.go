package peers

import (
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

// adopted is the behavior that a user has accepted as normal for a worker. Its fields are saved.
type adopted struct {
	Slowdown float64
	Fast     []Work
}

const adoptedOutcome = "it was accepted as normal"

// Adopt accepts the current behavior of an entity's step as normal, and ends its alarms and their remedies. A stuck
// attempt may then keep running, and a slow or fast worker may keep its speed. Failures are never normal: new ones
// raise a new alarm.
func (m *Monitor) Adopt(entity, step string, now time.Time) {
	for _, a := range m.running {
		if a.stuck.isAbout(entity, step) {
			a.adopted = true
			m.end(&a.stuck, endedAdopted, adoptedOutcome, now)
		}
	}
	for _, t := range m.tenants {
		for _, s := range t.seats {
			for _, a := range [...]*alarm{s.failing, s.slow} {
				if a.isAbout(entity, step) {
					s.adopted.Slowdown = max(s.adopted.Slowdown, a.remedy.Slowdown)
					m.unrestrict(s, a.remedy.Kind, adoptedOutcome)
					m.forgive(s, a.remedy.Kind, endedAdopted, adoptedOutcome, now)
				}
			}
			if s.fast.isAbout(entity, step) {
				m.adoptHaste(s, now)
			}
		}
	}
}

func (m *Monitor) adoptHaste(s *seat, now time.Time) {
	for _, h := range s.haste.Works {
		s.adopted.Fast = append(s.adopted.Fast[max(0, len(s.adopted.Fast)-maxHastyWorks+1):], h.Work)
	}
	m.brakes = nil
	m.end(&s.fast, endedAdopted, adoptedOutcome, now)
}

// isAbout reports whether an alarm, which may be nil, belongs to an entity's step. The step "attempt" covers all tenants.
func (a *alarm) isAbout(entity, step string) bool {
	switch {
	case a == nil || step != "attempt" && step != a.step():
		return false
	case a.Channel == analysis.ChannelStuck:
		return entity == core.Entity(entropy.KindJob, string(a.Job)) || a.name != "" && entity == core.Entity("jobs", a.name)
	}
	return entity == core.Entity(core.KindWorker, string(a.Worker))
}

// restoreAdoption replays the event that ended a running attempt's alarm. If a user had accepted the attempt's
// duration as normal, it marks the attempt as adopted.
func (m *Monitor) restoreAdoption(e *entropy.Event) {
	var r analysis.RecoveredAttrs
	_, id := entropy.SplitEntity(e.EntityID)
	if a := m.running[entropy.JobID(id)]; a != nil && string(a.id) == e.Tags["assignment"] && json.Unmarshal(e.Attrs, &r) == nil {
		a.adopted = r.How == endedAdopted
	}
}
