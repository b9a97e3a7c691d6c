package jobs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Device is a GPU of a worker, or an instance (MIG) that a GPU was divided into.
type Device struct {
	Index   int    `json:"index"`                  // its number at the worker: for a whole NVIDIA GPU that of nvidia-smi
	UUID    string `json:"uuid,omitempty"`         // as its vendor's tools name it, or its place as "PCI-0000:03:00.0"
	Vendor  string `json:"vendor,omitempty"`       // "nvidia", "amd" or "intel"
	Model   string `json:"model,omitempty"`        // as its driver names it
	Memory  int64  `json:"memory_bytes,omitempty"` // 0: not known
	Parent  string `json:"parent,omitempty"`       // the UUID of the GPU that an instance is a part of
	Profile string `json:"profile,omitempty"`      // of an instance, as "1g.10gb"

	Fault string `json:"fault,omitempty"` // why its driver says that it cannot be relied on; "" means that it is well
	Lost  bool   `json:"lost,omitempty"`  // no program reaches it: it waits for a reset of the device or the host
	// Occupied is the percentage of its memory that programs other than jobs use, rounded down to a
	// multiple of 25. It is 0 while a job has the device. From OccupiedLimit on, it gets no jobs.
	Occupied int `json:"occupied,omitempty"`

	// Decided by the fabric or by people, kept while the worker has the device.
	Aside   string `json:"aside,omitempty"`   // why it gets no jobs until somebody brings it back; "" means that it does
	Trusted string `json:"trusted,omitempty"` // the fault in spite of which somebody wants it to get jobs
}

// OccupiedLimit is the Device.Occupied at which a device gets no jobs.
const OccupiedLimit = 50

// MaxDevices bounds Worker.Devices.
const MaxDevices = 256

// Why returns why the device gets no jobs, or "".
func (d *Device) Why() string {
	switch {
	case d.Aside != "":
		return d.Aside
	case d.Lost || d.Fault != d.Trusted:
		return d.Fault
	case d.Occupied >= OccupiedLimit:
		return fmt.Sprintf("other programs use at least %d%% of its memory", d.Occupied)
	}
	return ""
}

// String returns the device in words: "GPU 1 (NVIDIA H100 PCIe)".
func (d *Device) String() string {
	s := "GPU " + strconv.Itoa(d.Index)
	if d.Model == "" {
		return s
	}
	return s + " (" + strings.TrimSpace(d.Model+" "+d.Profile) + ")"
}

// Label returns the model as a label's value, as "nvidia-h100-pcie".
func (d *Device) Label() string {
	return strings.ToLower(strings.Join(strings.Fields(d.Model), "-"))
}

// reserved is the share of a device's memory that its driver may keep, in percent:
// a GPU that is sold with 24 GB reports as little as 23.8.
const reserved = 2

// Suits reports whether the device is of a model and has so much memory. Model may
// be short, as "h100", "rtx 3090" or "a100-80gb": letters' case and what separates
// words do not matter, and each of its words must be one of the device's name. ""
// is any model. An instance must be named by its profile, or as "mig": who asks
// for an A100 does not mean a seventh of one.
func (d *Device) Suits(model string, memory Amount) bool {
	if memory > 0 && Amount(d.Memory)*(100+reserved)/100 < memory/Unit {
		return false
	}
	if model == "" {
		return true
	}
	wanted, words := strings.Join(modelWords(model), ""), modelWords(d.Model)
	if gib := (d.Memory + 1<<29) >> 30; gib > 0 && d.Profile == "" {
		words = append(words, fmt.Sprint(gib, "gb")) // not every name says it
	}
	if d.Profile == "" {
		return spelled(wanted, words)
	}
	return spelled(wanted, append(words, "mig", strings.Join(modelWords(d.Profile), ""))) && !spelled(wanted, words)
}

// spelled reports whether text is made of some of the words, in their order.
func spelled(text string, words []string) bool {
	if text == "" {
		return true
	}
	for i, w := range words {
		if rest, ok := strings.CutPrefix(text, w); ok && spelled(rest, words[i+1:]) {
			return true
		}
	}
	return false
}

// variants are words that make another model of the number before them.
var variants = []string{"ti", "super", "xt", "xtx", "gre", "d"}

