package service

import (
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// GPUState is the state of a GPU, as the CLI and the web console show it.
type GPUState struct {
	Index int `json:"index"` // see [jobs.Device]
	// State is "idle" or "held" if jobs can use the GPU, "busy" if other programs use it, "unavailable" if its worker
	// takes no jobs, "set_aside" or "lost".
	State  string `json:"state"`
	Health string `json:"health"` // "ok", or a description of the problem
}

// GPUState returns the state of one of the worker's GPUs.
func (w *WorkerInfo) GPUState(d *jobs.Device) GPUState {
	s := GPUState{Index: d.Index, State: "idle", Health: "ok"}
	held := slices.ContainsFunc(w.GPUHolders, func(h GPUHolder) bool { return d.Owns(h.GPU) })
	if held {
		s.State = "held"
	}
	switch why := d.Why(); {
	case w.State == jobs.WorkerLost:
		s.State, s.Health = "lost", "lost: its worker does not respond"
	case d.Lost:
		s.State, s.Health = "lost", "lost: "+why
	case why != "" && d.Aside == "" && d.Fault == d.Trusted:
		s.State, s.Health = "busy", "busy: "+why
	case why != "":
		s.State, s.Health = "set_aside", "set aside: "+why
	case !held && !w.Schedulable():
		s.State, s.Health = "unavailable", "unavailable: its worker takes no jobs"
	case d.Fault != "":
		s.Health = "in use despite " + d.Fault
	case d.Occupied > 0:
		s.State, s.Health = "busy", "used by other programs, so it gets jobs last"
	}
	return s
}
