package planner

import (
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// missingGPUs reports whether a worker once had GPUs that suit n, and if so adds a hurdle that names them.
func (x *explainer) missingGPUs(n *need) bool {
	label, others := n.Require[jobs.ResourceGPU], maps.Clone(n.Require)
	if n.gpu == 0 && label == "" {
		return false
	}
	delete(others, jobs.ResourceGPU) // a worker loses this label with its GPUs
	var names []string
	for _, o := range x.p.nodes {
		w := o.worker
		for i := range w.MissingDevices {
			d := &w.MissingDevices[i]
			if w.Carries(others) && d.Suits(n.GPU, n.GPUMemory) && (label == "" || label == d.Label() || label == w.Labels[jobs.ResourceGPU]) {
				names = append(names, d.String()+" of "+string(w.ID))
			}
		}
	}
	text := "GPUs that it could use are missing: " + human.Some(names, 4) + "; check their driver"
	if len(names) > 0 && !slices.ContainsFunc(x.hurdles, func(h jobs.Hurdle) bool { return h.Text == text }) {
		x.add(NoGPU, "entropy workers --gpus", "%s", text)
	}
	return len(names) > 0
}

// allMissingGPUs names the missing GPUs that suit any of the job's alternatives.
func (x *explainer) allMissingGPUs() {
	for i := range x.g.needs {
		x.missingGPUs(&x.g.needs[i])
	}
}
