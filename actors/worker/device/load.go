package device

import (
	"context"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// Load returns how busy the devices of an inventory are, those that tell it: NVIDIA's
// by nvidia-smi, AMD's by the kernel. Unlike Find it may run beside another call.
func (f *Finder) Load(ctx context.Context, v *Inventory) []entropy.GPULoad {
	var list []entropy.GPULoad
	nvidia := false
	for i := range v.devices {
		switch d := &v.devices[i]; {
		case d.hidden || d.Lost:
		case d.Vendor == NVIDIA:
			nvidia = true
		case d.Vendor == AMD:
			sys := "/sys/bus/pci/devices/" + d.bus
			if busy := f.read(sys, "gpu_busy_percent"); busy != "" {
				list = append(list, entropy.GPULoad{UUID: d.UUID, Busy: float64(number(busy)) / 100, MemoryUsed: number(f.read(sys, "mem_info_vram_used"))})
			}
		}
	}
	program := ""
	if nvidia {
		program = f.program("nvidia-smi")
	}
	if program == "" {
		return list
	}
	out, _, err := run(ctx, program, "--query-gpu=uuid,memory.used,utilization.gpu", "--format=csv,noheader,nounits")
	if err != nil {
		return list
	}
	for line := range strings.Lines(out) {
		values := strings.Split(strings.TrimSpace(line), ", ")
		if len(values) != 3 || !strings.HasPrefix(values[0], "GPU-") {
			continue // a complaint
		}
		used, err1 := strconv.ParseInt(values[1], 10, 64)
		busy, err2 := strconv.ParseFloat(values[2], 64) // a divided GPU does not tell it
		if err1 == nil && err2 == nil {
			list = append(list, entropy.GPULoad{UUID: values[0], MemoryUsed: used << 20, Busy: busy / 100})
		}
	}
	return list
}

// Occupy sets Occupied of the devices that no job holds, from their load.
func (v *Inventory) Occupy(loads []entropy.GPULoad, held func(entropy.Device) bool) {
	for i := range v.devices {
		d := &v.devices[i].Device
		for _, l := range loads {
			if l.UUID == d.UUID && d.Memory > 0 && !held(*d) {
				d.Occupied = int(4*l.MemoryUsed/d.Memory) * 25
			}
		}
	}
}
