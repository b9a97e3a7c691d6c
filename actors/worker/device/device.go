// Package device detects a worker's GPUs and controls which of them a job sees.
//
// NVIDIA GPUs are read from /proc/driver/nvidia and, if it is installed, from nvidia-smi, which also reports their
// memory, health and MIG instances. AMD GPUs are read from /sys/class/kfd, and Intel GPUs from /sys/class/drm.
// The integrated GPUs of AMD and Intel are ignored.
//
// Vendor libraries select devices by index. The indexes given to a job assume PCI bus order, so the job's
// environment selects that order too.
package device

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// The supported GPU vendors.
const (
	NVIDIA = "nvidia"
	AMD    = "amd"
	Intel  = "intel"
)

// Device is a detected GPU.
type Device struct {
	jobs.Device
	bus     string // PCI address, such as "0000:03:00.0"
	ordinal int    // index among the vendor's devices, in bus order
	render  string // device file; "" for NVIDIA
	cdi     string // NVIDIA only: CDI name for podman, or "" if it has none
	divided bool   // split into MIG instances, so it is never assigned whole
	hidden  bool   // excluded by the worker's own environment variables
}

// Inventory is an immutable list of the machine's GPUs, in index order.
type Inventory struct {
	devices []Device
	doubt   string
	root    string // Finder.Root
}

// Finder looks for devices. One goroutine at a time may use it.
type Finder struct {
	// Root is the directory below which /proc, /sys and others are read; "" means /.
	Root string
	// Path is where nvidia-smi is looked for first; "" means PATH.
	Path string
	// Getenv reads the worker's own environment; nil means os.LookupEnv.
	Getenv func(string) (string, bool)

	failure string            // why the last run of nvidia-smi failed, or ""
	fields  []string          // the query fields that nvidia-smi supports
	listed  []Device          // the GPUs from the last error-free run of nvidia-smi
	known   map[string]Device // the last known state of each NVIDIA GPU, by UUID
	worked  []Device          // every whole GPU that was ever reachable, in its state when first seen
}

// Find detects the machine's GPUs. An error means that nvidia-smi could not be run or timed out, and implies
// nothing about the GPUs.
func (f *Finder) Find(ctx context.Context) (*Inventory, error) {
	nvidia, err := f.nvidia(ctx)
	if err != nil {
		return nil, err
	}
	v := &Inventory{devices: slices.Concat(nvidia, f.amd(), f.intel()), doubt: f.failure, root: f.Root}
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
		if seen[d.UUID]++; seen[d.UUID] > 1 { // partitions of an AMD GPU share one UUID
			d.UUID += "/" + strconv.Itoa(seen[d.UUID]-1)
		}
	}
	f.keepVanished(v)
	f.nameForPodman(v.devices)
	f.hide(v)
	return v, nil
}

// keepVanished adds the GPUs that worked earlier but are no longer listed to the inventory, and marks them as lost.
func (f *Finder) keepVanished(v *Inventory) {
	for _, d := range v.devices {
		if !d.Lost && d.Parent == "" && !slices.ContainsFunc(f.worked, d.sameCard) {
			f.worked = append(f.worked, d)
		}
	}
	for _, d := range f.worked {
		if slices.ContainsFunc(v.devices, d.sameCard) {
			continue
		}
		d.Lost, d.Fault, d.divided = true, "its driver no longer lists it", false
		for slices.ContainsFunc(v.devices, func(o Device) bool { return o.Index == d.Index }) { // another GPU may now have its index
			d.Index++
		}
		v.devices = append(v.devices, d)
		slices.SortStableFunc(v.devices, func(a, b Device) int { return a.Index - b.Index })
	}
}

func (d *Device) sameCard(o Device) bool { return d.UUID == o.UUID || d.bus != "" && d.bus == o.bus }

// Devices returns the GPUs that the worker advertises.
func (v *Inventory) Devices() []jobs.Device {
	if v == nil {
		return nil
	}
	var list []jobs.Device
	for i := range v.devices {
		if d := &v.devices[i]; !d.hidden && !d.divided {
			list = append(list, d.Device)
		}
	}
	return list
}

// Unanswered returns a copy in which the NVIDIA devices are marked as lost, for use when nvidia-smi hangs.
func (v *Inventory) Unanswered() *Inventory {
	c := &Inventory{devices: slices.Clone(v.devices), doubt: v.doubt, root: v.root}
	for i := range c.devices {
		if d := &c.devices[i]; d.Vendor == NVIDIA {
			d.Lost, d.Fault = true, "nvidia-smi does not answer"
		}
	}
	return c
}

// Doubt describes a problem in the worker's environment that the operator should fix, or returns "".
func (v *Inventory) Doubt() string { return v.doubt }

// hide marks the devices that the worker's own environment excludes, for example by CUDA_VISIBLE_DEVICES.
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
	if value, _ := getenv("HIP_VISIBLE_DEVICES"); value != "" {
		roc, _ := getenv("ROCR_VISIBLE_DEVICES")
		v.hideFromHIP(roc, value)
	}
}

// hideFromHIP applies HIP_VISIBLE_DEVICES, whose indexes count the devices that ROCR_VISIBLE_DEVICES lists.
func (v *Inventory) hideFromHIP(roc, hip string) {
	listed, entries := strings.Split(roc, ","), strings.Split(hip, ",")
	for i, entry := range entries {
		if n, err := strconv.Atoi(strings.TrimSpace(entry)); err == nil && roc != "" {
			if entries[i] = ""; n >= 0 && n < len(listed) {
				entries[i] = listed[n]
			}
		}
	}
	for _, d := range of(AMD, v.all()) {
		d.hidden = d.hidden || !slices.ContainsFunc(entries, func(s string) bool { return d.named(strings.TrimSpace(s)) })
	}
}

// named reports whether an entry of a visible-devices list selects d, by index, UUID or UUID prefix.
// An entry for a MIG GPU selects all its instances.
func (d *Device) named(entry string) bool {
	if n, err := strconv.Atoi(strings.SplitN(entry, ".", 2)[0]); err == nil { // Intel's "0.1" is a tile of GPU 0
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

// read returns the trimmed content of a file below f.Root, or "" if the file does not exist.
func (f *Finder) read(name ...string) string {
	b, err := os.ReadFile(filepath.Join(append([]string{cmp.Or(f.Root, "/")}, name...)...))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// glob returns the sorted paths below f.Root that match pattern. The paths omit the f.Root prefix.
func (f *Finder) glob(pattern string) []string {
	root := cmp.Or(f.Root, "/")
	names, _ := filepath.Glob(filepath.Join(root, pattern)) // the pattern is well-formed
	for i, n := range names {
		names[i] = "/" + strings.TrimPrefix(strings.TrimPrefix(n, root), "/")
	}
	return names
}

// number parses a decimal or hexadecimal number, and returns 0 if s is invalid.
func number(s string) int64 {
	n, _ := strconv.ParseInt(s, 0, 64)
	return n
}
