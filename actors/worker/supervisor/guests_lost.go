package supervisor

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
)

func (r *run) ledger() rsh.Ledger { return rsh.LedgerOf(r.temp + "/" + passFile) }

// checkGuests corrects the result of member 0, which starts commands on the job's other members. If the loss of a
// member interrupted such a command or kept it from starting, member 0 counts as stopped, however its script handled
// the error. Otherwise member 0's exit status is the job's result.
func (r *run) checkGuests(c *entropy.Completion) {
	a := &r.item.Assignment
	if !a.LaunchesFirst() || a.Rank > 0 {
		return
	}
	exited := c.Outcome == entropy.OutcomeSucceeded || c.Reason == entropy.ReasonExit
	if !exited && c.Reason != entropy.ReasonMember {
		return
	}
	lost := r.ledger().Broken(len(a.Places))
	if lost == 0 && exited {
		lost = r.absentGuest()
	}
	if lost == 0 {
		c.Decisive = exited
		return
	}
	c.Outcome, c.Reason, c.ExitCode, c.Signal = entropy.OutcomeStopped, entropy.ReasonMember, nil, ""
	c.Message = fmt.Sprintf("member %d at %s was stopped or unreachable while the job needed it", lost, a.Places[lost].Endpoint())
	r.batch.PrintError(c.Message)
}

// absentGuest returns the rank of a member that has unfinished remote commands and does not respond, or 0 if there is none.
func (r *run) absentGuest() int {
	pass := guest.Pass{Key: r.item.Key, Places: r.item.Assignment.Places}
	absent := make([]int, len(pass.Places))
	var probes sync.WaitGroup
	for _, rank := range r.ledger().Unsettled(len(absent)) {
		probes.Go(func() {
			if !pass.Answers(rank, r.ledger().Reached(rank)) {
				absent[rank] = rank
			}
		})
	}
	probes.Wait()
	return cmp.Or(absent...)
}
