package schedules

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// lapses holds an alarm for each schedule whose latest run was missed or refused. It is not stored: after a restart, the
// next such run raises the alarm again.
type lapses struct {
	mu     sync.Mutex
	byName map[string]service.Alarm // by TENANT/NAME
}

// set implements cron.Config.Lapsed.
func (l *lapses) set(s *schedules.Schedule, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := qualifiedName(&s.ScheduleSpec)
	if why == "" {
		delete(l.byName, name)
		return
	}
	if l.byName == nil {
		l.byName = map[string]service.Alarm{}
	}
	a := alarms.New(alarms.ScheduleSkipped, name, "the latest run of schedule %s was %s", s.EntityName(), why)
	a.Hint = "start it now with: entropy schedule fire " + s.EntityName()
	l.byName[name] = a
}

// Alarms returns the alarms about the schedules of a tenant, or of all tenants if that is "".
func (s Manager) Alarms(tenant string) (all []service.Alarm) {
	s.lapses.mu.Lock()
	defer s.lapses.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.lapses.byName)) {
		if tenant == "" || strings.HasPrefix(name, tenant+"/") {
			all = append(all, s.lapses.byName[name])
		}
	}
	return all
}
