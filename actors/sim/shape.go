package sim

import (
	"math"
	"math/rand/v2"
	"time"
)

// shape holds the random parameters of one history: sizes, durations and the mix of faults. Each kind of fault and
// user request is absent for some seeds, so that the others are also tested in isolation.
type shape struct {
	workers, jobs  int
	slots          int // maximum per worker
	ttl, heartbeat time.Duration
	horizon        time.Duration // how long faults are injected
	longestRun     time.Duration
	bytes          bool // round-trip every event and record through JSON

	drop, dup, late float64 // probabilities per message
	latest          time.Duration
	forged          float64       // fraction of a worker's messages that another worker forges
	fsync           time.Duration // maximum normal fsync time
	slowSync        float64       // share of commits that take up to a second

	crashes, pauses, powerCuts   int // numbers of control plane and power faults
	agentCrashes, reboots        int // numbers of worker faults
	suspends, rumors, badSpools  int
	cuts, flaps, splits, swizzle int  // numbers of link faults
	diskErrors, diskFull, slow   int  // numbers of journal faults
	steps                        int  // number of wall-clock steps
	gossips                      bool // gossip detects unreachable workers

	failing, breaking, refusing  float64 // fractions of attempts that fail or hit a worker error, and of (worker, job) pairs refused
	stop, discard, noRetry       float64 // shares of jobs
	canceled, delayed, impatient float64
	after, held, reprioritized   float64
	preemptible, keyed, needy    float64
	operated                     int // drains, quarantines, pauses of a queue
	preempts, reserves, gates    bool
	tenants                      int
	reference                    bool // use the reference planner
	maxRetrying, maxRunning      int  // 0 means no limit

	several, saving, stranded float64 // fraction of multi-node jobs; fractions of those that checkpoint, or lose a member at the start
}

// drawing is a random source with helper methods for generating a shape.
type drawing struct{ *rand.Rand }

// some returns, with probability p, a random fraction in [0, most). Otherwise it returns 0.
func (r drawing) some(p, most float64) float64 {
	if r.Float64() < p {
		return r.Float64() * most
	}
	return 0
}

func (r drawing) count(p float64, most int) int {
	if r.Float64() < p {
		return 1 + r.IntN(most)
	}
	return 0
}

// size draws a number from [least, most] on a log scale, skewed toward small values so that most histories are cheap.
func (r drawing) size(least, most, bend float64) int {
	return int(least * math.Exp(math.Pow(r.Float64(), bend)*math.Log((most+1)/least)))
}

func drawShape(rng *rand.Rand) shape {
	r := drawing{rng}
	ttl := []time.Duration{3 * time.Second, 6 * time.Second, 15 * time.Second}[r.IntN(3)]
	s := shape{
		workers: r.size(1, 20, 2), jobs: r.size(2, 300, 2.2), slots: 1 + r.IntN(3),
		ttl: ttl, heartbeat: ttl / 3,
		horizon:    time.Duration(15+r.IntN(45)) * time.Second,
		longestRun: time.Duration(1+r.IntN(14)) * time.Second,
		bytes:      r.IntN(4) == 0,
		fsync:      time.Duration(1+r.IntN(20)) * time.Millisecond, slowSync: r.some(.3, .1),
		latest: time.Duration(1+r.IntN(15)) * time.Second,
	}
	if r.IntN(2) == 0 { // runs may outlast an unrenewed lease
		s.longestRun = time.Duration((.5 + 1.5*r.Float64()) * float64(ttl))
	}
	if s.jobs > 40 { // keep jobs short, so that a large history finishes
		s.longestRun = min(s.longestRun, 4*time.Second)
	}
	s.drawFaults(r)
	s.drawWorkload(r)
	if r.IntN(8) == 0 {
		s.stressStopPolicy(r)
	}
	return s
}

// stressStopPolicy sets up a combination that rarely arises by chance: a few long jobs that must not run twice at once, on
// workers that are repeatedly disconnected and suspended.
func (s *shape) stressStopPolicy(r drawing) {
	s.workers, s.jobs, s.slots = 2+r.IntN(4), 2+r.IntN(8), 2
	s.longestRun, s.horizon = 3*s.ttl, 6*s.ttl
	s.stop, s.keyed, s.failing, s.refusing, s.impatient = .9, r.Float64(), 0, 0, 0
	s.cuts, s.suspends, s.rumors, s.gossips, s.flaps = 2+r.IntN(8), r.IntN(6), r.IntN(4), r.IntN(2) == 0, r.IntN(2)
}

func (s *shape) drawFaults(r drawing) {
	s.drop, s.dup, s.late, s.forged = r.some(.6, .3), r.some(.6, .25), r.some(.5, .15), r.some(.2, .1)
	s.crashes, s.pauses, s.powerCuts = r.count(.5, 4), r.count(.3, 3), r.count(.15, 2)
	s.agentCrashes, s.reboots = r.count(.4, 5), r.count(.4, 4)
	s.suspends, s.rumors, s.badSpools = r.count(.3, 3), r.count(.2, 3), r.count(.2, 3)
	s.gossips = r.IntN(2) == 0
	s.cuts, s.flaps, s.splits, s.swizzle = r.count(.4, 6), r.count(.2, 2), r.count(.15, 2), r.count(.1, 1)
	s.diskErrors, s.diskFull, s.slow = r.count(.2, 2), r.count(.2, 2), r.count(.2, 2)
	s.steps = r.count(.15, 2)
}

func (s *shape) drawWorkload(r drawing) {
	s.failing, s.breaking, s.refusing = r.some(.6, .5), r.some(.3, .3), r.some(.3, .4)
	s.stop, s.discard, s.noRetry = r.some(.4, 1), r.some(.2, 1), r.some(.3, .6)
	s.canceled, s.delayed, s.impatient = r.some(.4, .3), r.some(.4, .5), r.some(.3, .4)
	s.after, s.held, s.reprioritized = r.some(.4, .5), r.some(.3, .3), r.some(.3, .4)
	s.preemptible, s.keyed, s.needy = r.some(.5, 1), r.some(.3, .5), r.some(.4, .8)
	s.operated = r.count(.3, 4)
	s.preempts, s.reserves, s.gates = r.IntN(3) == 0, r.IntN(5) == 0, r.IntN(6) == 0
	s.tenants = 1 + r.IntN(3)
	s.reference = r.IntN(4) == 0
	if r.IntN(4) == 0 {
		s.maxRetrying = 1 + r.IntN(4)
	}
	if r.IntN(4) == 0 {
		s.maxRunning = 1 + r.IntN(4)
	}
}

// limitedQueue is the only queue that has limits.
const limitedQueue = "limited"
