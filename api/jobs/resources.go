package jobs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Amount is a quantity of a counted resource, in thousandths: 1500 is one and a
// half CPUs. Bytes of memory are counted the same way. Its JSON form is a number; a
// string such as "64G" is read as well.
type Amount int64

// Unit is an Amount of one: one CPU, one GPU, one byte.
const Unit Amount = 1000

// CPUs returns the Amount for n processors, as in Resources{"cpu": CPUs(2)}. It also works for GPUs and other
// countable resources.
func CPUs(n float64) Amount { return Amount(math.Round(n * float64(Unit))) }

// Bytes returns the amount of n bytes: Resources{"mem": Bytes(8 << 30)}.
func Bytes(n int64) Amount {
	if n > int64(MaxAmount/Unit) || n < -int64(MaxAmount/Unit) {
		return MaxAmount + 1 // fails validation
	}
	return Amount(n) * Unit
}

// MaxAmount bounds job requests and worker capacities, so that small sums cannot overflow. It is 10¹⁵ units, or a
// petabyte of memory.
const MaxAmount = 1e15 * Unit

// The built-in resource names. Custom resources are counted in the same way.
const (
	ResourceCPU    = "cpu"
	ResourceMemory = "mem" // bytes
	ResourceGPU    = "gpu" // whole GPUs or a fraction of one, allocated by device index
)

// ParseAmount reads "2", "0.5", "64G" or "1Gi": a decimal number of at most three
// places and an optional unit, decimal (k, M, G, T) or binary (Ki, Mi, Gi, Ti).
func ParseAmount(s string) (Amount, error) {
	digits := strings.TrimRight(s, "kKMGTi")
	scale, ok := amountUnits[s[len(digits):]]
	whole, frac, _ := strings.Cut(digits, ".")
	if !ok || len(frac) > 3 || strings.HasSuffix(digits, ".") || digits == "" || strings.ContainsAny(digits, "+-_eExX") {
		return 0, core.Errorf(core.CodeInvalid, "invalid amount %q", s).WithHint("use a number such as 2, 0.5 or 64G (units k, M, G, T, Ki, Mi, Gi, Ti)")
	}
	n, err := strconv.ParseInt(whole+(frac + "000")[:3], 10, 64)
	if err != nil || n > int64(MaxAmount)/scale {
		return 0, core.Errorf(core.CodeInvalid, "amount %q is invalid or too large", s).WithHint("use a number such as 2, 0.5 or 64G")
	}
	return Amount(n * scale), nil
}

