package peers

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// pace tracks how long one worker takes for one group of similar jobs (a [Work]). It is separate from work.samples,
// which all workers share, because there the many runs of a fast worker push out those of the others.
type pace struct {
	newest   [leastRuns]time.Duration // a ring buffer
	runs     int
	shortest time.Duration // the shortest of all runs
	command  time.Duration // the shortest of all runs, without their overhead
	ended    int64         // when the newest run ended, in Unix nanoseconds
	job      entropy.JobID // the job of the newest run
	number   uint64        // that job's number
	streak   int           // number of runs since the duration last dropped implausibly, or since the first run
	since    int64         // when the first run of the streak started
	hasty    bool          // its runs are implausibly short, so they are not learned as normal durations
}

const (
	// A run is implausibly short if another takes implausibleFactor times as long, or instantFactor times if the short
	// run ended almost instantly. The longer run must take at least leastReal.
	implausibleFactor = 50
	instantFactor     = 10
	instant           = 500 * time.Millisecond
	leastReal         = 2 * time.Second
	// unknownPace multiplies the time after which a job counts as stuck, if its worker has never finished a similar
	// job. The worker may simply be slower than the others.
	unknownPace = 10
)

func implausible(short, long time.Duration) bool {
	return long >= leastReal && (long/implausibleFactor >= short || short < instant && long/instantFactor >= short)
}

func (p *pace) add(x *sample) {
	if p.runs == 0 || x.took < p.shortest {
		p.shortest = x.took
	}
	if d := x.took - x.overhead; p.runs == 0 || d < p.command {
		p.command = d
	}
	if p.runs == 0 || !p.hasty && implausible(x.took, p.newest[(p.runs-1)%len(p.newest)]) {
		p.streak, p.since = 0, x.start
	}
	p.streak++
	p.newest[p.runs%len(p.newest)], p.ended = x.took, x.end()
	p.runs++
}

func (p *pace) longest() time.Duration { return slices.Max(p.newest[:]) }

func (p *pace) median() time.Duration {
	ring := p.newest
	known := ring[:min(p.runs, len(ring))]
	slices.Sort(known)
	return known[(len(known)-1)/2]
}

// paceOf returns the pace of the worker that ran x, creating it if necessary. It returns nil for the very first run of
// a job group, because most unnamed jobs run only once.
func (w *work) paceOf(x *sample) *pace {
	if w.paces == nil {
		if len(w.samples) == 0 {
			return nil
		}
		w.paces = make(map[entropy.WorkerID]*pace)
		for i := range w.samples {
			w.paceOf(&w.samples[i]).add(&w.samples[i])
		}
	}
	if w.paces[x.worker] == nil {
		w.paces[x.worker] = new(pace)
	}
	return w.paces[x.worker]
}

// findHasty raises an alarm about each worker that finishes the jobs of group k implausibly fast, compared with most
// other workers. Attempts that still run count from when heartbeats showed their command running.
func (m *Monitor) findHasty(k Work, w *work, running []*attempt, now time.Time) {
	ages := make(map[entropy.WorkerID]time.Duration)
	oldest := time.Duration(0)
	for _, a := range running {
		ages[a.worker] = max(ages[a.worker], now.Sub(a.started))
		// Count from the assignment, because a broken worker can empty the queue while its peers fetch their inputs.
		oldest = max(oldest, now.Sub(cmp.Or(attemptOf(a.job, a.id).AssignedAt, a.started)))
	}
	partial := append(m.confirmedRuns(running, now), w.partial...)
	for id, p := range w.paces {
		if p.hasty || p.runs < leastRuns || !implausible(p.longest(), oldest) || implausible(p.longest(), ages[id]) {
			continue
		}
		between := func(x sample) bool { return x.worker != id && x.start > p.since && x.start < p.ended }
		if p.ended < now.Add(-oldest).UnixNano() && !slices.ContainsFunc(w.samples, between) {
			// All its short runs predate the long ones, so the jobs themselves may have become longer.
			continue
		}
		bounds, confirmed := lowerBounds(partial, id, p.since)
		if others, runs := w.othersTake(id, bounds); runs+confirmed >= 2 && implausible(p.longest(), others) {
			m.markHasty(k, w, id, others, runs+confirmed, now)
		}
	}
}

// markHasty discards a worker's short runs of the job group k and raises the alarm. It reports false if they were
// adopted as normal.
func (m *Monitor) markHasty(k Work, w *work, id entropy.WorkerID, others time.Duration, runs int, now time.Time) bool {
	s, p := m.seat(k.Tenant, id, now), w.paces[id]
	if slices.Contains(s.adopted.Fast, k) {
		return false
	}
	p.hasty, w.stale = true, MaxRuns
	w.samples = slices.DeleteFunc(w.samples, func(x sample) bool { return x.worker == id && implausible(x.took, others) })
	m.foundHasty(s, k, p, others, runs, now)
	return true
}

// othersTake returns a lower bound on how long these jobs take on most workers other than the given one. It also
// returns the number of finished runs that the bound is based on.
func (w *work) othersTake(except entropy.WorkerID, ages map[entropy.WorkerID]time.Duration) (_ time.Duration, runs int) {
	var all []time.Duration
	for id, p := range w.paces {
		if id != except && !p.hasty {
			all, runs = append(all, p.command), runs+p.runs
		}
	}
	for id, age := range ages {
		if w.paces[id] == nil {
			all = append(all, age)
		}
	}
	if len(all) == 0 {
		return 0, 0
	}
	slices.Sort(all)
	return all[(len(all)-1)/2], runs
}
