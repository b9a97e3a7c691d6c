package turns

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// alarmAfter is how long a lane must have made no progress to raise an alarm.
const alarmAfter = 30 * time.Second

// stalls tracks the lanes whose latest delivery has failed. It is safe for concurrent use.
type stalls struct {
	mu     sync.Mutex
	actors map[entropy.JobID]map[string]stall // by sender and lane
}

type stall struct {
	tenant       string
	since, tried time.Time
	full         bool // the recipient's mailbox is full
}

// note records the outcome of a delivery, and reports whether it begins a stall.
func (s *stalls) note(from *entropy.Job, lane string, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		delete(s.actors[from.ID], lane)
		return false
	}
	if s.actors == nil {
		s.actors = map[entropy.JobID]map[string]stall{}
	}
	if s.actors[from.ID] == nil {
		s.actors[from.ID] = map[string]stall{}
	}
	old, known := s.actors[from.ID][lane]
	if !known {
		old.since = time.Now()
	}
	s.actors[from.ID][lane] = stall{from.TenantName(), old.since, time.Now(), entropy.ErrorCode(err) == entropy.CodeConflict}
	return !known
}

// has reports whether a lane of an actor is stalled, and forgets the actor if none is.
func (s *stalls) has(from *entropy.Job) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.actors[from.ID]) == 0 || len(from.ActorRecord().TurnRecord().Outbox) == 0 {
		delete(s.actors, from.ID)
		return false
	}
	return true
}

// resting returns the lanes of an actor that have failed too recently for another try.
func (s *stalls) resting(id entropy.JobID) map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	lanes := map[string]bool{}
	for lane, x := range s.actors[id] {
		lanes[lane] = time.Since(x.tried) < retryInterval
	}
	return lanes
}

// Alarms returns an alarm for each tenant with stalled outboxes, or only for the given one. They omit the actors' names,
// because alarms are sent to notification targets.
func (m Manager) Alarms(tenant string) (all []service.Alarm) {
	m.stalls.mu.Lock()
	defer m.stalls.mu.Unlock()
	senders, other := map[string][]entropy.JobID{}, map[string]bool{}
	for id, lanes := range m.stalls.actors {
		for _, x := range lanes {
			if (tenant == "" || tenant == x.tenant) && time.Since(x.since) >= alarmAfter {
				senders[x.tenant], other[x.tenant] = append(senders[x.tenant], id), other[x.tenant] || !x.full
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(senders)) {
		why, ids := "their recipients' mailboxes are full", slices.Compact(senders[name])
		if other[name] {
			why = "the control plane's log has the reason"
		}
		all = append(all, alarms.New(alarms.OutboxStalled, name, "tenant %s has %s whose sends or children wait for delivery, such as job %s; %s",
			name, human.Count(len(ids), "actor"), slices.Min(ids), why))
	}
	return all
}
