package jobs

import "time"

// deliverRecovered handles the files that a worker found after a crash or a power cut. The worker first offers them, as a
// pending delivery, and uploads them if that is accepted. They never end an attempt or count as its result, because the
// worker may be a clone of a machine on which the job still runs.
func (c *Complete) deliverRecovered(j *Job, t *Attempt, answer Verdict, now time.Time) Decision {
	files := c.delivered()
	switch known := t.delivery(c.AssignmentID); {
	case t.End == "":
		return Decision{Verdict: VerdictRetry, Message: "the attempt has not ended"}
	case t.End == EndSucceeded || j.FilesDeletedAt != nil || j.Spec.Project == nil || known != nil && (!known.Recovered || !known.Pending):
		return Decision{Verdict: VerdictSuperseded, Repeat: true}
	case c.Delivery.Pending && known != nil:
		return Decision{Verdict: VerdictAccepted, Repeat: true}
	case c.Delivery.Pending:
		files = &FileDelivery{AssignmentID: c.AssignmentID, Pending: true, Recovered: true}
	case known == nil || c.Unpublished:
		return Decision{Verdict: VerdictRetry, Message: "its files are not published yet"}
	}
	return accepted(one(JobEvidence, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: c.WorkerID, Answer: answer, Delivery: files}))
}