var amountUnits = map[string]int64{"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40}

// String returns a as a decimal number without a unit.
func (a Amount) String() string {
	s := strconv.FormatInt(int64(a)/1000, 10)
	if a%1000 == 0 {
		return s
	}
	if a < 0 && a > -1000 {
		s = "-0"
	}
	return s + "." + strings.TrimRight(fmt.Sprintf("%03d", abs(int64(a)%1000)), "0")
}

func abs(n int64) int64 { return max(n, -n) }

// MarshalJSON writes a as a number.
func (a Amount) MarshalJSON() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalJSON reads a number, or a string as [ParseAmount] does.
func (a *Amount) UnmarshalJSON(b []byte) (err error) {
	s := string(b)
	if len(b) > 0 && b[0] == '"' {
		if err := json.Unmarshal(b, &s); err != nil {
			return err
		}
	}
	*a, err = ParseAmount(s)
	return err
}

// Resources maps resource names to amounts. It describes a capacity, a request or a reservation.
type Resources map[string]Amount

// Fits reports whether r has at least the amount of each resource that is listed in need.
func (r Resources) Fits(need Resources) bool {
	for name, n := range need {
		if r[name] < n {
			return false
		}
	}
	return true
}

// String formats r sorted by name, as in "cpu 4, gpu 0.5".
func (r Resources) String() string {
	parts := make([]string, 0, len(r))
	for _, name := range slices.Sorted(maps.Keys(r)) {
		parts = append(parts, name+" "+r[name].String())
	}
	return strings.Join(parts, ", ")
}

// Need is one set of requirements under which a job can run: worker labels, free resources and GPU constraints.
type Need struct {
	Require   map[string]string `json:"require,omitempty"`
	Resources Resources         `json:"resources,omitempty"`
	GPU       string            `json:"gpu,omitempty"`     // GPU model, such as "h100"; see Device.Suits
	GPUMemory Amount            `json:"gpu_mem,omitempty"` // minimum memory of each GPU, in bytes
}

// Picky reports whether n restricts which GPUs are acceptable.
func (n *Need) Picky() bool { return n.GPU != "" || n.GPUMemory > 0 || n.Require[ResourceGPU] != "" }

// Takes reports whether a worker's GPU meets the constraints, whether or not it is free. A request for several GPUs
// never gets MIG instances, because a program can use only one. A request without a model gets only GPUs from the
// vendor of the worker's first device, so that a display adapter is not used for compute.
func (n *Need) Takes(w *Worker, d *Device) bool {
	if d.Profile != "" && n.Resources[ResourceGPU] > Unit || n.GPU == "" && len(w.Devices) > 0 && d.Vendor != w.Devices[0].Vendor {
		return false
	}
	if label := n.Require[ResourceGPU]; label != "" && label != d.Label() &&
		slices.ContainsFunc(w.Devices, func(o Device) bool { return o.Label() == label }) {
		return false // the label selects a different GPU model on this worker
	}
	return d.Suits(n.GPU, n.GPUMemory)
}

// hasGPUs reports whether the worker has enough suitable GPUs, whether or not they are free.
func (n *Need) hasGPUs(w *Worker) bool {
	want := (n.Resources[ResourceGPU] + Unit - 1) / Unit
	if want == 0 || len(w.Devices) == 0 && !n.Picky() {
		return true
	}
	devices := w.GPUs()
	for i := range devices {
		if n.Takes(w, &devices[i]) {
			want--
		}
	}
	return want <= 0
}

// GPUShare is a part of one GPU of a worker that an attempt owns.
type GPUShare struct {
	Index  int    `json:"index"`          // see [Device]
	UUID   string `json:"uuid,omitempty"` // "" if the worker sends no inventory
	Amount Amount `json:"amount"`         // Unit means the whole GPU
}

// Same reports whether two shares refer to the same GPU. It compares UUIDs, or indexes if either UUID is missing.
func (s GPUShare) Same(o GPUShare) bool {
	if s.UUID != "" && o.UUID != "" {
		return s.UUID == o.UUID
	}
	return s.Index == o.Index
}

// MaxAlternatives bounds JobSpec.AnyOf.
const MaxAlternatives = 16

// Needs returns the job's alternative requirements in order of preference; there is always at least one. Each is the
// job's own requirements overlaid with one entry of AnyOf. A GPU constraint without a count implies one GPU.
func (s *JobSpec) Needs() []Need {
	own := Need{s.required(), s.Resources, s.GPU, s.GPUMemory}
	needs := make([]Need, max(1, len(s.AnyOf)))
	needs[0] = own
	for i, alt := range s.AnyOf {
		needs[i] = Need{overlay(own.Require, alt.Require), overlay(own.Resources, alt.Resources), cmp.Or(alt.GPU, own.GPU), cmp.Or(alt.GPUMemory, own.GPUMemory)}
	}
	for i := range needs {
		if n := &needs[i]; (n.GPU != "" || n.GPUMemory > 0) && n.Resources[ResourceGPU] == 0 {
			n.Resources = overlay(n.Resources, Resources{ResourceGPU: Unit})
		}
	}
	return needs
}

// Matches reports whether a worker's labels satisfy the job's required labels.
func (s *JobSpec) Matches(labels map[string]string) bool { return carries(labels, s.required()) }

// Matches reports whether a worker's labels satisfy n.Require.
func (n *Need) Matches(labels map[string]string) bool { return carries(labels, n.Require) }

func carries(labels, require map[string]string) bool {
	w := Worker{ID: core.WorkerID(labels[LabelWorker]), Labels: labels}
	return w.Carries(require)
}

// RequireKey returns a canonical encoding of the labels that [JobSpec.Matches] requires, so that the scheduler can
// group jobs with equal requirements.
func (s *JobSpec) RequireKey() string {
	require := s.required()
	if len(require) == 0 {
		return ""
	}
	b := make([]byte, 0, 64)
	for _, k := range slices.Sorted(maps.Keys(require)) {
		b = append(b, k...)
		b = append(b, '=')
		b = append(b, require[k]...)
		b = append(b, 0)
	}
	return string(b)
}

func overlay[M ~map[string]V, V any](base, over M) M {
	if len(over) == 0 {
		return base
	}
	m := make(M, len(base)+len(over))
	maps.Copy(m, base)
	maps.Copy(m, over)
	return m
}

func validateResources(bad plain.Report, what string, r Resources) {
	if len(r) > MaxLabels {
		bad("%s has %d entries, at most %d are allowed", what, len(r), MaxLabels)
	}
	for name, n := range r {
		if err := core.ValidateID("resource", name); err != nil {
			bad("%s: %w", what, err)
		}
		if n <= 0 || n > MaxAmount {
			bad("%s: %s is %s; it must be greater than 0", what, name, n)
		}
		switch {
		case name == ResourceCPU && n > 0 && n < Unit/10 && n%10 != 0:
			bad("%s: cpu is %s; an Amount counts thousandths, so write CPUs(%d) for %d of them", what, n, n, n)
		case name == ResourceMemory && n > 0 && n%Unit != 0:
			bad("%s: mem is %s bytes; an Amount counts thousandths, so write Bytes(%d)", what, n, n)
		case name == ResourceMemory:
			validateMemory(bad, what+": mem", n)
		}
		if name == ResourceGPU && n > Unit && n%Unit != 0 {
			bad("%s: gpu is %s; it must be a whole number, or a fraction of one GPU", what, n)
		}
	}
}

func validateGPU(bad plain.Report, what, model string, memory Amount) {
	if len(model) > 128 || model != "" && len(modelWords(model)) == 0 || !utf8.ValidString(model) {
		bad("%sgpu %q must be a GPU model name, such as h100 or \"rtx 3090\"", what, plain.Cut(model))
	}
	if memory < 0 || memory > MaxAmount {
		bad("%sgpu_mem is %s; it must be a size in bytes, such as 40G", what, memory)
	}
	validateMemory(bad, what+"gpu_mem", memory)
}

// validateMemory refuses a request below 1 MiB, which almost certainly lacks its unit.
func validateMemory(bad plain.Report, field string, n Amount) {
	if n > 0 && n < 1<<20*Unit {
		bad("%s is only %s bytes; add a unit, as in 512M or 64Gi", field, n)
	}
}

// Demand is the part of a spec that the scheduler needs. Jobs with equal requirements share one Demand.
type Demand struct {
	Require        map[string]string `json:"require,omitempty"`
	Resources      Resources         `json:"resources,omitempty"`
	GPU            string            `json:"gpu,omitempty"`
	GPUMemory      Amount            `json:"gpu_mem,omitempty"`
	AnyOf          []Need            `json:"any_of,omitempty"`
	Image          string            `json:"image,omitempty"`
	Handler        string            `json:"handler,omitempty"`
	Priority       int               `json:"priority,omitempty"` // as submitted
	Preemptible    bool              `json:"preemptible,omitempty"`
	ConcurrencyKey string            `json:"concurrency_key,omitempty"`
	RunTimeout     core.Duration     `json:"run_timeout,omitzero"`
	Nodes          *Nodes            `json:"nodes,omitempty"`
	Array          *ArrayMember      `json:"array,omitempty"` // set only for an array with MaxRunning; omits the index
	Pool           *Pool             `json:"pool,omitempty"`
	Actor          bool              `json:"actor,omitempty"`
}

// Demand extracts the scheduling requirements of s. The result shares its maps with s.
func (s *JobSpec) Demand() Demand {
	var limited *ArrayMember
	if a := s.Array; a != nil && a.MaxRunning > 0 {
		limited = &ArrayMember{Of: a.Of, MaxRunning: a.MaxRunning}
	}
	return Demand{Require: s.required(), Resources: s.Resources, GPU: s.GPU, GPUMemory: s.GPUMemory,
		AnyOf: s.AnyOf, Image: s.Image, Handler: s.Handler, Priority: s.Priority,
		Preemptible: s.Preemptible, ConcurrencyKey: s.ConcurrencyKey, RunTimeout: s.RunTimeout, Nodes: s.Nodes, Array: limited, Pool: s.Pool, Actor: s.Actor}
}

// Spec returns a spec that contains only the requirements in d. It shares its maps with d.
func (d *Demand) Spec() JobSpec {
	return JobSpec{Require: d.Require, Resources: d.Resources, GPU: d.GPU,
		GPUMemory: d.GPUMemory, AnyOf: d.AnyOf, Image: d.Image, Handler: d.Handler, Priority: d.Priority,
		Preemptible: d.Preemptible, ConcurrencyKey: d.ConcurrencyKey, RunTimeout: d.RunTimeout, Nodes: d.Nodes, Array: d.Array, Pool: d.Pool}
}
