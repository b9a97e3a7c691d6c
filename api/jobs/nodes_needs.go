package jobs

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// This file matches the requirements of a multi-node job's members against workers.

// validateMembers validates the per-member requirements in Nodes.Members.
func (n *Nodes) validateMembers(bad plain.Report) {
	for rank, m := range n.Members[:min(len(n.Members), MaxMembers)] {
		what := fmt.Sprintf("nodes.members[%d].", rank)
		validateLabels(bad, what+"require", m.Require)
		validateResources(bad, what+"resources", withoutZeros(m.Resources))
		validateGPU(bad, what, m.GPU, m.GPUMemory)
	}
}

func withoutZeros(r Resources) Resources {
	r = maps.Clone(r)
	maps.DeleteFunc(r, func(_ string, a Amount) bool { return a == 0 })
	return r
}

// ForMember returns a spec with the requirements of one member. It returns s itself unless [Nodes].Members has an entry
// for the rank. The result shares its other fields with s.
func (s *JobSpec) ForMember(rank int) *JobSpec {
	if s.Nodes == nil || rank >= len(s.Nodes.Members) {
		return s
	}
	own, m := s.Nodes.Members[rank], *s
	m.Require, m.Resources, m.GPU, m.GPUMemory, m.AnyOf = nil, nil, "", 0, s.Needs()
	for i, n := range m.AnyOf {
		n = Need{overlay(n.Require, own.Require), withoutZeros(overlay(n.Resources, own.Resources)), cmp.Or(own.GPU, n.GPU), cmp.Or(own.GPUMemory, n.GPUMemory)}
		if gpus, named := own.Resources[ResourceGPU]; named && gpus == 0 {
			n.GPU, n.GPUMemory = "", 0
		}
		m.AnyOf[i] = n
	}
	return &m
}

// Places returns how many members of a job would fit on the worker if it were idle. For a single-node job, the result
// is 0 or 1.
func (w *Worker) Places(s *JobSpec) (most int) {
	if !w.Offers(s) {
		return 0
	}
	if s.Nodes == nil || !s.Nodes.Share {
		return 1
	}
	for _, n := range s.Needs() {
		if !w.Carries(n.Require) {
			continue
		}
		fit := min(w.Slots, s.Nodes.Most)
		for name, a := range n.Resources {
			switch {
			case a <= 0:
			case name == ResourceGPU && a < Unit: // a fractional share cannot span two GPUs
				fit = min(fit, int(w.Resources[name]/Unit)*int(Unit/a))
			default:
				fit = min(fit, int(w.Resources[name]/a))
			}
		}
		most = max(most, fit)
	}
	return most
}

// Needed returns the workers of the job's current members that are indispensable: without any one of them, the
// remaining workers could not run the job.
func (j *Job) Needed(workers iter.Seq[*Worker]) (list []core.WorkerID) {
	for _, m := range j.Members() {
		if !slices.Contains(list, m.WorkerID) && j.NobodyLeft(workers, m.WorkerID) {
			list = append(list, m.WorkerID)
		}
	}
	return list
}

// NobodyLeft reports whether the job could not run on the given workers even if they were idle. It ignores the job's
// excluded workers and the worker passed as the last argument.
func (j *Job) NobodyLeft(workers iter.Seq[*Worker], also core.WorkerID) bool {
	if j.Spec.Nodes != nil {
		return j.tooFewLeft(workers, also)
	}
	for w := range workers {
		if w.ID != also && !j.Excludes(w.ID) && w.Offers(&j.Spec) {
			return false
		}
	}
	return true
}

// tooFewLeft is NobodyLeft for a multi-node job. It checks capacity in total and for each distinct set of member
// requirements. It can miss the case in which several sets compete for the same few workers; such a job keeps
// waiting, and its explanation gives the reason.
func (j *Job) tooFewLeft(workers iter.Seq[*Worker], also core.WorkerID) bool {
	n := j.Spec.Nodes
	kinds, missing, all := make(map[string]*JobSpec), make(map[string]int), n.Fewest()
	for rank := range all {
		s := j.Spec.ForMember(rank)
		kind := fmt.Sprint(s.Needs())
		kinds[kind] = s
		missing[kind]++
	}
	for w := range workers {
		if w.ID == also || j.Excludes(w.ID) {
			continue
		}
		places := 0
		for kind, s := range kinds {
			fit := w.Places(s)
			missing[kind] -= fit
			places += fit
		}
		if !n.Share {
			places = min(places, 1)
		}
		all -= min(places, max(w.Slots, 1))
	}
	return all > 0 || slices.Max(slices.Collect(maps.Values(missing))) > 0
}
