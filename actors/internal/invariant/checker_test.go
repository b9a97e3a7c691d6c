package invariant

import (
	"cmp"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// history is a checker with one worker, w1, and one submitted job, j1.
type history struct {
	*Checker
	labels map[string]string // of w1
	broken string            // the first violated invariant
}

func newHistory(t *testing.T) *history {
	h := &history{labels: map[string]string{"zone": "a"}}
	h.Checker = New(Config{
		Fail: func(invariant, format string, args ...any) {
			t.Logf(invariant+": "+format, args...)
			h.broken = cmp.Or(h.broken, invariant)
		},
		Failed:          func() bool { return h.broken != "" },
		Reached:         func(string) {},
		BeforeJobEvent:  func(Place, *Job, jobs.JobEvent) {},
		AfterOtherEvent: func(Place, string) {},
		Labels:          func(entropy.WorkerID) (map[string]string, bool) { return h.labels, true },
		RetryLimit:      func() int { return 0 },
	})
	h.register(1)
	h.event(entropy.JobSubmitted, entropy.JobAttrs{State: entropy.Pending,
		Spec: &entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"zone": "a"}}})
	return h
}

func (h *history) register(incarnation uint64) {
	h.WorkerEvent(Place{Seq: h.seq + 1, Version: h.Worker("w1").version + 1, Entity: "worker:w1"},
		&jobs.WorkerEvent{Type: jobs.WorkerRegistered, Attrs: jobs.WorkerAttrs{Incarnation: incarnation, Registration: &jobs.Registration{Slots: 1}}})
}

func (h *history) event(eventType string, a entropy.JobAttrs) {
	h.JobEvent(Place{Seq: h.seq + 1, Version: h.Job("j1").Version + 1, Entity: "job:j1"}, &jobs.JobEvent{Type: eventType, Attrs: a})
}

func (h *history) assign() {
	h.event(entropy.JobAssigned, entropy.JobAttrs{AssignmentID: "a1", WorkerID: "w1", Attempt: 1})
}

func (h *history) ack(by entropy.WorkerID) {
	h.event(jobs.JobStarted, entropy.JobAttrs{AssignmentID: "a1", WorkerID: by})
}

// The bugs that the simulator and the harness inject exercise most checks. This test covers the remaining faults.
func TestPlantedFaults(t *testing.T) {
	result := &jobs.Completion{JobID: "j1", AssignmentID: "a1"}
	for _, c := range []struct {
		name, want string
		plant      func(h *history)
	}{
		{"no fault", "", func(h *history) { h.assign(); h.ack("w1"); h.register(2) }},
		{"event does not replay", determinism, func(h *history) { h.register(1) }},
		{"worker lacks a label", capacity, func(h *history) { h.labels = nil; h.assign() }},
		{"ACK by another worker", fencing, func(h *history) { h.assign(); h.ack("w2") }},
		{"verdict without an event", durability, func(h *history) { h.assign(); h.Completed("w1", result, jobs.VerdictAccepted) }},
		{"verdict changes", oneTerminal, func(h *history) {
			h.Completed("w1", result, jobs.VerdictRefused)
			h.Completed("w1", result, jobs.VerdictAccepted)
		}},
		{"worker's record differs", determinism, func(h *history) { h.Record("worker:w1", []byte("{}"), nil) }},
		{"unknown entity", contiguity, func(h *history) { h.Event(entropy.Event{Seq: h.seq + 1, Version: 1, EntityID: "nothing:x"}) }},
		{"job is gone", durability, func(h *history) {
			h.Final(h.seq, func(string) (_, _ []byte, ok bool) { return nil, nil, false })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHistory(t)
			c.plant(h)
			if h.broken != c.want {
				t.Errorf("violated %q, want %q", h.broken, c.want)
			}
		})
	}
}
