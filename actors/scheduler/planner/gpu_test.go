package planner

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-9: on a host with several GPU models, each job gets the model that it requested, and never a device that is
// out of service or lost.
func TestDevicesAreChosen(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	w := l.worker("w", 20, nil)
	l.devices(w, "NVIDIA GeForce RTX 3090", "NVIDIA H100 PCIe", "NVIDIA H100 PCIe", "NVIDIA H100 PCIe", "NVIDIA A100-SXM4-80GB", "NVIDIA A100-SXM4-80GB")
	w.Devices[1].Aside = "the fan is broken"
	w.Devices[5].Parent, w.Devices[5].Profile, w.Devices[5].Memory = "GPU-x", "1g.10gb", 10e9
	l.p.SetWorker(w)
	gpu := func(model string, n, memory entropy.Amount) entropy.JobSpec {
		s := entropy.JobSpec{GPU: model, GPUMemory: memory * 1e9 * entropy.Unit}
		if n > 0 {
			s.Resources = entropy.Resources{"gpu": n}
		}
		return s
	}
	for i, c := range []struct {
		spec entropy.JobSpec
		want string
	}{
		{gpu("h100", 250, 0), "[{2 GPU-w-2 0.25}]"}, // GPU 1 matches but is out of service
		{gpu("h100", 2000, 0), "[]"},                // only one whole H100 is free
		{gpu("H100", 0, 0), "[{3 GPU-w-3 1}]"},
		{gpu("a100", 0, 0), "[{4 GPU-w-4 1}]"},
		{gpu("a100", 0, 0), "[]"}, // a MIG instance does not match the request
		{gpu("a100 1g.10gb", 0, 0), "[{5 GPU-w-5 1}]"},
		{entropy.JobSpec{AnyOf: []entropy.Need{{GPU: "a100"}, {GPU: "rtx3090", GPUMemory: 24e9 * entropy.Unit}}}, "[{0 GPU-w-0 1}]"},
		{gpu("", 500, 40), "[{2 GPU-w-2 0.5}]"},
	} {
		id := fmt.Sprint("j", i)
		l.submit(id, time.Hour, c.spec)
		l.claim("w", 1)
		got := "[]"
		if lease := l.jobs[entropy.JobID(id)].Lease; lease != nil {
			got = fmt.Sprint(lease.GPUs)
		}
		if got != c.want {
			t.Errorf("%d: %+v: %s, want %s", i, c.spec, got, c.want)
		}
		if got == "[]" {
			l.change(entropy.JobID(id), func(j *entropy.Job) { j.State = entropy.Canceled })
		}
	}
}

// proves J-9: a worker label for one of its GPU models still selects the device, and a renumbered device stays with the
// job that holds it.
func TestDevicesKeepTheirOwners(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	w := l.worker("w", 20, nil)
	l.devices(w, "NVIDIA GeForce RTX 3090", "NVIDIA H100 PCIe", "NVIDIA H100 PCIe")
	w.Labels["gpu"] = "nvidia-h100-pcie"
	label := entropy.JobSpec{Require: map[string]string{"gpu": "nvidia-h100-pcie"}, Resources: gpus(1)}
	l.submit("a", time.Hour, label)
	l.claim("w", 1)
	if got := fmt.Sprint(l.jobs["a"].Lease.GPUs); got != "[{1 GPU-w-1 1}]" {
		t.Fatalf("the label was given %s", got)
	}
	next := *w // the first GPU has disappeared, and the driver renumbers the rest
	next.Devices = []jobs.Device{{Index: 0, UUID: "GPU-w-1", Model: "NVIDIA H100 PCIe"}, {Index: 1, UUID: "GPU-w-2", Model: "NVIDIA H100 PCIe"}}
	next.Resources = gpus(2)
	l.p.SetWorker(&next)
	l.submit("b", time.Hour, label)
	l.submit("c", time.Hour, label)
	if got := l.claim("w", 2); len(got) != 1 || fmt.Sprint(l.jobs["b"].Lease.GPUs) != "[{1 GPU-w-2 1}]" {
		t.Errorf("%v were chosen, b has %+v", got, l.jobs["b"].Lease)
	}
}