// modelWords splits the name of a model, in lower case: "RTX 3090 Ti" has the
// words rtx and 3090ti.
func modelWords(name string) []string {
	fields := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	var words []string
	for _, f := range fields {
		if n := len(words); n > 0 && slices.Contains(variants, f) {
			words[n-1] += f
		} else {
			words = append(words, f)
		}
	}
	return words
}

// maxCounted bounds how many GPUs a worker can have by its owner's word.
const maxCounted = 4096

// GPUs returns the worker's devices. A worker that sends no inventory, of an older
// release or told by its owner how many GPUs it has, has as many as it says, all of
// the model that its label gpu names. Do not change them.
func (w *Worker) GPUs() []Device {
	if len(w.Devices) > 0 {
		return w.Devices
	}
	devices := make([]Device, min(w.Resources[ResourceGPU]/Unit, maxCounted))
	for i := range devices {
		devices[i] = Device{Index: i, Model: w.Labels[ResourceGPU]}
	}
	return devices
}

// Owns reports whether a share is one of the device.
func (d *Device) Owns(s GPUShare) bool { return s.Same(GPUShare{Index: d.Index, UUID: d.UUID}) }

// Device returns the device with a number, a UUID or the beginning of one.
func (w *Worker) Device(name string) (*Device, error) {
	var found []*Device
	for i := range w.Devices {
		d := &w.Devices[i]
		if strconv.Itoa(d.Index) == name || d.UUID == name {
			return d, nil
		}
		if len(name) >= 8 && strings.HasPrefix(d.UUID, name) {
			found = append(found, d)
		}
	}
	if len(found) != 1 {
		return nil, core.Errorf(core.CodeNotFound, "worker %s has no GPU %s", w.ID, name).
			WithHint("list GPUs with entropy workers --gpus, and specify one by index or UUID")
	}
	return found[0], nil
}

// MarkDevice decides on the device that op names: WorkerDrain and WorkerQuarantine
// set it aside, so that it gets no jobs, and WorkerResume brings it back. What is
// already so yields no events.
func (w *Worker) MarkDevice(mode WorkerMode, op core.Operation, now time.Time) ([]WorkerEvent, error) {
	d, err := w.Device(op.Device)
	if err != nil {
		return nil, err
	}
	a := WorkerAttrs{Device: d.UUID, Reason: plain.Cut(op.Reason), Operation: op.ID}
	event := WorkerDeviceSetAside
	switch {
	case mode == WorkerResume && d.Lost:
		return nil, core.Errorf(core.CodeConflict, "%s of worker %s is unreachable: %s", d, w.ID, d.Fault).
			WithHint("reset the GPU or reboot the host; it is used again as soon as the driver detects it")
	case mode == WorkerResume && d.Aside == "" && d.Fault == d.Trusted && d.Why() != "":
		return nil, core.Errorf(core.CodeConflict, "%s of worker %s is busy: %s", d, w.ID, d.Why()).
			WithHint("stop those programs; it gets jobs again within a minute")
	case mode == WorkerResume && d.Why() == "", mode != WorkerResume && d.Aside != "":
		return nil, nil
	case mode == WorkerResume:
		event = WorkerDeviceReturned
	case a.Reason == "":
		a.Reason = "no reason was given"
	}
	return []WorkerEvent{{Type: event, TS: now.UTC().Truncate(time.Millisecond), Attrs: a}}, nil
}

// setDevices takes the inventory of a registration and keeps what was decided of
// the devices that are still there.
func (w *Worker) setDevices(found []Device) {
	devices := slices.Clone(found)
	for i := range devices {
		d := &devices[i]
		d.Aside, d.Trusted = "", ""
		for _, old := range w.Devices {
			if old.UUID == d.UUID && d.UUID != "" {
				d.Aside = old.Aside
				if old.Trusted == d.Fault {
					d.Trusted = old.Trusted
				}
			}
		}
	}
	w.Devices = devices
}

// applyDevice follows an event about one device.
func (w *Worker) applyDevice(e *WorkerEvent) {
	w.Devices = slices.Clone(w.Devices)
	for i := range w.Devices {
		d := &w.Devices[i]
		switch {
		case d.UUID != e.Attrs.Device:
		case e.Type == WorkerDeviceSetAside:
			d.Aside, d.Trusted = e.Attrs.Reason, ""
		default:
			d.Aside, d.Trusted = "", d.Fault
		}
	}
}
