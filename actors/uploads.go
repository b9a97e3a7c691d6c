package actors

import (
	"cmp"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Uploads give their slots to other jobs, within limits, because on a slow link the results would fill the worker's disk.
const (
	maxParked     = 30 // a worker runs a few more uploads at a time, so the next job's result need not wait
	parkedMinFree = 10 << 30
)

// parkUploads frees the capacity of the attempts whose results a worker is uploading, oldest first.
func (s *System) parkUploads(w entropy.WorkerID, held []entropy.Held) {
	var uploads []entropy.Held
	for _, h := range held {
		if h.Spooled && h.Phase == jobs.PhaseSent {
			uploads = append(uploads, h)
		}
	}
	if len(uploads) == 0 {
		return
	}
	slices.SortFunc(uploads, func(a, b entropy.Held) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) })
	info, _ := s.registry.Info(w)
	for _, h := range uploads[:min(len(uploads), parkLimit(&info))] {
		s.scheduler.Tell(scheduler.Park{Worker: w, Attempt: h})
	}
}

// parkLimit returns how many of a worker's uploads may give up their slots.
func parkLimit(w *entropy.WorkerInfo) int {
	if w.Load != nil && w.Load.DiskFree < parkedMinFree {
		return w.Slots
	}
	return max(w.Slots, maxParked)
}
