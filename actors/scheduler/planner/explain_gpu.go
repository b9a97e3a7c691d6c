package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// describeGPU describes the required kind of GPU, such as "of model h100 with 40 GB". It returns "" if any GPU is acceptable.
func (n *need) describeGPU() string {
	switch memory := gigabytes(int64(n.GPUMemory / entropy.Unit)); {
	case n.GPUMemory == 0 && n.GPU == "":
		return ""
	case n.GPUMemory == 0:
		return "of model " + n.GPU
	case n.GPU == "":
		return "with " + memory
	default:
		return "of model " + n.GPU + " with " + memory
	}
}

func gigabytes(bytes int64) string { return fmt.Sprintf("%.3g GB", float64(bytes)/1e9) }

// noGPU adds a hurdle if no matching worker has enough suitable GPUs. It returns false if the generic resource
// check should be used instead.
func (x *explainer) noGPU(which string, n *need, matching []*node) bool {
	most, who := entropy.Amount(0), entropy.WorkerID("")
	there := make(map[string]bool)
	for _, o := range matching {
		var has entropy.Amount
		will := o.suitableDevices(n)
		for i := range o.devices {
			there[kind(&o.devices[i])] = true
			if will == nil || will[i] {
				has += entropy.Unit
			}
		}
		if has > most {
			most, who = has, o.worker.ID
		}
	}
	switch {
	case len(there) == 0:
		return false
	case most >= n.gpu:
	case n.describeGPU() == "" && !slices.ContainsFunc(matching, func(o *node) bool { return o.worker.Resources[jobs.ResourceGPU] >= n.gpu }):
		return false
	case n.describeGPU() == "":
		x.add(TooLarge, "entropy workers --gpus", "%sit requests %s GPUs, but the most that any worker offers to one job is %s (%s)", which, n.gpu, most, who)
	case most == 0:
		x.add(NoGPU, "entropy workers --gpus", "%sit requests a GPU %s, but no matching worker has one; available: %s",
			which, n.describeGPU(), human.Some(slices.Sorted(maps.Keys(there)), 3))
	default:
		x.add(TooLarge, "entropy workers --gpus", "%sit requests %s GPUs %s, but the most that any worker has is %s (%s)",
			which, n.gpu, n.describeGPU(), most, who)
	}
	return true
}

// kind describes a GPU's model and memory.
func kind(d *jobs.Device) string {
	s := strings.TrimSpace(d.Model + " " + d.Profile)
	s = cmp.Or(s, "one of unknown model")
	if d.Memory > 0 {
		s += " with " + gigabytes(d.Memory)
	}
	return s
}

// aside explains that a suitable GPU is out of service, or returns nil if none is. The second result is true if all
// suitable GPUs are out of service.
func (x *explainer) aside() (h *jobs.Hurdle, only bool) {
	only = true
	for _, o := range x.schedulable {
		for i := range x.g.needs {
			n := &x.g.needs[i]
			if n.gpu == 0 || !o.worker.Carries(n.Require) {
				only = only && n.gpu > 0
				continue
			}
			will := o.suitableDevices(n)
			for k := range o.devices {
				d := &o.devices[k]
				switch {
				case will != nil && !will[k]:
				case d.Why() == "" && !tooFull(d, n):
					only = false
				case h == nil && d.Why() == "":
					h = &jobs.Hurdle{Code: GPUAside, Fix: "entropy workers --gpus",
						Text: fmt.Sprintf("%s of worker %s matches, but other programs leave it too little memory", d, o.worker.ID)}
				case h == nil:
					h = &jobs.Hurdle{Code: GPUAside, Text: fmt.Sprintf("%s of worker %s matches but is out of service: %s", d, o.worker.ID, d.Why()),
						Fix: fmt.Sprintf("entropy worker resume %s --gpu %d", o.worker.ID, d.Index)}
					if d.Lost || d.Aside == "" && d.Fault == d.Trusted { // "worker resume" would not return this GPU to service
						h.Fix = "entropy workers --gpus"
					} else if d.Aside == "" {
						h.Text += "; reset or repair it first"
					}
				}
			}
		}
	}
	return h, only && h != nil
}

// sameModel returns a hint to use --gpu if the job requested a GPU model as a label.
func sameModel(all []*node, key, value string) string {
	if key == jobs.ResourceGPU && slices.ContainsFunc(all, func(n *node) bool {
		return slices.ContainsFunc(n.devices, func(d jobs.Device) bool { return d.Suits(value, 0) })
	}) {
		return fmt.Sprintf("; to request that GPU model, use --gpu %q", value)
	}
	return ""
}
