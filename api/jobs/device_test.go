package jobs_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-9: an abbreviated GPU model matches regardless of case and separators, and matches no other model.
func TestDeviceSuits(t *testing.T) {
	models := map[string]jobs.Device{
		"3090":    {Model: "NVIDIA GeForce RTX 3090", Memory: 24 << 30},
		"3090 Ti": {Model: "NVIDIA GeForce RTX 3090 Ti", Memory: 24 << 30},
		"A10":     {Model: "NVIDIA A10", Memory: 22731 << 20},
		"A100":    {Model: "NVIDIA A100-SXM4-80GB", Memory: 81920 << 20},
		"H100":    {Model: "NVIDIA H100 PCIe", Memory: 81559 << 20},
		"MIG":     {Model: "NVIDIA A100-SXM4-80GB", Profile: "1g.10gb", Memory: 10e9},
		"MI250X":  {Model: "AMD Instinct MI250X", Memory: 64 << 30},
		"old":     {Model: "nvidia-h100-pcie"},
	}
	for _, c := range []struct {
		model  string
		memory jobs.Amount
		want   string
	}{
		{"h100", 0, "H100 old"}, {"H100-PCIe", 0, "H100 old"}, {"a100-80gb", 0, "A100"}, {"A100", 0, "A100"}, {"a10", 0, "A10"}, {"a", 0, ""},
		{"rtx 3090", 0, "3090"}, {"RTX3090", 0, "3090"}, {"3090ti", 0, "3090 Ti"}, {"3090-24gb", 0, "3090"}, {"h100 80gb", 0, "H100"},
		{"mi250x", 0, "MI250X"}, {"1g.10gb", 0, "MIG"}, {"a100 mig", 0, "MIG"}, {"NVIDIA A100-SXM4-80GB 1g.10gb", 0, "MIG"},
		{"", 24, "3090 3090 Ti A10 A100 H100 MI250X"}, {"", 40, "A100 H100 MI250X"}, {"h100", 80, "H100"}, {"h100", 90, ""},
	} {
		got := ""
		for _, name := range []string{"3090", "3090 Ti", "A10", "A100", "H100", "MI250X", "MIG", "old"} {
			if d := models[name]; d.Suits(c.model, c.memory*1e9*jobs.Unit) {
				if got != "" {
					got += " "
				}
				got += name
			}
		}
		if got != c.want {
			t.Errorf("%q with %d GB suits %q, want %q", c.model, c.memory, got, c.want)
		}
	}
}

// proves W-4 for one GPU: a drained or faulty GPU gets no jobs until it is resumed, even if the worker registers again.
// A lost GPU cannot be resumed.
func TestDeviceSetAside(t *testing.T) {
	now, w := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), &jobs.Worker{ID: "w"}
	r := registration("n1", "b")
	r.Devices = []jobs.Device{{Index: 0, UUID: "GPU-aaaaaaaa", Aside: "nobody may say so"}, {Index: 1, UUID: "GPU-bbbbbbbb", Fault: "3 errors"}, {Index: 2, UUID: "GPU-cccccccc", Fault: "gone", Lost: true}}
	registered(t, w, r)
	usable := func(want string) {
		t.Helper()
		got := ""
		for _, d := range w.GPUs() {
			if d.Why() == "" {
				got += string(rune('0' + d.Index))
			}
		}
		if got != want {
			t.Errorf("usable are %q, want %q: %+v", got, want, w.Devices)
		}
	}
	mark := func(mode jobs.WorkerMode, device string, events int) {
		t.Helper()
		got, err := w.MarkDevice(mode, core.Operation{Device: device}, now)
		if err != nil || len(got) != events {
			t.Fatalf("%s %s: %+v, %v", mode, device, got, err)
		}
		for _, e := range got {
			if err := w.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
	}
	usable("0")
	mark(jobs.WorkerResume, "1", 1)
	mark(jobs.WorkerDrain, "GPU-aaaa", 1)
	mark(jobs.WorkerDrain, "0", 0)
	usable("1")
	r.Nonce = "n2"
	registered(t, w, r)
	usable("1") // the operator's choices survive the registration
	r.Nonce, r.Devices[1].Fault = "n3", "4 errors"
	registered(t, w, r)
	usable("") // resuming GPU 1 overrode only its old fault, not this new one
	mark(jobs.WorkerResume, "0", 1)
	usable("0")
	if _, err := w.MarkDevice(jobs.WorkerResume, core.Operation{Device: "2"}, now); core.ErrorCode(err) != core.CodeConflict {
		t.Errorf("a lost GPU was brought back: %v", err)
	}
	if _, err := w.MarkDevice(jobs.WorkerDrain, core.Operation{Device: "7"}, now); core.ErrorCode(err) != core.CodeNotFound {
		t.Errorf("GPU 7: %v", err)
	}
}
