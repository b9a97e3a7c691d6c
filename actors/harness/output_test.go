package harness

import (
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// OutputSurvived counts crashes of the control plane after which accepted output was checked.
const OutputSurvived hard = "attached output outlived a crash"

// outputs tracks the assignments whose output must be on the control plane's disk.
type outputs struct {
	attached map[entropy.AssignmentID]bool // every completion so far included the output
	accepted map[entropy.AssignmentID]bool // a completion that included the output was accepted
}

func outputOf(a entropy.AssignmentID) string { return "output of " + string(a) }

// attachment returns the output and files to send inline with a spooled result, or nil.
func (a *agent) attachment(e *entry) *jobs.Attachment {
	if !a.w.shape.ahead {
		return nil
	}
	o, id := &a.w.outputs, e.completion.AssignmentID
	if o.attached == nil {
		o.attached, o.accepted = make(map[entropy.AssignmentID]bool), make(map[entropy.AssignmentID]bool)
	}
	if o.attached[id] = !e.detached; e.detached {
		return nil
	}
	attachment := &jobs.Attachment{Stdout: []byte(outputOf(id))}
	if e.attached && !e.staged {
		attachment.Files = [][]byte{contentOf(e.completion.JobID)}
	}
	return attachment
}

// acceptedOutput checks that any output attached to an accepted completion has been flushed.
func (w *world) acceptedOutput(a entropy.AssignmentID) {
	if w.outputs.attached[a] {
		w.outputs.accepted[a] = true
		w.checkOutput(a)
	}
}

func (w *world) checkOutput(a entropy.AssignmentID) {
	if got := string(w.stored.output[a]); got != outputOf(a) {
		w.fail("W-7", "the completion of %s was accepted, and its flushed output is %q", a, got)
	}
}

// checkOutputAfterCrash loses the output that was not flushed, and checks what is left.
func (w *world) checkOutputAfterCrash() {
	clear(w.stored.appended)
	for _, a := range slices.Sorted(maps.Keys(w.outputs.accepted)) {
		w.checkOutput(a)
	}
	if len(w.outputs.accepted) > 0 {
		w.tally[OutputSurvived]++
	}
}
