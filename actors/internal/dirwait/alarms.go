package dirwait

import (
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// stall describes the jobs of a directory that no worker can take.
type stall struct{ tenant, job string }

// SetStalled records whether no worker can take the jobs of a directory. The job is one of them.
func (t *Table) SetStalled(k Key, tenant, job string, stalled bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.dirs[k]; d != nil && stalled {
		d.stalled = &stall{tenant, job}
	} else if d != nil {
		d.stalled = nil
	}
}

// Alarms returns an alarm for each tenant with stalled jobs, or only for the given one unless that is "". They omit the
// paths, because alarms are sent to notification targets.
func (t *Table) Alarms(tenant string) (all []service.Alarm) {
	t.mu.Lock()
	defer t.mu.Unlock()
	workers, example := make(map[string][]string), make(map[string]string)
	for _, d := range t.dirs {
		s := d.stalled
		if s == nil || len(d.jobs) == 0 || tenant != "" && tenant != s.tenant {
			continue
		}
		for w := range d.problems {
			workers[s.tenant] = append(workers[s.tenant], string(w))
		}
		example[s.tenant] = max(example[s.tenant], s.job)
	}
	for _, name := range slices.Sorted(maps.Keys(workers)) {
		slices.Sort(workers[name])
		a := alarms.New(alarms.DirectoryMissing, name, "jobs of tenant %s wait for a directory that no worker can use", name)
		a.Hint = "check the mounts and permissions on " + human.Some(slices.Compact(workers[name]), 3) + "; see: entropy explain " + example[name]
		all = append(all, a)
	}
	return all
}
