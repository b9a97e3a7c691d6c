package explore

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxIncarnation bounds how often an agent starts.
const maxIncarnation = 2

// restart restarts a worker's agent, or reboots its host, which also kills its executions.
func (w *walker) restart(v uint8) {
	if w.s.inc[v] >= maxIncarnation {
		return
	}
	for _, boot := range []bool{false, true} {
		n := w.s.clone()
		n.inc[v]++
		n.boot[v] = boot
		for i := range n.n {
			a := &n.a[i]
			if a.worker != v {
				continue
			}
			if boot {
				a.executing = false
			}
			a.unheld = !a.executing && !a.spooled
		}
		w.add(fmt.Sprintf("the agent of w%d starts anew, with its host: %t", v, boot), n, false, false, nil)
	}
}

// register delivers a worker's newest registration, possibly late or as a duplicate. It ends any earlier assignment
// that the registration does not list.
func (w *walker) register(v uint8) {
	s := w.s
	if s.inc[v] == 0 {
		return
	}
	if s.reg[v] < s.inc[v] {
		n := s.clone()
		n.reg[v] = s.inc[v]
		w.add(fmt.Sprintf("w%d is registered", v), n, false, false, nil)
		return
	}
	i := s.live()
	if i < 0 || s.a[i].worker != v || !s.a[i].unheld && s.a[i].inc < s.inc[v] {
		return
	}
	cmd := jobs.EndLease{AssignmentID: name(i), Cause: jobs.CauseForgotten, Before: uint64(s.inc[v]), Eligible: workers, NobodyLeft: w.nobodyLeft(v)}
	if s.boot[v] {
		cmd.Cause = jobs.CauseRebooted
	}
	w.decide(fmt.Sprintf("the registration of w%d does not name a%d", v, i), cmd, epoch, nil)
}

// tryRequests tries the commands that come from users, preemption and timers.
func (w *walker) tryRequests() {
	j := w.s.job
	w.decide("cancel", jobs.Cancel{}, epoch, nil)
	if !w.s.held && !j.Spec.Preemptible { // combining the two adds many states but no new behavior
		w.decide("hold", jobs.Hold{}, epoch, func(n *state, d *jobs.Decision, err error) *broken {
			n.held = err == nil
			return nil
		})
	}
	if j.Held {
		w.decide("unhold", jobs.Unhold{}, epoch, nil)
	}
	if i := w.s.live(); i >= 0 && j.Spec.Preemptible {
		w.decide(fmt.Sprintf("preempt a%d", i), jobs.Preempt{AssignmentID: name(i)}, epoch, nil)
	}
	if at := j.WakeAt(); !at.IsZero() {
		w.decide("wake", jobs.Wake{}, at, nil)
		w.decide("wake too early", jobs.Wake{}, epoch.Add(-1), func(n *state, d *jobs.Decision, err error) *broken {
			if len(d.Events) > 0 {
				return breaks("INV-17", "a wake before its time does %s", d.Events[0].Type)
			}
			return nil
		})
	}
}

// upstream ends the job's dependency, or reports the dependency's current or stale state to the job.
func (w *walker) upstream() {
	s := w.s
	if !s.up.State.Terminal() {
		for _, end := range []entropy.State{entropy.Succeeded, entropy.Failed, entropy.Canceled} {
			n := s.clone()
			up := *s.up
			up.State = end
			n.up = &up
			w.add("the job before it has "+string(end), n, false, false, nil)
		}
		w.decide("settle: it is open", jobs.Settle{Open: 1}, epoch, nil)
		return
	}
	settle := jobs.Settle{}
	if s.up.State != entropy.Succeeded && w.cfg.Mutant != DependencyOnFailure {
		settle.Broken = "it has " + string(s.up.State)
	}
	w.decide("settle", settle, epoch, nil)
	w.decide("settle by an old look", jobs.Settle{Open: 1}, epoch, nil)
}

// forged sends each assignment's messages from the wrong worker. They must have no effect.
func (w *walker) forged() {
	for i := range w.s.n {
		thief := workerName(1 - w.s.a[i].worker)
		cmds := []jobs.JobCommand{
			jobs.Ack{AssignmentID: name(i), WorkerID: thief},
			jobs.GiveBack{AssignmentID: name(i), WorkerID: thief, Cause: jobs.CauseRefused},
			jobs.Complete{AssignmentID: name(i), Outcome: jobs.OutcomeSucceeded, WorkerID: thief},
			jobs.Reattach{AssignmentID: name(i), WorkerID: thief, TTL: ttl},
		}
		for _, cmd := range cmds {
			if d, _ := w.s.job.Decide(w.cfg.Mutant.identify(w.s.job, cmd), epoch); len(d.Events) > 0 {
				w.add(fmt.Sprintf("%s says %T of a%d", thief, cmd, i), w.s, true, true,
					breaks("INV-14", "%s did %s of a%d, which is not its own", thief, d.Events[0].Type, i))
			}
		}
	}
}
