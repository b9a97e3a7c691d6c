// Package device finds the GPUs of a worker's machine and says which of them a job
// sees.
//
// NVIDIA's are listed by /proc/driver/nvidia and, where it is there, by nvidia-smi,
// which also knows their memory, their health and the instances (MIG) that they are
// divided into. AMD's are those that /sys/class/kfd offers to programs, Intel's
// those of /sys/class/drm. Graphics that are part of a processor are left out.
//
// A vendor's programs number their devices. These numbers are right only together
// with the order by the bus, which a job is told as well.
package device

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// The vendors.
const (
	NVIDIA = "nvidia"
	AMD    = "amd"
	Intel  = "intel"
)

// Device is a GPU as it was found.
type Device struct {
	entropy.Device
	bus     string // its address, as "0000:03:00.0"
	ordinal int    // its number among its vendor's, in the order of the bus
	render  string // its device file, "" for NVIDIA's
	cdi     string // NVIDIA: what it is called by podman, "" if it is not known there
	divided bool   // into instances: no program is given the whole
	hidden  bool   // from this worker, by its own environment
}

// Inventory is what a look has found: the devices of the machine, in the order of
// their indexes. It does not change.
type Inventory struct {
	devices []Device
	doubt   string
}

// Finder looks for devices. One goroutine at a time may use it.
type Finder struct {
	// Root is the directory below which /proc, /sys and others are read; "" means /.
	Root string
	// Path is where nvidia-smi is looked for; "" means PATH.
	Path string
	// Getenv reads the worker's own environment; nil means os.LookupEnv.
	Getenv func(string) (string, bool)

	fields []string          // that nvidia-smi knows
	known  map[string]Device // NVIDIA's, as last seen, by UUID
}

// Find looks for the machine's devices. An error means that nothing new is known:
// nvidia-smi did not answer in time.
func (f *Finder) Find(ctx context.Context) (*Inventory, error) {
	nvidia, err := f.nvidia(ctx)
	if err != nil {
		return nil, err
	}
	v := &Inventory{devices: slices.Concat(nvidia, f.amd(), f.intel())}
	next, seen := 0, make(map[string]int)
	for i := range v.devices {
		d := &v.devices[i]
		if d.Vendor != NVIDIA || d.Parent != "" {
			d.Index = next
		}
		next = max(next, d.Index+1)
		if d.UUID == "" {
			d.UUID = "PCI-" + d.bus
		}
		if seen[d.UUID]++; seen[d.UUID] > 1 { // partitions of an AMD device share theirs
			d.UUID += "/" + strconv.Itoa(seen[d.UUID]-1)
		}
	}
	f.nameForPodman(v.devices)
	f.hide(v)
	return v, nil
}

// Devices returns what the worker has to offer.
func (v *Inventory) Devices() []entropy.Device {
	if v == nil {
		return nil
	}
	var list []entropy.Device
	for i := range v.devices {
		if d := &v.devices[i]; !d.hidden && !d.divided {
			list = append(list, d.Device)
		}
	}
	return list
}

// Doubt returns what the owner of the worker should mend in its environment, or "".
func (v *Inventory) Doubt() string { return v.doubt }

// hide marks the devices that the worker's own environment keeps from it.
func (f *Finder) hide(v *Inventory) {
	getenv := f.Getenv
	if getenv == nil {
		getenv = os.LookupEnv
	}
	for _, vendor := range vendors {
		value, set := getenv(vendor.visible)
		if !set || value == "" && vendor.none != "" {
			continue
		}
		visible := strings.Split(value, ",")
		for i := range v.devices {
			if d := &v.devices[i]; d.Vendor == vendor.name {
				d.hidden = !slices.ContainsFunc(visible, func(s string) bool { return d.named(strings.TrimSpace(s)) })
			}
		}
		if order, _ := getenv("CUDA_DEVICE_ORDER"); vendor.name == NVIDIA && order != "PCI_BUS_ID" &&
			v.mixed() && strings.ContainsAny(value[:min(1, len(value))], "0123456789") {
			v.doubt = "CUDA_VISIBLE_DEVICES=" + value +
				" selects GPUs of different models by index; the worker uses nvidia-smi's order, which CUDA follows only with CUDA_DEVICE_ORDER=PCI_BUS_ID"
		}
	}
}

// named reports whether an entry of a list of visible devices means this one: a
// number, a UUID or its beginning. Who names a divided GPU means its instances.
func (d *Device) named(entry string) bool {
	if n, err := strconv.Atoi(strings.SplitN(entry, ".", 2)[0]); err == nil { // Intel's "0.1" is a tile of the first
		return n == d.ordinal
	}
	return len(entry) > len("GPU-") && (strings.HasPrefix(d.UUID, entry) || strings.HasPrefix(d.Parent, entry))
}

// mixed reports whether there are NVIDIA GPUs of several models.
func (v *Inventory) mixed() bool {
	model := ""
	for i := range v.devices {
		d := &v.devices[i]
		if d.Vendor == NVIDIA && model != "" && d.Model != model {
			return true
		}
		model = cmp.Or(model, d.Model)
	}
	return false
}

// read returns the trimmed content of a file below the root, "" if there is none.
func (f *Finder) read(name ...string) string {
	b, err := os.ReadFile(filepath.Join(append([]string{cmp.Or(f.Root, "/")}, name...)...))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// glob returns the names below the root that match, without the root, sorted.
func (f *Finder) glob(pattern string) []string {
	root := cmp.Or(f.Root, "/")
	names, _ := filepath.Glob(filepath.Join(root, pattern)) // the pattern is well-formed
	for i, n := range names {
		names[i] = "/" + strings.TrimPrefix(strings.TrimPrefix(n, root), "/")
	}
	return names
}

// number reads a decimal or hexadecimal number, 0 if it is none.
func number(s string) int64 {
	n, _ := strconv.ParseInt(s, 0, 64)
	return n
}
