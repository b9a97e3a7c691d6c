package device

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// amd returns the AMD GPUs that the kernel exposes to ROCm, in topology node order, which is how ROCm numbers them.
func (f *Finder) amd() (list []Device) {
	nodes := f.glob("/sys/class/kfd/kfd/topology/nodes/*")
	slices.SortFunc(nodes, func(a, b string) int { return int(number(path.Base(a)) - number(path.Base(b))) })
	ordinal := 0
	for _, node := range nodes {
		p := make(map[string]int64)
		for line := range strings.Lines(f.read(node, "properties")) { // empty if this user has no access to the device
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			if n, err := strconv.ParseUint(value, 10, 64); err == nil {
				p[key] = int64(n)
			}
		}
		if p["simd_count"] == 0 { // a CPU node
			continue
		}
		at := p["location_id"]
		d := Device{bus: fmt.Sprintf("%04x:%02x:%02x.%x", p["domain"], at>>8&0xff, at>>3&0x1f, at&7), ordinal: ordinal}
		ordinal++
		sys := "/sys/bus/pci/devices/" + d.bus
		if f.integrated(sys) {
			continue
		}
		d.Device = jobs.Device{Vendor: AMD, Model: f.amdModel(sys, p), Memory: number(f.read(sys, "mem_info_vram_total"))}
		if id := uint64(p["unique_id"]); id != 0 {
			d.UUID = fmt.Sprintf("GPU-%016x", id) // the format that ROCm uses
		}
		if minor := p["drm_render_minor"]; minor > 0 {
			d.render = fmt.Sprint("/dev/dri/renderD", minor)
		}
		if errors := f.uncorrectable(sys); errors > 0 {
			d.Fault = fmt.Sprintf("uncorrectable memory errors since its driver was loaded: %d", errors)
		}
		list = append(list, d)
	}
	return list
}

// integrated reports whether an AMD GPU is integrated into the CPU. The gpu_metrics header holds a size and a format
// revision, which is 2 or 3 for integrated GPUs (drivers/gpu/drm/amd/include/kgd_pp_interface.h in Linux).
func (f *Finder) integrated(sys string) bool {
	header := []byte(f.read(sys, "gpu_metrics"))
	return len(header) > 2 && (header[2] == 2 || header[2] == 3)
}

// amdModel returns the product name from the device or from libdrm's list, falling back to the architecture name.
func (f *Finder) amdModel(sys string, p map[string]int64) string {
	if name := f.read(sys, "product_name"); name != "" {
		return name
	}
	revision := number(f.read(sys, "revision"))
	for line := range strings.Lines(f.read("/usr/share/libdrm/amdgpu.ids")) {
		fields := strings.SplitN(strings.TrimSpace(line), ",", 3)
		if len(fields) == 3 && number("0x"+strings.TrimSpace(fields[0])) == p["device_id"] && number("0x"+strings.TrimSpace(fields[1])) == revision {
			return strings.TrimSpace(fields[2])
		}
	}
	v := p["gfx_target_version"] // 90010 is gfx90a
	return fmt.Sprintf("AMD gfx%d%x%x", v/10000, v/100%100, v%100)
}

// uncorrectable returns the driver's count of uncorrectable memory errors.
func (f *Finder) uncorrectable(sys string) int64 {
	for line := range bytes.Lines([]byte(f.read(sys, "ras/umc_err_count"))) {
		if n, ok := bytes.CutPrefix(line, []byte("ue:")); ok {
			return number(string(bytes.TrimSpace(n)))
		}
	}
	return 0
}
