package device

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestSample(t *testing.T) {
	m := newMachine(t, map[string]string{
		"sys/bus/pci/devices/0000:03:00.0/gpu_busy_percent": "37\n", "sys/bus/pci/devices/0000:03:00.0/mem_info_vram_used": "4096\n"})
	v := &Inventory{devices: []Device{{Vendor: NVIDIA, UUID: "GPU-a"},
		{Vendor: AMD, UUID: "amd", bus: "0000:03:00.0"}, {Vendor: AMD, UUID: "asleep", bus: "0000:04:00.0"}}}
	m.smi(`GPU-a, 2, 98
GPU-mig, 1, [N/A]
GPU-denied, [Insufficient Permissions], [N/A]
GPU-unified, [N/A], 0
GPU-old, [Not Supported], [Not Supported]
Unable to determine the device handle for GPU0000:50:00.0: Unknown Error
`, "", 15)
	want := map[string]jobs.GPUSample{"amd": {Busy: new(0.37), Memory: new(int64(4096))}, "asleep": {},
		"GPU-a": {Busy: new(0.98), Memory: new(int64(2 << 20))}, "GPU-mig": {Memory: new(int64(1 << 20))},
		"GPU-denied": {}, "GPU-unified": {Busy: new(0.0)}, "GPU-old": {}}
	if got := m.Sample(t.Context(), v); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}

	m.write("bin/nvidia-smi", "#!/bin/sh\necho 'GPU-a, 2, 0'; exec /bin/sleep 600\n")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if got := m.Sample(ctx, v); got["GPU-a"].Busy != nil || got["amd"].Busy == nil {
		t.Errorf("with a hanging tool: %+v", got)
	}
}
