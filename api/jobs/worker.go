package jobs

import (
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Worker is the state of one worker, built by calling [Worker.Apply] on each of its events.
type Worker struct {
	ID           core.WorkerID     `json:"id"`
	Version      uint64            `json:"version"`
	State        WorkerState       `json:"state"`
	Incarnation  uint64            `json:"incarnation"` // identifies the agent process; the control plane increments it on each registration
	KeyHash      string            `json:"key_hash"`
	Nonce        string            `json:"nonce"`                 // nonce of the latest registration
	PastNonces   []string          `json:"past_nonces,omitempty"` // earlier nonces, oldest first; at most MaxPastNonces
	BootID       string            `json:"boot_id"`
	SpoolID      string            `json:"spool_id"`
	Hostname     string            `json:"hostname"`
	AgentVersion string            `json:"agent_version"`
	Slots        int               `json:"slots"`
	Labels       map[string]string `json:"labels"`
	Resources    Resources         `json:"resources"`
	Devices      []Device          `json:"devices,omitempty"` // its GPUs; none from a worker that sends no inventory, see GPUs
	Handlers     []string          `json:"handlers"`
	Draining     bool              `json:"draining"`
	Quarantined  bool              `json:"quarantined"`
	Probation    int               `json:"probation"` // good jobs still needed to end probation; 0 if not on probation
	Reason       string            `json:"reason"`    // human-readable reason for the drain, quarantine or loss
	RegisteredAt time.Time         `json:"registered_at"`
	LostAt       *time.Time        `json:"lost_at"`

	// Origin is the origin of the latest registration.
	Origin WorkerOrigin `json:"origin,omitzero"`
	// Displaced lists, oldest first, the hosts that lost the worker's name to another host without having shut down
	// cleanly. A displaced host that turns out to be alive gets the name back.
	Displaced []string `json:"displaced,omitempty"`

	// EvacuateBy is the deadline of an operator's evacuation, which lasts until the worker is resumed.
	EvacuateBy *time.Time `json:"evacuate_by,omitempty"`
	// Evacuating is the reason of an evacuation that the worker started itself, and will end itself.
	Evacuating string `json:"evacuating,omitempty"`
	// Unfit is the worker's reported reason for being unable to run jobs, such as a full disk. The worker clears it when it recovers.
	Unfit string `json:"unfit,omitempty"`
	// Restrictions limit the jobs that the worker receives, each for one tenant. Resuming the worker ends them.
	Restrictions []Restriction `json:"restrictions,omitempty"`

	// MissingDevices lists the GPUs that the worker no longer reports, until they return, are replaced or are removed.
	MissingDevices []Device `json:"missing_devices,omitempty"`
	// Returns holds the last two times, oldest first, at which the worker came back after being lost for 30 minutes or more.
	Returns []time.Time `json:"returns,omitempty"`
}

// MaxPastNonces bounds Worker.PastNonces. A delayed registration that is overtaken by more than this many newer ones
// is mistaken for a new agent process.
const MaxPastNonces = 8

// Schedulable reports whether the worker may be given work.
func (w *Worker) Schedulable() bool {
	return w.State == WorkerAlive && !w.Draining && !w.Quarantined && w.Evacuating == "" && w.Unfit == "" && !w.TooOld()
}

// Capacity returns how many jobs the worker may run at once: its slots, or one on
// probation.
func (w *Worker) Capacity() int {
	if w.Probation > 0 {
		return min(1, w.Slots)
	}
	return w.Slots
}

// ProbationJobs is how many jobs must succeed, one at a time, before a worker that was quarantined is trusted again.
const ProbationJobs = 3

// LabelContainer is the label of workers that run container images. Its value is
// the name of their container runtime, as "podman".
const LabelContainer = "container"

// LabelWorker is a label that every worker has without declaring it. Its value is the
// worker's name, so a job that requires it runs on that worker only.
const LabelWorker = "entropy.worker"

// Carries reports whether the worker has all the required labels, [LabelWorker] and [LabelLevel] included.
func (w *Worker) Carries(require map[string]string) bool {
	for k, want := range require {
		got, ok := w.Labels[k]
		switch k {
		case LabelWorker:
			got, ok = string(w.ID), true
		case LabelLevel:
			level, err := strconv.Atoi(want)
			got, ok = want, err == nil && w.Level() >= level
		}
		if !ok || got != want {
			return false
		}
	}
	return true
}

// Offers reports whether the worker could run the job if it were idle. The worker must have the job's handler or run
// commands, have a container runtime if needed, and meet one of [JobSpec.Needs].
func (w *Worker) Offers(s *JobSpec) bool {
	if s.Handler != "" && !slices.Contains(w.Handlers, s.Handler) || s.Handler == "" && !w.RunsCommands() {
		return false
	}
	if s.Image != "" && w.Labels[LabelContainer] == "" {
		return false
	}
	return slices.ContainsFunc(s.Needs(), func(n Need) bool { return w.Carries(n.Require) && w.Resources.Fits(n.Resources) && n.hasGPUs(w) })
}

// Clone returns a copy of w. Calling Apply on the copy does not affect w.
func (w *Worker) Clone() *Worker {
	c := *w
	c.PastNonces = slices.Clone(w.PastNonces)
	return &c
}

// EncodeRecord returns the journal's record of w.
func (w *Worker) EncodeRecord() ([]byte, error) { return json.Marshal(w) }

// DecodeWorker rebuilds a worker from its record.
func DecodeWorker(record []byte) (*Worker, error) {
	w := new(Worker)
	return w, json.Unmarshal(record, w)
}

// WorkerMode selects the operation that SetWorker performs.
type WorkerMode string

// The modes of a worker.
const (
	WorkerDrain      WorkerMode = "drain"      // finish running jobs and accept no new ones
	WorkerResume     WorkerMode = "resume"     // end a drain, evacuation or quarantine; if quarantined and evacuated, only the evacuation
	WorkerQuarantine WorkerMode = "quarantine" // like drain, for a worker that is suspected to be faulty
	WorkerEvacuate   WorkerMode = "evacuate"   // like drain, but hand back jobs that do not finish within Operation.Within
	WorkerForget     WorkerMode = "forget"     // remove the missing GPUs in Operation.Device, a comma-separated list
)
