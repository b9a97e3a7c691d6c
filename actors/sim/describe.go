package sim

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// kindOf returns the name of a request's type.
func kindOf(body any) string {
	switch body.(type) {
	case *jobs.Registration:
		return "register"
	case *jobs.Heartbeat:
		return "heartbeat"
	case *jobs.ClaimRequest:
		return "claim"
	case *jobs.AckRequest:
		return "ack"
	case *jobs.RefuseRequest:
		return "refuse"
	case *jobs.CompleteRequest:
		return "complete"
	case *saveRequest:
		return "save"
	case *submitRequest:
		return "submit"
	case *commandRequest:
		return "wish"
	case *operateRequest:
		return "operate"
	}
	return "?"
}

func describeError(err error) string {
	if err == nil {
		return ""
	}
	return string(entropy.ErrorCode(err)) + ": " + err.Error()
}

// describe writes a message for the trace.
func describe(body any) string {
	switch m := body.(type) {
	case *jobs.Registration:
		return fmt.Sprintf("register nonce=%s boot=%s %v", m.Nonce, m.BootID, m.Inventory)
	case *jobs.Registered:
		return fmt.Sprintf("registered inc=%d %v", m.Incarnation, m.Held)
	case *jobs.Heartbeat:
		return fmt.Sprintf("heartbeat inc=%d seq=%d %v", m.Incarnation, m.Seq, m.Held)
	case *jobs.HeartbeatReply:
		return fmt.Sprintf("heard stop=%v", m.Directives.Stop)
	case *jobs.ClaimRequest:
		return fmt.Sprintf("claim inc=%d seq=%d want=%d", m.Incarnation, m.ClaimSeq, m.Want)
	case *jobs.ClaimReply:
		s := "assignments"
		for _, a := range m.Assignments {
			s += fmt.Sprintf(" %s/%s", a.JobID, a.AssignmentID)
			if a.Revoked {
				s += "(revoked)"
			}
		}
		return s
	case *jobs.AckRequest:
		return fmt.Sprintf("ack inc=%d %v", m.Incarnation, m.Items)
	case *jobs.RefuseRequest:
		return fmt.Sprintf("refuse inc=%d %v", m.Incarnation, m.Items)
	case *jobs.CompleteRequest:
		c := &m.Items[0]
		return fmt.Sprintf("complete inc=%d %s %s %s %s", m.Incarnation, c.JobID, c.AssignmentID, c.Outcome, c.Reason)
	case *jobs.CompletionReply:
		return fmt.Sprintf("completion %s %s repeat=%t", m.AssignmentID, m.Verdict, m.Repeat)
	case *jobs.ItemResult:
		return fmt.Sprintf("item %s %v", m.AssignmentID, describeItem(m.Error))
	case *entropy.SubmitResult:
		return fmt.Sprintf("submitted %s created=%t %s", m.ID, m.Created, describeItem(m.Error))
	case *submitRequest:
		return "submit " + string(m.sub.ID)
	case *commandRequest:
		return fmt.Sprintf("wish %s %T", m.id, m.cmd)
	case *operateRequest:
		return fmt.Sprintf("operate %s %s %t", m.worker, m.event, m.pause)
	case *entropy.Job:
		return "done " + string(m.ID)
	}
	return "-"
}

func describeItem(e *entropy.Error) string {
	if e == nil {
		return "ok"
	}
	return string(e.Code)
}
