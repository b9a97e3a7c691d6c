package peers

import (
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/analysis/fisher"
)

// peer holds attempts against which a worker's failures are compared. They are the same user's attempts on one other
// worker, or on those GPUs of the same worker that have no unexplained failures. The attempts are ordered oldest first,
// with running ones last.
type peer struct {
	attempts []*outcome
	suspect  bool
}

const (
	// together is the tolerance for simultaneous failures. A failure on another worker can excuse a failed attempt even
	// if it happened up to this long before that attempt was assigned.
	together = 2 * time.Second
	// maxPeers limits how many workers one comparison uses. In a larger fleet, it uses an arbitrary sample.
	maxPeers = 32
	// turned is the number of consecutive failures on another worker after which the jobs count as failing there too,
	// whatever successes came before.
	turned = 4
	// streakLimit is a significance threshold: consecutive failures raise an alarm only if their probability by chance is
	// below it.
	streakLimit = 1e-10
)

// peersOf returns the attempts on the other workers and GPUs that r is compared with, in no particular order.
func (m *Monitor) peersOf(r *record, now time.Time) (all []peer) {
	gpus := r.gpus()
	for _, s := range r.seat.tenant.seats {
		other := s.find(r.Owner)
		if len(all) == maxPeers {
			break
		}
		if other == nil {
			continue
		}
		p := peer{suspect: other != r && (other.Braked || other.accused())}
		for i := range other.outcomes {
			p.attempts = append(p.attempts, &other.outcomes[i])
		}
		for _, a := range s.running {
			if a.record == other {
				p.attempts = append(p.attempts, a.outcome(now))
			}
		}
		if other == r {
			p.attempts = slices.DeleteFunc(p.attempts, func(o *outcome) bool { return o.on(gpus) })
		}
		all = append(all, p)
	}
	return all
}

// failsElsewhere reports whether the given job groups also fail on most of the peers that ran them. It considers the
// attempts since the given first failure, and those in the same array as that failure. Each peer has one vote, so
// another broken worker that fails many jobs cannot outvote the healthy ones.
func failsElsewhere(peers []peer, works brake.Scope, first *outcome) bool {
	votes, since := 0, first.Assigned.Add(-together)
	for _, p := range peers {
		var failed, well, running, streak int
		for _, o := range p.attempts {
			switch {
			case !works.Has(o.Work) || o.At.Before(since) && (o.Array == "" || o.Array != first.Array):
			case o.Verdict == underWay:
				running++
			case o.failed():
				if failed, streak = failed+1, streak+1; streak >= turned {
					well = 0
				}
			default:
				well, streak = well+1, 0
			}
		}
		if failed > well+min(running, maxOutcomes/2) {
			votes++
		} else if well+running > 0 {
			votes--
		}
	}
	return votes > 0
}

// excuse stops counting failures against the worker if the same kind of job also fails on its peers.
func (r *record) excuse(peers []peer) {
	works, scope := r.works(), r.scope()
	allFail := scope.Only == nil && failsElsewhere(peers, scope, &r.Strikes[0])
	excused := make(map[brake.ID]bool)
	r.drop(func(o outcome) bool {
		if _, known := excused[o.Work]; !known {
			excused[o.Work] = allFail && works[o.Work] == 1 || failsElsewhere(peers, brake.Scope{Only: []brake.ID{o.Work}}, &o)
		}
		return excused[o.Work]
	})
}

// finding compares the failures on a worker with its peers' results on the same work.
type finding struct {
	from                     int // index in record.outcomes at which the compared attempts begin; set by record.share
	blamed, failed, attempts int
	peersFailed, peers       int
	witnessed                bool // a similar job has run well elsewhere since the failures began
	p, limit                 float64
}

