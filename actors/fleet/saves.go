package fleet

import (
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Save asks a worker to signal a running job to save a checkpoint. Repeating the request is harmless.
func (r *Registry) Save(w entropy.WorkerID, d jobs.SaveDirective) { r.session(w).Tell(d) }

func (d *directives) addSave(s jobs.SaveDirective) {
	if d.saves[s.AssignmentID] == s.Evacuation {
		return
	}
	if d.saves == nil {
		d.saves = make(map[entropy.AssignmentID]string)
	}
	d.saves[s.AssignmentID] = s.Evacuation
	d.changed()
}

func (d *directives) saveList() (list []jobs.SaveDirective) {
	for _, id := range slices.Sorted(maps.Keys(d.saves)) {
		list = append(list, jobs.SaveDirective{AssignmentID: id, Evacuation: d.saves[id]})
	}
	return list
}

// pruneSaves drops the requests for assignments that the worker no longer has.
func (d *directives) pruneSaves(held []entropy.Held) {
	maps.DeleteFunc(d.saves, func(id entropy.AssignmentID, _ string) bool {
		return !slices.ContainsFunc(held, func(h entropy.Held) bool { return h.AssignmentID == id })
	})
}
