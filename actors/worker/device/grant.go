package device

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// VariableUUIDs is the environment variable that lists the UUIDs of a job's GPUs, whatever their vendor.
const VariableUUIDs = "ENTROPY_GPU_UUIDS"

// vendors lists the environment variables that select each vendor's GPUs.
var vendors = []struct {
	name    string
	visible string
	order   string // the setting that numbers devices in bus order
	none    string // the value that hides all devices; for Intel, "" would show them all
}{
	{NVIDIA, "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER=PCI_BUS_ID", ""},
	{AMD, "ROCR_VISIBLE_DEVICES", "", ""},
	{Intel, "ZE_AFFINITY_MASK", "ZE_ENABLE_PCI_ID_DEVICE_ORDER=1", "999"},
}

// Grant holds the settings that give a job access to its GPUs.
type Grant struct {
	Environ []string `json:"environ,omitempty"` // environment variables that override the job's
	Flags   []string `json:"flags,omitempty"`   // container runtime flags that expose the devices
}

// Sets reports whether the grant overrides an environment variable.
func (g *Grant) Sets(name string) bool {
	return name == VariableUUIDs || slices.ContainsFunc(g.Environ, func(v string) bool { return strings.HasPrefix(v, name+"=") })
}

// Grant returns the settings for a job with the given GPU shares. If `show` is true, a job without shares sees all of
// the worker's GPUs. The runtime argument is the kind of container runtime to generate flags for. It is "" if the job
// has no container, or if the operator's arguments already expose GPUs.
func (v *Inventory) Grant(shares []jobs.GPUShare, show bool, runtime string) (g Grant) {
	mine := v.owned(shares)
	if len(mine) < len(shares) { // the GPUs were configured but not detected, or have disappeared
		names := make([]string, len(shares))
		for i, s := range shares {
			names[i] = cmp.Or(s.UUID, strconv.Itoa(s.Index))
		}
		return Grant{Environ: []string{vendors[0].visible + "=" + strings.Join(names, ",")}}
	}
	for _, vendor := range vendors {
		all, given := of(vendor.name, v.all()), of(vendor.name, mine)
		if len(shares) == 0 && show {
			given = slices.DeleteFunc(slices.Clone(all), func(d *Device) bool { return d.hidden })
		}
		if len(all) == 0 || len(shares) == 0 && len(given) == len(all) { // there is nothing to hide
			continue
		}
		var flags []string
		if len(shares) > 0 {
			flags = deviceFlags(given, runtime)
		}
		names := cmp.Or(strings.Join(v.names(given, len(flags) > 0), ","), vendor.none)
		g.Environ, g.Flags = append(g.Environ, vendor.visible+"="+names), append(g.Flags, flags...)
		if vendor.name == AMD { // HIP numbers the devices that ROCr leaves visible, and Ray requires both variables
			g.Environ = append(g.Environ, "HIP_VISIBLE_DEVICES="+strings.Join(v.names(given, true), ","))
		}
		if vendor.order != "" {
			g.Environ = append(g.Environ, vendor.order)
		}
	}
	if len(mine) > 0 {
		uuids := make([]string, len(mine))
		for i, d := range mine {
			uuids[i] = d.UUID
		}
		g.Environ = append(g.Environ, VariableUUIDs+"="+strings.Join(uuids, ","))
	}
	return g
}

func of(vendor string, list []*Device) []*Device {
	return slices.DeleteFunc(slices.Clone(list), func(d *Device) bool { return d.Vendor != vendor })
}

// all returns the devices that can be assigned, which excludes the parents of MIG instances.
func (v *Inventory) all() (list []*Device) {
	if v == nil {
		return nil
	}
	for i := range v.devices {
		if !v.devices[i].divided {
			list = append(list, &v.devices[i])
		}
	}
	return list
}

// owned returns the devices that shares refer to. A control plane without a device inventory sends no UUIDs; its
// indexes count only the healthy, visible devices.
func (v *Inventory) owned(shares []jobs.GPUShare) (mine []*Device) {
	well := slices.DeleteFunc(v.all(), func(d *Device) bool { return d.hidden || d.Fault != "" })
	for _, s := range shares {
		if s.UUID == "" {
			if s.Index < len(well) {
				mine = append(mine, well[s.Index])
			}
			continue
		}
		for _, d := range v.all() {
			if d.Owns(s) {
				mine = append(mine, d)
			}
		}
	}
	return mine
}

// names returns the device identifiers to put in a variable such as CUDA_VISIBLE_DEVICES. It prefers indexes, because
// some programs crash on UUIDs. It uses UUIDs for MIG instances, which have no index, and when a lost GPU makes the
// numbering uncertain. Set `alone` if the job sees only these devices, as in a container; they are then numbered from
// 0.
func (v *Inventory) names(given []*Device, alone bool) []string {
	names := make([]string, len(given))
	lost := slices.ContainsFunc(v.all(), func(d *Device) bool { return d.Vendor == NVIDIA && d.Lost && d.Profile == "" })
	for i, d := range given {
		switch {
		case d.Profile != "" || d.Vendor == NVIDIA && lost && !alone:
			names[i] = d.UUID
		case alone:
			names[i] = strconv.Itoa(i)
		default:
			names[i] = strconv.Itoa(d.ordinal)
		}
	}
	return names
}

// deviceFlags returns the runtime flags that expose devices to a container, or nil if the runtime cannot do so.
func deviceFlags(given []*Device, runtime string) (flags []string) {
	if len(given) == 0 || runtime == "" {
		return nil
	}
	if given[0].Vendor == NVIDIA {
		names := make([]string, len(given))
		for i, d := range given {
			if names[i] = d.UUID; runtime == "podman" {
				if d.cdi == "" {
					return nil // the NVIDIA toolkit has generated no CDI entry for it
				}
				flags = append(flags, "--device=nvidia.com/gpu="+d.cdi)
			}
		}
		if runtime != "podman" {
			flags = []string{`--gpus="device=` + strings.Join(names, ",") + `"`} // the value is a line of CSV
		}
		return flags
	}
	if given[0].Vendor == AMD {
		flags = append(flags, "--device=/dev/kfd")
	}
	for _, d := range given {
		flags = append(flags, "--device="+d.render)
	}
	if runtime == "podman" {
		return append(flags, "--group-add=keep-groups")
	}
	if fi, err := os.Stat(filepath.Join("/", given[0].render)); err == nil {
		if s, ok := fi.Sys().(*syscall.Stat_t); ok {
			flags = append(flags, fmt.Sprint("--group-add=", s.Gid)) // access to the device files requires their group
		}
	}
	return flags
}