// streak compares a worker's unexplained failures (r.Strikes) with its peers' results, and reports whether they justify
// an alarm. There must be at least leastStrikes such failures.
func (r *record) streak(peers []peer, now time.Time) (f finding, significant bool) {
	for i := range r.Strikes {
		if v := r.Strikes[i].Verdict; v != deferred {
			if f.failed++; v == blamed {
				f.blamed++
			}
		}
	}
	scope, gpus, long := r.scope(), r.gpus(), r.outlasted()
	// If similar jobs succeeded on this worker earlier, the newer jobs may be at fault, as when the second half of an
	// array is broken. A job that runs well on a peer then counts only if it was assigned after the first failures.
	var notBefore time.Time
	wellHere := func(o outcome) bool { return !o.failed() && scope.Has(o.Work) && o.on(gpus) }
	if slices.ContainsFunc(r.outcomes, wellHere) {
		notBefore = r.Strikes[leastStrikes-1].At
	}
	for _, p := range peers {
		for _, o := range p.attempts {
			if p.suspect || !scope.Has(o.Work) || o.Verdict == underWay && o.Took < long {
				continue
			}
			if f.peers++; o.failed() {
				f.peersFailed++
			} else if o.At.After(r.Strikes[0].At) && o.Assigned.After(notBefore) && !o.submitted.After(r.last().At) {
				// A job submitted after the last failure proves nothing, because it may contain a fix.
				f.witnessed = true
			}
		}
	}
	f.attempts = f.failed
	f.p = fisher.Exact(f.failed, f.attempts, f.peersFailed, f.peers)
	f.limit = f.p
	byChance := math.Pow(float64(f.peersFailed)/float64(max(f.peers, 1)), float64(f.failed)) > streakLimit
	// Fewer failures are enough if no job has tested the worker for a long time.
	enough := f.failed >= leastFailures || f.failed >= leastStrikes && r.Credit == 0 && now.Sub(r.last().At) > longestPause
	return f, !byChance && (f.blamed >= leastBlamed && r.seat.tenant.flaky <= float64(f.blamed) || f.witnessed && enough)
}

// share detects a worker that fails only some of its jobs. It tests the newest k outcomes for every k, and returns the
// most significant result that passes the threshold. The more of the tenant's other jobs fail and then succeed on a
// retry, the stricter the threshold, so a tenant with flaky jobs needs far more evidence.
func (r *record) share(peers func() []peer) (worst finding, found bool) {
	var c finding
	var tallies map[brake.ID][2]int
	failedWork := make(map[brake.ID]bool)
	for i, o := range slices.Backward(r.outcomes) {
		if !o.counts() || o.Verdict == inRun {
			continue
		}
		if c.from, c.attempts = i, c.attempts+1; o.Verdict == succeeded {
			continue
		}
		if c.failed++; o.Verdict == blamed {
			c.blamed++
		}
		failedWork[o.Work] = true
		x := c
		if c.blamed >= leastBlamed { // failures that still await a retry are then likely the worker's fault too; count some
			open := min(len(r.seat.open), c.blamed-1)
			x.failed, x.attempts = c.failed+open, c.attempts+open
		}
		if x.failed < leastFailures {
			continue
		}
		if tallies == nil {
			tallies = tally(peers())
		}
		for work := range failedWork {
			x.peersFailed, x.peers = x.peersFailed+tallies[work][0], x.peers+tallies[work][1]
		}
		x.p = fisher.Exact(x.failed, x.attempts, x.peersFailed, x.peers)
		x.limit = max(1e-9, 0.02/math.Pow(1+max(0, r.seat.tenant.flaky-float64(c.blamed)), 3))
		if c.blamed < leastBlamed {
			x.limit = min(x.limit, untriedLimit)
		}
		if x.p <= x.limit && (!found || x.p < worst.p) {
			worst, found = x, true
		}
	}
	return worst, found
}

// counts reports whether an outcome says something about its worker. Successes do. Failures do unless the job still
// awaits a retry or has also failed elsewhere.
func (o *outcome) counts() bool {
	return o.Verdict == succeeded || o.Verdict >= blamed && o.Verdict != broken
}

// tally counts the failures and attempts on the peers that are not themselves suspect, for each group of similar jobs.
func tally(peers []peer) map[brake.ID][2]int {
	tallies := make(map[brake.ID][2]int)
	for _, p := range peers {
		for _, o := range p.attempts {
			if t := tallies[o.Work]; !p.suspect && o.counts() {
				if t[1]++; o.failed() {
					t[0]++
				}
				tallies[o.Work] = t
			}
		}
	}
	return tallies
}

// inRun reports whether a job of the given group has failed on r's worker before, and none has succeeded on another
// worker since. The failures may then come from a series of broken jobs rather than from the worker.
func (r *record) inRun(work brake.ID) bool {
	for _, last := range slices.Backward(r.outcomes) {
		if last.Verdict < untried || last.Work != work {
			continue
		}
		since := func(o outcome) bool { return o.Verdict == succeeded && o.Work == work && o.At.After(last.At) }
		for _, s := range r.seat.tenant.seats {
			if p := s.find(r.Owner); p != nil && p != r && slices.ContainsFunc(p.outcomes, since) {
				return false
			}
		}
		return true
	}
	return false
}

// alone reports whether a record's jobs have no other worker or GPU to run on.
func (m *Monitor) alone(r *record) bool {
	for id, w := range m.workers {
		if id != r.seat.worker && w.State != jobs.WorkerLeft || id == r.seat.worker && r.Owner.OnGPU && len(w.GPUs()) > len(r.gpus()) {
			return false
		}
	}
	return true
}
