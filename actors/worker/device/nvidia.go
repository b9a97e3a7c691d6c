package device

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// nvidia returns the NVIDIA GPUs in bus order, followed by their MIG instances.
func (f *Finder) nvidia(ctx context.Context) ([]Device, error) {
	f.failure = ""
	gpus := f.driverList()
	program := f.program("nvidia-smi")
	if program == "" {
		return gpus, nil
	}
	out, failed, err := f.query(ctx, program)
	if err != nil {
		return nil, err
	}
	rows, complaints := f.rows(out)
	if len(gpus) == 0 { // fall back to the last good list, so that a GPU that fell off the bus is still reported
		gpus = slices.Clone(f.listed)
	}
	if len(rows) > 0 && len(complaints) == 0 {
		f.listed = slices.Clone(rows)
	}
	switch {
	case len(rows) > 0:
		gpus = merge(gpus, rows, complaints)
	case failed: // jobs would fail too, for example after a driver update without a reload
		f.failure = strings.TrimSuffix("nvidia-smi fails: "+complaints[""], ": ")
		for i := range gpus {
			gpus[i].Lost, gpus[i].Fault = true, cmp.Or(complaints[gpus[i].bus], complaints[""], "nvidia-smi failed")
		}
	default:
		gpus = nil // this worker has no access to the machine's GPUs
	}
	f.remember(gpus)
	if !slices.ContainsFunc(gpus, func(d Device) bool { return d.divided }) {
		return gpus, nil
	}
	out, _, err = run(ctx, program, "-L")
	return instances(gpus, out), err
}

// driverList returns the GPUs that NVIDIA's kernel driver serves.
func (f *Finder) driverList() (gpus []Device) {
	for _, file := range f.glob("/proc/driver/nvidia/gpus/*/information") {
		d := Device{bus: strings.ToLower(filepath.Base(filepath.Dir(file)))}
		d.Vendor, d.Index, d.ordinal = NVIDIA, len(gpus), len(gpus)
		for line := range strings.Lines(f.read(file)) {
			key, value, _ := strings.Cut(line, ":")
			switch value = strings.TrimSpace(value); key {
			case "Model":
				d.Model = strings.Join(strings.Fields(value), " ")
			case "GPU UUID":
				if !strings.Contains(value, "?") { // the UUID is unknown until the GPU is initialized
					d.UUID = value
				}
			}
		}
		gpus = append(gpus, d)
	}
	return gpus
}

// Fields queried from nvidia-smi. Optional fields are dropped if it does not support them. The name is queried
// last, because it may contain a comma.
var (
	fixed    = []string{"index", "uuid", "pci.bus_id", "memory.total"}
	optional = []string{"mig.mode.current", "ecc.errors.uncorrected.volatile.total", "gpu_recovery_action"}
)

var unknownField = lazyregexp.New(`Field "([^"]+)" is not a valid field`)

// query runs nvidia-smi --query-gpu, retrying without any unsupported fields.
func (f *Finder) query(ctx context.Context, program string) (out string, failed bool, err error) {
	if f.fields == nil {
		f.fields = slices.Concat(fixed, optional, []string{"name"})
	}
	for range len(optional) + 1 {
		out, failed, err = run(ctx, program, "--query-gpu="+strings.Join(f.fields, ","), "--format=csv,noheader,nounits")
		unknown := unknownField().FindStringSubmatch(out)
		if unknown == nil || !slices.Contains(optional, unknown[1]) {
			break
		}
		f.fields = slices.DeleteFunc(f.fields, func(s string) bool { return s == unknown[1] })
	}
	return out, failed, err
}

// rows parses the output of query. It returns the GPUs, and error messages keyed by the PCI address that they
// mention ("" if none).
func (f *Finder) rows(out string) (gpus []Device, complaints map[string]string) {
	complaints = make(map[string]string)
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		values := strings.SplitN(line, ", ", len(f.fields))
		if len(values) < len(f.fields) || strings.Trim(values[0], "0123456789") != "" || values[0] == "" {
			if line != "" && complaints[addressIn(line)] == "" {
				complaints[addressIn(line)] = line
			}
			continue
		}
		d := Device{Vendor: NVIDIA}
		for i, v := range values {
			d.setField(f.fields[i], v)
		}
		if total := strings.Trim(values[slices.Index(f.fields, "memory.total")], "[]"); !d.Lost && !d.divided && (total == "N/A" || total == "Not Supported") {
			d.Memory = f.hostMemory() // it has no memory of its own, like a GB10 or a Jetson
		}
		d.ordinal = d.Index
		gpus = append(gpus, d)
	}
	return gpus, complaints
}

// hostMemory returns the size of the machine's memory in bytes, or 0 if it is unknown.
func (f *Finder) hostMemory() int64 {
	var kB int64
	_, _ = fmt.Sscanf(f.read("/proc/meminfo"), "MemTotal: %d", &kB)
	return kB << 10
}

// setField stores one field of nvidia-smi's output in d.
func (d *Device) setField(field, value string) {
	switch value {
	case "[GPU is lost]", "[GPU requires reset]", "[Unknown Error]", "ERR!", "[ERR!]":
		d.Lost, d.Fault = true, "nvidia-smi reports: "+strings.Trim(value, "[]")
		return
	}
	if strings.HasPrefix(value, "[") || value == "N/A" {
		return // unsupported, or not permitted for this user
	}
	switch field {
	case "index":
		d.Index = int(number(value))
	case "uuid":
		d.UUID = value
	case "pci.bus_id":
		d.bus = addressIn(value)
	case "memory.total":
		d.Memory = number(value) << 20
	case "name":
		d.Model = value
	case "mig.mode.current":
		d.divided = value == "Enabled"
	case "ecc.errors.uncorrected.volatile.total":
		if n := number(value); n > 0 && d.Fault == "" {
			d.Fault = fmt.Sprintf("uncorrectable memory errors since its driver was loaded: %d", n)
		}
	case "gpu_recovery_action":
		if value != "None" && d.Fault == "" {
			d.Fault = "its driver requires this recovery action: " + value
		}
	}
}

