package harness

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// claimAhead configures a simulation in which workers prefetch jobs. It has many short jobs on few workers, so that a
// queue forms.
func (s *shape) claimAhead() {
	s.ahead, s.hosts, s.slots, s.jobs = true, 1+s.hosts%2, min(s.slots, 2), 40+s.jobs
	s.longestRun, s.horizon, s.keyed, s.isolating = time.Second, 5*time.Second+s.horizon/4, s.keyed/8, s.isolating/8
}

func (a *agent) free() int { return a.h.slots - a.h.taken() - len(a.claimed) + a.h.grants.Running() }

// vacate offers the slot of a finished run to a prefetched job, without waiting for the run's result to reach the disk.
func (a *agent) vacate(h entropy.Held) {
	if a.w.shape.ahead {
		a.vacated, a.hungry = append(a.vacated, h), true
		a.claim()
	}
}

// lacksAhead returns how many jobs the next claim should prefetch, in addition to those for free slots.
func (a *agent) lacksAhead() int {
	if !a.hungry || len(a.ahead) > a.h.slots {
		return 0
	}
	return 2 * a.h.slots
}

// succeed gives the slots of finished runs to prefetched jobs. Unlike a real worker, it also tries jobs whose ACK
// timeout has passed.
func (a *agent) succeed() {
	for a.inc != 0 && !a.drain && len(a.ahead) > 0 && len(a.vacated) > 0 && a.free() > 0 {
		item, last := a.ahead[0], len(a.vacated)-1
		if a.ahead = a.ahead[1:]; a.h.refuses(item.JobID) {
			continue
		}
		ended := a.vacated[last]
		a.vacated, a.claimed = a.vacated[:last], append(a.claimed, item.AssignmentID)
		a.w.check.Vacated(ended)
		a.ack([]jobs.Assignment{item}, []entropy.Held{ended}, a.w.now())
	}
}

// countAhead tallies whether the control plane accepted or refused the ACK of a prefetched job.
func (a *agent) countAhead(ended []entropy.Held, err *entropy.Error) {
	switch {
	case len(ended) == 0:
	case err == nil:
		a.w.tally[tally.StartedAhead]++
	default:
		a.w.tally[tally.RefusedAhead]++
	}
}

// proves INV-1 to INV-14, LIV-1 and LIV-2 for the real actors, when workers claim ahead and attach
// output and artifacts to their completions
func TestHarnessAhead(t *testing.T) {
	testenv.Integration(t)
	n := count(testenv.Count(6, 60), 4)
	total := sum{tally: make(tally.Counts[hard])}
	each(t, options{seed: *seed, ahead: true, verbose: *show}, n, func(t *testing.T, r *report) {
		if total.add(r); r.broken != nil {
			t.Errorf("seed %d: %v\n%s\nagain: go test ./actors/harness -run HarnessAhead -seed %d -histories 1 -show -v", r.seed, r.broken, strings.Join(r.tail, "\n"), r.seed)
		}
	})
	states := []hard{tally.StartedAhead, tally.RefusedAhead, OutputSurvived}
	t.Logf("%d histories\n%s", n, total.tally.Table(states))
	if missing := total.tally.Rare(states, 1); n >= 6 && len(missing) > 0 {
		t.Errorf("these states were never reached: %q", missing)
	}
}
