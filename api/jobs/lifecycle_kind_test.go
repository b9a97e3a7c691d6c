package jobs

import (
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// deployment is a running actor and its kind.
type deployment struct {
	*testing.T
	job  *Job
	kind ActorKind
}

func newDeployment(t *testing.T) *deployment {
	d := &deployment{t, &Job{ID: "a"}, ActorKind{Owner: "person:ann", Spec: JobSpec{Command: []string{"first"}, Actor: true, Persistent: true}}}
	spec := d.kind.Spec
	spec.Named = &ActorName{"account", "x"}
	d.do(Submit{Spec: spec, Principal: d.kind.Owner})
	d.deploy("running")
	d.do(Assign{AssignmentID: "1", WorkerID: "w", Acked: true, Edits: 1})
	return d
}

func (d *deployment) do(c JobCommand) Decision {
	d.Helper()
	decision, err := d.job.Decide(c, time.Unix(1000, 0))
	if err == nil {
		d.job, err = d.job.Next(decision.Events)
	}
	if err != nil {
		d.Fatal(err)
	}
	return decision
}

func (d *deployment) deploy(command string) Decision {
	d.kind.Spec.Command, d.kind.Spec.Env = []string{command}, map[string]string{"V" + command: "1"}
	return d.do(Redefine{&d.kind})
}

func TestDeploysDoNotGrowTheRecord(t *testing.T) {
	d := newDeployment(t)
	if !d.deploy("running").Repeat || d.job.Outdated() {
		t.Fatal("an identical definition changed the actor")
	}
	d.deploy("0")
	early, _ := d.job.EncodeRecord()
	for i := range 10_000 {
		d.deploy(strconv.Itoa(i))
	}
	record, _ := d.job.EncodeRecord()
	spec, _ := d.job.EncodeSpec()
	j, err := DecodeJob(record, spec)
	if err != nil || len(record) > len(early)+20 {
		t.Fatalf("the record grew from %d to %d bytes: %v", len(early), len(record), err)
	}
	if !reflect.DeepEqual(j.Spec.Env, d.kind.Spec.Env) || j.LiveSpec().Command[0] != "running" || !j.Outdated() {
		t.Errorf("the spec is %+v, and the attempt's is %+v", j.Spec, j.LiveSpec())
	}
}

func TestDeployEndsBackoffAndRefusesOlderPlacements(t *testing.T) {
	d := newDeployment(t)
	d.job, _ = d.job.Next([]JobEvent{{Type: JobAttemptFailed, Attrs: JobAttrs{AssignmentID: "1", RetryAt: new(time.Unix(2000, 0))}}})
	for i := range 300 {
		d.deploy(strconv.Itoa(i))
	}
	placed := int(uint8(d.job.SpecVersion()))
	if _, err := d.job.Decide(Assign{AssignmentID: "2", WorkerID: "w", Edits: placed - 1}, time.Time{}); err == nil {
		t.Error("a placement for the previous definition was accepted")
	}
	if d.do(Assign{AssignmentID: "2", WorkerID: "w", Edits: placed}); d.job.Outdated() {
		t.Error("the new attempt is outdated")
	}
}

func TestTakeoverRevokesTheRunningAttempt(t *testing.T) {
	d := newDeployment(t)
	d.kind.Owner, d.kind.OwnedSince = "person:ben", time.Unix(1001, 0)
	if d.deploy("running").Stop == "" || core.ErrorCode(d.job.CheckAttempt("1")) != core.CodeSuperseded {
		t.Error("the former owner's code continues")
	}
	if d.job.Principal != "person:ben" || !d.deploy("running").Repeat {
		t.Errorf("the owner is %s since %s", d.job.Principal, d.job.OwnedSince())
	}
}

func TestSnoozingWithoutTurnsHoldsTheActor(t *testing.T) {
	for _, redefined := range []bool{false, true} {
		d := newDeployment(t)
		d.job.Mailbox = &Mailbox{Last: 1}
		for i := 0; i < 20 && !d.job.ActorHeld(); i++ {
			if redefined { // the control plane then gives the attempt no messages
				d.deploy(strconv.Itoa(i))
			}
			d.do(Complete{WorkerID: "w", AssignmentID: d.job.Lease.AssignmentID, Outcome: OutcomeFailed, Reason: ReasonExit, Snooze: true})
			var err error
			if d.job, err = d.job.Next(d.job.endBackoff(nil, d.job.CreatedAt)); err != nil {
				t.Fatal(err)
			}
			d.do(Assign{AssignmentID: core.AssignmentID(strconv.Itoa(i + 2)), WorkerID: "w", Acked: true, Edits: d.job.SpecVersion()})
		}
		if d.job.ActorHeld() == redefined {
			t.Errorf("redefined: %t; record %+v", redefined, d.job.Actor)
		}
	}
}
