package own

import (
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
)

// maxEnded is the minimum number of ended jobs, and of ended attempts, that are remembered so that a finding can refer to them.
const maxEnded = 4096

// owner is the tenant that last used a job name. Tenants that use the same name share its series.
type owner struct {
	tenant string
	used   time.Time
	shared time.Time // when a different tenant last used the name
	mixed  bool      // two known tenants have used it
}

func (m *Mapper) noteOwner(j *job, at time.Time) {
	o := m.owners.get(j.name)
	if o == nil {
		o = new(owner)
		m.owners.put(j.name, o)
	}
	if o.tenant != j.tenant {
		o.mixed = o.mixed || o.tenant != "" && j.tenant != ""
		o.tenant, o.shared = j.tenant, o.used
	}
	o.used = at
}

// SharedSince reports whether several tenants have used the job name of an entity since a time.
func (m *Mapper) SharedSince(entity string, since time.Time) bool {
	o := m.owners.get(entity)
	return o != nil && o.mixed && !o.shared.Before(since)
}

// example parses a case ID that this package generated. It returns the job's ID and state, and the worker that ran the
// attempt. The job is nil and the worker "" if they are unknown.
func (m *Mapper) example(caseID string) (id string, j *job, worker string) {
	id, whole := strings.CutPrefix(caseID, "job/")
	assignment := ""
	if parts := strings.Split(caseID, "/"); !whole && len(parts) >= 4 {
		id, assignment = parts[len(parts)-2], parts[len(parts)-1]
	}
	if j = m.jobs.get(id); j == nil {
		j = m.ended.get(id)
	}
	if j != nil && j.attempt != nil && (whole || j.assignment == assignment) {
		return id, j, j.worker
	}
	return id, j, m.failedOn.get(assignment)
}

// Attribute adds an example job to the explanation of a deviation about Entropy's own jobs, and returns the tags for
// its event: "tenant" if it concerns only one tenant's jobs, and "worker" if all its examples ran on one worker.
func (m *Mapper) Attribute(d *analyzer.Deviation) map[string]string {
	if kind, _ := entropy.SplitEntity(d.Entity); kind != Jobs && kind != Queue && kind != core.KindWorker {
		return nil
	}
	tags := make(map[string]string)
	o := m.owners.get(d.Entity)
	if o != nil && o.mixed {
		d.Why = append(d.Why, "the numbers cover all tenants' jobs of this name")
	}
	if o != nil && o.tenant != "" && o.shared.Before(d.From) {
		tags["tenant"] = o.tenant
	}
	for i, c := range d.Cases {
		id, j, worker := m.example(c)
		if _, worker = entropy.SplitEntity(worker); i == 0 && worker != "" {
			tags["worker"] = worker
		} else if worker != tags["worker"] {
			delete(tags, "worker")
		}
		if i > 0 || j == nil || len(d.Why) == 0 {
			continue
		}
		_, name := entropy.SplitEntity(j.name)
		label := "job " + joblabel.Of(id, j.number, name)
		if d.Case() == "" {
			d.Why = append(d.Why, "for example "+label)
		} else if d.Why[0] = label + ": " + d.Why[0]; j.tenant != "" {
			tags["tenant"] = j.tenant
		}
	}
	return tags
}
