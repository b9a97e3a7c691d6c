package fleet

import (
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// Save asks a worker to signal a running job to save a checkpoint. Repeating the request is harmless.
func (r *Registry) Save(w entropy.WorkerID, d entropy.SaveDirective) { r.session(w).Tell(d) }

func (d *directives) addSave(s entropy.SaveDirective) {
	if d.saves[s.AssignmentID] == s.Evacuation {
		return
	}
	if d.saves == nil {
		d.saves = make(map[entropy.AssignmentID]string)
	}
	d.saves[s.AssignmentID] = s.Evacuation
	d.changed()
}

func (d *directives) saveList() (list []entropy.SaveDirective) {
	for _, id := range slices.Sorted(maps.Keys(d.saves)) {
		list = append(list, entropy.SaveDirective{AssignmentID: id, Evacuation: d.saves[id]})
	}
	return list
}

// pruneSaves drops the requests for assignments that the worker no longer has.
func (d *directives) pruneSaves(held []entropy.Held) {
	maps.DeleteFunc(d.saves, func(id entropy.AssignmentID, _ string) bool {
		return !slices.ContainsFunc(held, func(h entropy.Held) bool { return h.AssignmentID == id })
	})
}
