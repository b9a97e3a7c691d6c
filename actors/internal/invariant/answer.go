package invariant

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

type claimKey struct {
	worker           entropy.WorkerID
	incarnation, seq uint64
}

// Promised checks that an acknowledged fact is in the journal.
func (k *Checker) Promised(what string, durable bool) {
	if !durable {
		k.fail(durability, "%s was acknowledged and is not in the journal", what)
	}
}

// Claimed checks that every answer to a claim grants the same assignments, in the
// same order. It reports whether the claim was answered before.
func (k *Checker) Claimed(id entropy.WorkerID, incarnation, seq uint64, items []entropy.Held) (repeat bool) {
	if len(items) == 0 {
		return false
	}
	key := claimKey{id, incarnation, seq}
	first, repeat := k.answers[key]
	if !repeat {
		for _, h := range items {
			first = append(first, h.AssignmentID)
		}
		k.answers[key] = first
	}
	if !slices.EqualFunc(first, items, func(a entropy.AssignmentID, h entropy.Held) bool { return a == h.AssignmentID }) {
		k.fail(claimIdempotency, "%s: claim (%d, %d) was answered with %v and then with %v", id, incarnation, seq, first, items)
	}
	return repeat
}

// given checks that a worker's claim (request for jobs) gets no further assignment after it was answered.
func (k *Checker) given(c claimKey, id entropy.AssignmentID) {
	if answered := k.answers[c]; answered != nil && !slices.Contains(answered, id) {
		k.fail(claimIdempotency, "claim (%s, %d, %d) was answered with %v and then granted %s", c.worker, c.incarnation, c.seq, answered, id)
	}
}

// Completed checks the control plane's verdict on a worker's completion. The verdict must be in the journal, and a
// repeated completion must get the same one. Completed reports whether this completion is such a repeat.
func (k *Checker) Completed(by entropy.WorkerID, c *jobs.Completion, verdict jobs.Verdict) (repeat bool) {
	if verdict != jobs.VerdictAccepted && verdict != jobs.VerdictSuperseded && verdict != jobs.VerdictRefused {
		return false // not final
	}
	first, repeat := k.verdicts[c.AssignmentID]
	if repeat && first != verdict {
		k.fail(oneTerminal, "%s: the completion of %s was answered %s and then %s", by, c.AssignmentID, first, verdict)
	}
	k.verdicts[c.AssignmentID] = verdict
	if m := k.Assignment(c.JobID, c.AssignmentID); (m == nil || !m.Decided) && verdict != jobs.VerdictRefused {
		k.fail(durability, "the completion of %s was acknowledged and is not in the journal", c.AssignmentID)
	}
	return repeat
}
