package sim

import (
	"cmp"
	"time"
)

// Config selects the history to run.
type Config struct {
	Seed   uint64 // determines every random choice
	Mutant Mutant // the safeguard to disable; "" means none
	// Planner creates the planner at each start of the control plane. If nil, the production planner is used, or
	// [NewReference] in one history out of four.
	Planner func(now time.Time) Planner
	Without []int // numbers of planned faults to leave out, as [Shrink] does
	Calm    bool  // disable message loss, duplication and delay
	Ahead   bool  // use many short jobs; with the production planner, workers claim them ahead of free slots
	Trace   bool  // record a readable trace; without it, Report.Tail is empty
	Tail    int   // how many of the last events to keep for the report; 0 means 50

	grants bool // with Ahead: most jobs are alike, and some workers start jobs without an ACK
	swarm  bool // the seed chooses the planner
}

func (c Config) withDefaults() Config {
	if c.Planner == nil {
		c.Planner, c.swarm = NewFabric, true
	}
	c.Tail = cmp.Or(c.Tail, 50)
	return c
}

// agingStep is the waiting time that one point of priority is worth.
const agingStep = 10 * time.Second
