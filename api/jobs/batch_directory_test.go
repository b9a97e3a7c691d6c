package jobs

import (
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestSavedDirectoryOutlastsManyAttempts(t *testing.T) {
	j := &Job{Spec: JobSpec{Batch: new(Batch), Project: new(Tree)}, LastAcked: "lost",
		Attempts: []Attempt{{AssignmentID: "saved", Artifacts: []Artifact{{Name: ".slurm-state/saved"}}}, {AssignmentID: "lost"}}}
	for i := range 2 * MaxAttemptsKept {
		j.applyAssigned(&JobEvent{Attrs: JobAttrs{AssignmentID: core.AssignmentID(strconv.Itoa(i))}})
	}
	if len(j.Attempts) != MaxAttemptsKept || j.Attempts[0].AssignmentID != "saved" || j.Attempts[1].AssignmentID != "lost" {
		t.Errorf("the attempts are %+v", j.Attempts)
	}
}

func TestShippedJobNeedsTheFilesOfAllNodes(t *testing.T) {
	now, file := time.Now(), []Artifact{{Name: "f"}}
	for name, second := range map[string]JobMember{
		"saved":      {End: EndPreempted, Reason: ReasonMember, Artifacts: file},
		"lost":       {End: EndLost, Reason: ReasonLost},
		"incomplete": {End: EndFailed, Reason: ReasonArtifact, Artifacts: file},
		"unsaved":    {End: EndFailed, Reason: ReasonWorkerError},
	} {
		second.EndedAt = &now
		j := &Job{Spec: JobSpec{Batch: new(Batch), Project: new(Tree), Nodes: &Nodes{Most: 2, Launch: LaunchFirst}}, Lease: &Lease{AssignmentID: "a"},
			Attempts: []Attempt{{AssignmentID: "a", Deliveries: []FileDelivery{{AssignmentID: "a", Pending: true}},
				Members: []JobMember{{AssignmentID: "a", End: EndSucceeded, EndedAt: &now}, second}}}}
		if end := j.conclude(fleetView{}, now).Events[0].Type; (end == JobSucceeded) != (name == "saved") {
			t.Errorf("%s: %s", name, end)
		}
	}
}
