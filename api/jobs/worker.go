package jobs

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Worker is the state of one worker node: the fold of its events by [Worker.Apply].
type Worker struct {
	ID           core.WorkerID     `json:"id"`
	Version      uint64            `json:"version"`
	State        WorkerState       `json:"state"`
	Incarnation  uint64            `json:"incarnation"` // of the agent process; assigned here, only rises
	KeyHash      string            `json:"key_hash"`
	Nonce        string            `json:"nonce"`                 // of the newest registration
	PastNonces   []string          `json:"past_nonces,omitempty"` // of those before it, newest last, at most MaxPastNonces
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
	Probation    int               `json:"probation"` // how many jobs must end well before it is trusted again; 0: it is
	Reason       string            `json:"reason"`    // of the drain, quarantine or loss, for people
	RegisteredAt time.Time         `json:"registered_at"`
	LostAt       *time.Time        `json:"lost_at"`

	// Origin is that of the newest registration.
	Origin WorkerOrigin `json:"origin,omitzero"`
	// Displaced identifies the hosts that lost the name without shutting down, oldest first.
	// One that turns out to be alive gets the name back.
	Displaced []string `json:"displaced,omitempty"`

	// EvacuateBy is the deadline of an operator's evacuation, which lasts until the worker is resumed.
	EvacuateBy *time.Time `json:"evacuate_by,omitempty"`
	// Evacuating is the reason of an evacuation that the worker started itself, and will end itself.
	Evacuating string `json:"evacuating,omitempty"`
	// Restrictions are the remedies in force, each for one tenant. Resuming the worker ends them.
	Restrictions []Restriction `json:"restrictions,omitempty"`
}

// MaxPastNonces bounds Worker.PastNonces. A registration that was delayed for
// longer than this many newer ones would be taken for a new agent process.
const MaxPastNonces = 8

// Schedulable reports whether the worker may be given work.
func (w *Worker) Schedulable() bool {
	return w.State == WorkerAlive && !w.Draining && !w.Quarantined && w.Evacuating == ""
}

// Capacity returns how many jobs the worker may run at once: its slots, or one on
// probation.
func (w *Worker) Capacity() int {
	if w.Probation > 0 {
		return min(1, w.Slots)
	}
	return w.Slots
}

// ProbationJobs is how many jobs must end well, one at a time, before a worker
// that was quarantined is trusted again.
const ProbationJobs = 3

// LabelContainer is the label of workers that run container images. Its value is
// the name of their container runtime, as "podman".
const LabelContainer = "container"

// LabelWorker is a label that every worker has without declaring it. Its value is the
// worker's name, so a job that requires it runs on that worker only.
const LabelWorker = "entropy.worker"

// Carries reports whether the worker has all the required labels, [LabelWorker] included.
func (w *Worker) Carries(require map[string]string) bool {
	for k, want := range require {
		got, ok := w.Labels[k]
		if k == LabelWorker {
			got, ok = string(w.ID), true
		}
		if !ok || got != want {
			return false
		}
	}
	return true
}

// Offers reports whether the worker can run the job at all: it has the handler,
// or a container runtime for the image, its release supports the job's files, and for one of the job's needs it carries
// the labels and has the resources, be they free or not.
func (w *Worker) Offers(s *JobSpec) bool {
	if s.Handler != "" && !slices.Contains(w.Handlers, s.Handler) {
		return false
	}
	if s.Image != "" && w.Labels[LabelContainer] == "" || w.hasOldFileRules() && s.needsNewFileRules() {
		return false
	}
	return slices.ContainsFunc(s.Needs(), func(n Need) bool { return w.Carries(n.Require) && w.Resources.Fits(n.Resources) && n.devices(w) })
}

// Clone returns a copy of w that shares nothing Apply may change.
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

// WorkerMode is what SetWorker sets.
type WorkerMode string

// The modes of a worker.
const (
	WorkerDrain      WorkerMode = "drain"      // finish what runs, take no more
	WorkerResume     WorkerMode = "resume"     // take work again; ends a quarantine
	WorkerQuarantine WorkerMode = "quarantine" // as drain, because it is not trusted
	WorkerEvacuate   WorkerMode = "evacuate"   // as drain, and hand back what does not finish in Operation.Within
)
