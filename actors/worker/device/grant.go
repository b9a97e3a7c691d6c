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

	"github.com/entropy-fabric/entropy"
)

// VariableUUIDs tells a job the UUIDs of its devices, whatever their vendor.
const VariableUUIDs = "ENTROPY_GPU_UUIDS"

// vendors are the variables by which programs are told what they may use.
var vendors = []struct {
	name    string
	visible string
	order   string // makes their numbers follow the bus
	none    string // of the devices; "" says so, but Intel's means all of them
}{
	{NVIDIA, "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER=PCI_BUS_ID", ""},
	{AMD, "ROCR_VISIBLE_DEVICES", "", ""},
	{Intel, "ZE_AFFINITY_MASK", "ZE_ENABLE_PCI_ID_DEVICE_ORDER=1", "999"},
}

// Grant is what a job gets of the devices.
type Grant struct {
	Environ []string `json:"environ,omitempty"` // variables, in place of the job's own
	Flags   []string `json:"flags,omitempty"`   // of the container runtime, to let the devices in
}

// Sets reports whether the grant decides on a variable.
func (g *Grant) Sets(name string) bool {
	return name == VariableUUIDs || slices.ContainsFunc(g.Environ, func(v string) bool { return strings.HasPrefix(v, name+"=") })
}

// Grant returns what the owner of some shares gets. Show says that a job which asked
// for none sees all that the worker may use. Runtime is the kind of container
// runtime that is to let the devices in; "" for a job without a container, and where
// the operator's own arguments do so.
func (v *Inventory) Grant(shares []entropy.GPUShare, show bool, runtime string) (g Grant) {
	mine := v.owned(shares)
	if len(mine) < len(shares) { // only the worker's owner knows them, or they are gone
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
			flags = letIn(given, runtime)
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

// all returns the devices that programs can be given.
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

// owned returns the devices of shares. A control plane that knows of no inventory
// numbers those that are well.
func (v *Inventory) owned(shares []entropy.GPUShare) (mine []*Device) {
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

// names returns how programs are told of devices of one vendor: by number, for some
// crash on a UUID. Instances have only that, and a lost GPU leaves it open how the
// others are numbered. In a container that has no others they are counted from 0.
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

// letIn returns the flags by which a container runtime gives devices to a container,
// none if it cannot.
func letIn(given []*Device, runtime string) (flags []string) {
	if len(given) == 0 || runtime == "" {
		return nil
	}
	if given[0].Vendor == NVIDIA {
		names := make([]string, len(given))
		for i, d := range given {
			if names[i] = d.UUID; runtime == "podman" {
				if d.cdi == "" {
					return nil // the toolkit has not described it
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
			flags = append(flags, fmt.Sprint("--group-add=", s.Gid)) // the files are their group's
		}
	}
	return flags
}
