package jobs_test

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// wish returns a random command of the kind that users and the scheduler send to control a job.
func (r *randomJob) wish(id core.AssignmentID, message string) jobs.JobCommand {
	switch r.pick(8) {
	case 6:
		if pending := r.job.PendingLimits(); len(pending) > 0 {
			pending[0].Refused = message
			return pending[0]
		}
		fallthrough
	case 7:
		return jobs.Edit{Principal: "admin:t", Change: jobs.SpecChange{Clear: []string{"run_timeout"},
			Set: jobs.JobSpec{RunTimeout: core.Duration(r.pick(3)) * core.Duration(time.Hour)}}}
	case 5:
		return jobs.Reassign{Operation: oneOf(r, "", "op")}
	case 0:
		return jobs.Hold{Message: message, Operation: oneOf(r, "", "op")}
	case 1:
		return jobs.Unhold{}
	case 2:
		return jobs.Reprioritize{Priority: oneOf(r, 0, 7, -100, 101)}
	case 3:
		return jobs.Settle{Open: r.pick(2), Broken: oneOf(r, "", "", "", "job up failed"+message)}
	}
	if r.pick(3) == 0 {
		return jobs.Requeue{Operation: oneOf(r, "", "op")}
	}
	return jobs.Preempt{AssignmentID: id, Message: message}
}

// asActor turns a new job into an actor. It then has a parent job, receives messages, and may ask to run again later (snooze).
func (r *randomJob) asActor() {
	r.spec.Actor, r.lineage = true, &jobs.Lineage{Parent: "p", Ancestors: []core.JobID{"p"}}
	r.hash = must(r.spec.SpecHash())
}

// mail returns a random mailbox command or signal.
func (r *randomJob) mail(id core.AssignmentID) jobs.JobCommand {
	body, box := json.RawMessage(`{"a":1}`), r.job.Mail()
	switch r.pick(11) {
	case 6:
		return jobs.ReadMail{AssignmentID: id, Through: box.Last}
	case 7, 8:
		return jobs.SaveState{AssignmentID: id, Value: body, Through: box.Last, Done: jobs.FinishMail{AssignmentID: id},
			WakeAfter: oneOf(r, nil, new(uint64), new(uint64))}
	case 9:
		return jobs.ClaimChildren{AssignmentID: id, Claims: []jobs.ChildClaim{{Request: "r", Name: "r"}}, Children: 1}
	case 5, 10:
		return jobs.PutMail{Body: body, Principal: "admin:t", Delay: time.Second}
	case 0, 3:
		return jobs.ReplyToMail{AssignmentID: id, Number: box.Last + uint64(r.pick(5)/4), Body: body, Replied: r.pick(4) == 0}
	case 1:
		return jobs.FinishMail{AssignmentID: id, Through: box.Last, Bytes: box.Bytes}
	case 2:
		if box.Last%2 == 0 {
			return jobs.RequestExec{AssignmentID: id, Command: []string{"ls"}, Principal: "admin:t"}
		}
		return jobs.RequestSignal{Signal: "SIGUSR1", Principal: "admin:t"}
	}
	return jobs.PutMail{Body: body, Principal: "admin:t", From: oneOf[core.JobID](r, "", "j2"), Key: oneOf(r, "", "k")}
}

// checkpoint returns a random checkpoint command from a worker.
func (r *randomJob) checkpoint(id core.AssignmentID, message string) jobs.JobCommand {
	if r.pick(2) == 0 {
		return jobs.SaveCheckpoint{AssignmentID: id, WorkerID: r.owner[id], Seq: uint64(r.pick(9)), Manifest: jobs.CheckpointPart{SHA256: strings.Repeat(oneOf(r, "a", "b"), 64), Size: 7},
			Size: oneOf[int64](r, 9, 90), Files: 2, Uploaded: 3}
	}
	return jobs.RefuseCheckpoint{AssignmentID: id, WorkerID: r.owner[id], Message: message}
}