var address = lazyregexp.New(`(?i)([0-9a-f]{4}):([0-9a-f]{2}:[0-9a-f]{2}\.[0-9a-f])`)

// addressIn extracts a PCI address, such as "0000:03:00.0", from text.
func addressIn(text string) string { return strings.ToLower(address().FindString(text)) }

// merge adds to nvidia-smi's rows the GPUs that the driver lists and for which nvidia-smi printed an error.
// Other GPUs that only the driver lists are not available to this worker.
func merge(listed, rows []Device, complaints map[string]string) []Device {
	for _, d := range listed {
		why, here := complaints[d.bus], slices.IndexFunc(rows, func(r Device) bool { return r.bus == d.bus })
		switch {
		case here >= 0:
			rows[here].UUID, rows[here].Model = cmp.Or(rows[here].UUID, d.UUID), cmp.Or(rows[here].Model, d.Model)
		case why != "":
			d.Lost, d.Fault, d.Index = true, why, 0
			for slices.ContainsFunc(rows, func(r Device) bool { return r.Index == d.Index }) {
				d.Index++
			}
			d.ordinal = d.Index
			rows = append(rows, d)
		}
	}
	slices.SortFunc(rows, func(a, b Device) int { return a.Index - b.Index })
	return rows
}

// remember fills in the last known model and memory size of GPUs that no longer report them.
func (f *Finder) remember(gpus []Device) {
	if f.known == nil {
		f.known = make(map[string]Device)
	}
	for i := range gpus {
		d := &gpus[i]
		before := f.known[d.UUID]
		d.Model, d.Memory = cmp.Or(d.Model, before.Model), cmp.Or(d.Memory, before.Memory)
		f.known[d.UUID] = *d
	}
}

var instance = lazyregexp.New(`^\s+MIG (\S+)\s+Device\s+\d+: \(UUID: (\S+)\)`)

// instances adds the MIG instances that nvidia-smi -L lists. A MIG GPU without instances is kept and marked as
// faulty, so that the operator can see why it gets no jobs.
func instances(gpus []Device, list string) []Device {
	parent, found := -1, []Device(nil)
	for line := range strings.Lines(list) {
		if strings.HasPrefix(line, "GPU ") {
			parent = slices.IndexFunc(gpus, func(d Device) bool { return d.UUID != "" && strings.Contains(line, d.UUID) })
			continue
		}
		m := instance().FindStringSubmatch(line)
		if m == nil || parent < 0 {
			continue
		}
		d := gpus[parent]
		d.Parent, d.UUID, d.Profile, d.divided = d.UUID, m[2], m[1], false
		d.Memory = profileMemory(d.Profile)
		found = append(found, d)
	}
	for i := range gpus {
		d := &gpus[i]
		if d.divided && !slices.ContainsFunc(found, func(o Device) bool { return o.Parent == d.UUID }) {
			d.divided, d.Lost, d.Fault = false, true, "it is in MIG mode and has no instances"
		}
	}
	return append(gpus, found...)
}

// nameForPodman looks up the devices' names in NVIDIA's CDI specification (nvidia-ctk cdi generate), if it exists.
func (f *Finder) nameForPodman(devices []Device) {
	var text strings.Builder
	for _, file := range slices.Concat(f.glob("/etc/cdi/*"), f.glob("/var/run/cdi/*")) {
		text.WriteString(f.read(file))
	}
	known := text.String()
	for i := range devices {
		switch d := &devices[i]; {
		case d.Vendor != NVIDIA || !strings.Contains(known, "nvidia.com/gpu"):
		case strings.Contains(known, d.UUID):
			d.cdi = d.UUID
		case d.Profile == "":
			d.cdi = strconv.Itoa(d.ordinal)
		}
	}
}

var profileSize = lazyregexp.New(`(\d+)gb`)

// profileMemory returns a MIG profile's memory in bytes, such as 10 GB for "1g.10gb".
func profileMemory(profile string) int64 {
	if m := profileSize().FindStringSubmatch(profile); m != nil {
		return number(m[1]) * 1e9
	}
	return 0
}

// program returns the path of one of the driver's programs, or "" if it is not found. A Jetson has them in /usr/sbin.
func (f *Finder) program(name string) string {
	dirs := filepath.SplitList(cmp.Or(f.Path, os.Getenv("PATH")))
	for _, dir := range append(dirs, f.Root+system.WSLDrivers, f.Root+"/usr/sbin") {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && (f.Path != "" || filepath.IsAbs(path)) {
			return path
		}
	}
	return ""
}

// commandTimeout is the timeout for nvidia-smi, which takes seconds to wake each sleeping GPU and hangs on an
// unresponsive one.
const commandTimeout = time.Minute

// run returns a program's combined output, and whether it exited with a failure. It returns an error only if the
// program cannot start or times out.
func run(ctx context.Context, program string, args ...string) (out string, failed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var b bytes.Buffer
	c := exec.CommandContext(ctx, program, args...)
	c.Stdout, c.Stderr, c.WaitDelay = &b, &b, time.Second
	c.Env = append(os.Environ(), "LC_ALL=C")
	err = c.Run()
	if ctx.Err() != nil {
		return "", false, fmt.Errorf("%s does not answer: %w", program, ctx.Err())
	}
	if _, failed = errors.AsType[*exec.ExitError](err); failed {
		err = nil
	}
	return b.String(), failed, err
}
