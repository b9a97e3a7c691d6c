package supervisor

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// remotes tracks the commands that member 0 of a job starts on the other members.
type remotes struct {
	pass   guest.Pass
	ledger rsh.Ledger
}

// check corrects the result of member 0, which starts commands on the job's other members. If the loss of a
// member interrupted such a command or kept it from starting, member 0 counts as stopped, however its script handled
// the error. Otherwise member 0's exit status is the job's result. It reports whether a member was lost.
func (m *remotes) check(c *jobs.Completion) bool {
	if m == nil || m.pass.Rank > 0 {
		return false
	}
	exited := c.Outcome == jobs.OutcomeSucceeded || c.Reason == entropy.ReasonExit
	if !exited && c.Reason != entropy.ReasonMember {
		return false
	}
	lost := m.ledger.Broken(len(m.pass.Places))
	if lost == 0 && exited {
		lost = m.absentGuest()
	}
	if lost == 0 {
		c.Decisive = exited
		return false
	}
	c.Outcome, c.Reason, c.ExitCode, c.Signal = jobs.OutcomeStopped, entropy.ReasonMember, nil, ""
	c.Message = fmt.Sprintf("member %d at %s was stopped or unreachable while the job needed it", lost, m.pass.Places[lost].Endpoint())
	return true
}

// absentGuest returns the rank of a member that has unfinished remote commands and does not respond, or 0 if there is none.
func (m *remotes) absentGuest() int {
	absent := make([]int, len(m.pass.Places))
	var probes sync.WaitGroup
	for _, rank := range m.ledger.Unsettled(len(absent)) {
		probes.Go(func() {
			if !m.pass.Answers(rank, m.ledger.Reached(rank)) {
				absent[rank] = rank
			}
		})
	}
	probes.Wait()
	return cmp.Or(absent...)
}
