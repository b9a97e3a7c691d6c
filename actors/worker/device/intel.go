package device

import (
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// intel returns Intel's discrete GPUs. It skips integrated ones, which are on PCI bus 0.
func (f *Finder) intel() (list []Device) {
	var cards []Device
	for _, card := range f.glob("/sys/class/drm/card*") {
		if strings.Contains(path.Base(card), "-") || f.read(card, "device/vendor") != "0x8086" { // names like card0-DP-1 are display connectors
			continue
		}
		d := Device{bus: f.slot(card), Vendor: Intel, Model: f.pciName("8086", f.read(card, "device/device"))}
		for _, file := range []string{"lmem_total_bytes", "device/tile0/physical_vram_size_bytes",
			"device/tile0/memory/physical_vram_size_bytes", "device/memory_info/vram_total"} {
			d.Memory = max(d.Memory, number(f.read(card, file)))
		}
		if nodes := f.glob(card + "/device/drm/renderD*"); len(nodes) > 0 {
			d.render = "/dev/dri/" + path.Base(nodes[0])
		}
		cards = append(cards, d)
	}
	slices.SortFunc(cards, func(a, b Device) int { return strings.Compare(a.bus, b.bus) })
	for i, d := range cards {
		if d.ordinal = i; !strings.HasPrefix(d.bus, "0000:00:") {
			list = append(list, d)
		}
	}
	return list
}

// slot returns a card's PCI address.
func (f *Finder) slot(card string) string {
	for line := range strings.Lines(f.read(card, "device/uevent")) {
		if at, ok := strings.CutPrefix(strings.TrimSpace(line), "PCI_SLOT_NAME="); ok {
			return at
		}
	}
	return filepath.Base(card)
}

// pciName looks up a device's name in pci.ids, falling back to a name such as "Intel 0x56a0".
func (f *Finder) pciName(vendor, device string) string {
	for _, file := range []string{"/usr/share/misc/pci.ids", "/usr/share/hwdata/pci.ids"} {
		inside := false
		for line := range strings.Lines(f.read(file)) {
			switch {
			case strings.HasPrefix(line, "#"):
			case !strings.HasPrefix(line, "\t"):
				inside = strings.HasPrefix(line, vendor+" ")
			case inside && strings.HasPrefix(line, "\t"+strings.TrimPrefix(device, "0x")+" "):
				_, name, _ := strings.Cut(strings.TrimSpace(line), " ")
				return "Intel " + strings.TrimSpace(name)
			}
		}
	}
	return "Intel " + device
}
