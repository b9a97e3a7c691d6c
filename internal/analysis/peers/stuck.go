package peers

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
)

// attempt is a running attempt.
type attempt struct {
	job         *entropy.Job
	id          entropy.AssignmentID
	worker      entropy.WorkerID
	started     time.Time
	key         Work
	stuck       *alarm
	adopted     bool // a person has accepted the attempt's long duration as normal
	seen        Observation
	lastOutside time.Time // the last time at which its command was not known to be running, or zero

	record    *record // nil if the attempt cannot be compared with other workers
	evidence  *outcome
	outlasted bool // it has run clearly longer than recent failed attempts on its worker
}

const (
	// A job counts as stuck only after it has run for at least stuckFactor times the median of the earlier runs, and
	// for at least leastStuck. There must be at least leastRuns earlier runs.
	leastRuns   = 5
	stuckFactor = 3
	leastStuck  = 10 * time.Second
	// stuckZ is the z-score, in a log-normal model, beyond which an attempt counts as stuck. Real durations have a
	// heavier tail than the model, so an alarm takes its p-value from norm.chance instead.
	stuckZ = 5.6
	// crowd is the number of running members at which an array with no finished member gets the benefit of the doubt.
	// Its jobs may simply take longer than earlier ones with the same name, so overdue members are not restarted.
	crowd = 3
)

// batch identifies jobs that are judged together: the members of one array, or the jobs of a [Work] that are in no array.
type batch struct {
	Work
	array entropy.JobID
}

// norm describes the normal duration of a batch's runs, and how its running attempts compare with that.
type norm struct {
	usual, limit time.Duration // the median, and the time until a job is stuck (0 with too few runs)
	work         *work
	runs         int
	own          int // how many of those runs belong to this batch
	longest      time.Duration
	beyond       []*attempt // attempts that have shown no progress for longer than the longest earlier run took
	running      []*attempt
	young        []*attempt // attempts that are too new to be stuck or have just ended, used only to detect implausibly fast workers
	overdue      []*attempt
	alarmed      int
	heavier      bool // the array's jobs may just be longer than usual: several run, and none has finished
	biased       bool // so far only the short runs may have finished, so the limit is too low
}

// normOf computes the usual duration of a job group, and the limit beyond which an attempt is stuck. It fits a
// log-normal distribution to the durations, and sets the limit at the Student's t quantile that corresponds to stuckZ
// (by Bailey's approximation, 1980). With few runs, the limit is therefore very high.
func normOf(w *work, array entropy.JobID) *norm {
	all := w.durations(array, leastRuns)
	x := &norm{work: w, runs: len(all)}
	if len(all) < leastRuns {
		return x
	}
	var own []time.Duration
	for i := range w.samples {
		if w.samples[i].array == array {
			own = append(own, w.samples[i].took)
		}
	}
	x.own = len(own)
	if x.usual = all[len(all)/2]; len(all) >= 20 {
		all = all[:len(all)-1] // drop the longest run, so that one past hang does not hide the next
	}
	// A few runs that ended very early must not inflate the spread. Take the larger of two estimates that ignore them: one
	// from the runs above the median, and one from the lower quartile, which lies 0.674 standard deviations below the median.
	var squares float64
	upper := all[len(all)/2:]
	for _, d := range upper {
		squares += math.Pow(math.Log(float64(d)/float64(x.usual)), 2)
	}
	spread := max(math.Sqrt(squares/float64(len(upper))), math.Log(float64(x.usual)/float64(all[len(all)/4]))/0.674)
	n := float64(len(all))
	student := math.Sqrt(n * (math.Exp(stuckZ*stuckZ*(n-1.5)/((n-1)*(n-1))) - 1))
	factor := math.Exp(min(student*spread, math.Log(1000)))
	limit := min(max(factor, stuckFactor)*float64(x.usual), float64(actions.MaxTTL))
	x.limit = max(time.Duration(limit), time.Duration(margin*float64(all[len(all)-1])), leastStuck)
	if x.longest = all[len(all)-1]; x.own > 0 && x.own < leastRuns { // this array's jobs may take longer than those of earlier arrays
		x.limit = max(x.limit, stuckFactor*slices.Min(own))
	}
	return x
}

// active returns when the attempt last showed progress: its start, its newest checkpoint, or a report.
func (a *attempt) active() time.Time {
	at := a.started
	if a.seen.Moved.After(at) {
		at = a.seen.Moved
	}
	if c := a.job.Checkpoints; len(c) > 0 && c[len(c)-1].At.After(at) {
		return c[len(c)-1].At
	}
	return at
}

// Observation is what heartbeats have shown of a running attempt.
type Observation struct {
	Fresh          bool          // none of the attempt's hosts has an overdue heartbeat
	Moved          time.Time     // when the attempt last made progress, or zero
	Stalled        time.Duration // how long it was seen without progress, beyond its usual pauses
	NoRhythm       bool          // it has reported progress, but too few times to tell its usual pauses
	OutsideCommand bool          // no host reports its command running, for example during setup or the upload of results
}

// RequireHeartbeats makes the monitor count an attempt as stalled only for as long as heartbeats confirm it; see
// [Monitor.Observe]. Without this call, as in a simulation, all time since the last progress counts.
func (m *Monitor) RequireHeartbeats() { m.watched = true }

// Observe replaces what is known about a running attempt.
func (m *Monitor) Observe(job entropy.JobID, id entropy.AssignmentID, o Observation) {
	if a := m.running[job]; a != nil && a.id == id {
		a.seen = o
	}
}

// stalled returns how long an attempt is known to have made no progress.
func (m *Monitor) stalled(a *attempt, now time.Time) time.Duration {
	switch elapsed := now.Sub(a.active()); {
	case !m.watched:
		return elapsed
	case a.seen.Fresh:
		return min(elapsed, a.seen.Stalled)
	}
	return 0
}

func (x *norm) mayRestart(a *attempt) bool {
	return a.job.MayRestartStuck() && !x.heavier && !a.seen.NoRhythm
}

// findStuck raises an alarm for each attempt that has passed its limit.
func (m *Monitor) findStuck(now time.Time) {
	norms := make(map[batch]*norm)
	normFor := func(a *attempt) *norm {
		b := batch{a.key, arrayOf(a.job)}
		if norms[b] == nil {
			norms[b] = normOf(m.works.recall(a.key), b.array)
		}
		return norms[b]
	}
	for _, a := range m.justEnded {
		x := normFor(a)
		x.young = append(x.young, a)
	}
	m.justEnded = nil
	for _, a := range m.running {
		if now.Sub(a.started) < leastReal || openEnded(a.job) {
			continue
		}
		x := normFor(a)
		if now.Sub(a.started) < leastStuck/2 {
			x.young = append(x.young, a)
		} else if x.running = append(x.running, a); now.Sub(a.active()) > x.longest {
			x.beyond = append(x.beyond, a)
		}
	}
	for b, x := range norms {
		if m.findHasty(b.Work, x.work, append(x.young, x.running...), now); len(x.work.samples) < leastRuns {
			x.limit = 0
		}
		x.heavier = b.array != "" && x.own == 0 && x.limit > 0 && len(m.members(b.array)) >= crowd
		x.biased = x.onlyShortRunsEnded(b.array)
		m.review(x, now)
		if len(x.overdue) > 0 {
			m.raiseStuck(x, now)
		}
	}
}

// onlyShortRunsEnded reports whether the finished runs may understate the usual duration. When many jobs start together, the
// short ones finish first, so the rest look overdue. Runs that ended before the long attempts began have no such bias.
func (x *norm) onlyShortRunsEnded(array entropy.JobID) bool {
	if len(x.beyond) < 2 || 4*len(x.beyond) <= x.runs {
		return false
	}
	oldest := slices.MinFunc(x.beyond, func(a, b *attempt) int { return a.started.Compare(b.started) })
	earlier := 0
	for i := range x.work.samples {
		if s := &x.work.samples[i]; (x.own == 0 || s.array == array) && s.end() < oldest.started.UnixNano() {
			earlier++
		}
	}
	return earlier < leastRuns
}

// review finds the overdue attempts of a batch, and ends the alarms of those that have made progress.
func (m *Monitor) review(x *norm, now time.Time) {
	limit := float64(x.limit)
	if x.biased {
		limit *= 10
	}
	for _, a := range x.running {
		late := limit > 0 && float64(m.stalled(a, now)) > limit*x.patience(a)
		due := late && !a.adopted && !a.job.CancelRequested && !a.job.PreemptRequested
		switch {
		case a.stuck != nil && a.active().After(a.stuck.raised):
			m.end(&a.stuck, endedNormal, "it made progress", now)
		case a.stuck != nil:
			x.alarmed++
			if x.limit > 0 {
				a.stuck.Why = x.why(a, now)
			}
			if due {
				m.repeatStuck(x, a, now)
			}
		case due:
			x.overdue = append(x.overdue, a)
		}
	}
}

// repeatStuck raises a stuck job's alarm again if the job may be restarted but has not been. That happens if the alarm
// was muted, or the rules were blocked after too many actions. The pause between repeats starts at x.limit and doubles,
// up to repeatInterval.
func (m *Monitor) repeatStuck(x *norm, a *attempt, now time.Time) {
	pause := min(min(x.limit, repeatInterval)<<min(a.stuck.times-1, 10), repeatInterval)
	if x.mayRestart(a) && (!a.stuck.restart || now.Sub(a.stuck.raised) >= pause) {
		a.stuck.restart = true
		m.raise(a.stuck, now)
	}
}

func (x *norm) why(a *attempt, now time.Time) string {
	why := fmt.Sprintf("it has run for %s on worker %s; it usually takes %s (%d runs)", rounded(now.Sub(a.started)), a.worker, rounded(x.usual), x.runs)
	if p := x.work.paces[a.worker]; p != nil && p.median() >= slowFactor*x.usual {
		why += fmt.Sprintf(", and %s on that worker", rounded(p.median()))
	}
	if x.heavier {
		why += "; no member of its array has finished yet"
	}
	if a.seen.NoRhythm && a.job.MayRestartStuck() {
		why += "; it is not restarted, because its progress reports are too few to tell when the next is due"
	}
	return why
}

// stuckOutcome describes how a stuck attempt ended. t may be nil.
func stuckOutcome(j *entropy.Job, t *entropy.Attempt) string {
	switch {
	case j.State.Terminal():
		return "it has ended as " + string(j.State)
	case t != nil && t.Stuck:
		return "it was stopped, and is being restarted"
	}
	return "the attempt has ended"
}

// patience returns the factor by which an attempt's limit is extended. The factor grows from the second restart on, so
// that a job which is merely long still finishes, and allows for a slow worker.
func (x *norm) patience(a *attempt) float64 {
	factor := math.Pow(4, float64(max(0, a.job.StuckRestarts()-1)))
	switch p := x.work.paces[a.worker]; {
	case p != nil:
		return factor * max(1, float64(p.median())/float64(x.usual))
	case len(x.running) == 1 && !a.job.MayRestartStuck() && x.usual >= instant:
		// Allow nothing for an unknown worker's speed: a mistake costs only one alarm, and no restart.
		return factor
	}
	return factor * unknownPace
}

// raiseStuck raises an alarm for each overdue attempt in x. The exception is an array with several members running and
// none finished. Its jobs may just take longer than those of earlier arrays with the same name, so it gets only one
// alarm and no restart.
func (m *Monitor) raiseStuck(x *norm, now time.Time) {
	slices.SortFunc(x.overdue, func(a, b *attempt) int { return cmp.Or(a.started.Compare(b.started), cmp.Compare(a.job.ID, b.job.ID)) })
	for _, a := range x.overdue {
		if x.heavier && x.alarmed > 0 {
			return
		}
		x.alarmed++
		p := x.chance()
		a.stuck = &alarm{Channel: analysis.ChannelStuck, Tenant: a.key.Tenant, Worker: a.worker, Job: a.job.ID, Why: x.why(a, now), from: a.active(),
			p: p, limit: p, n: x.runs, examples: []string{"job/" + string(a.job.ID)}, assignment: a.id, restart: x.mayRestart(a)}
		a.stuck.Label, a.stuck.name = labelOf(a.job), a.job.Spec.Name
		m.raise(a.stuck, now)
	}
}

// chance returns the probability that a healthy run is longer than all the known ones. Like the exact test for failing
// workers, it assumes nothing about the distribution, so the two kinds of alarm can be ranked together.
func (x *norm) chance() float64 { return 1 / float64(x.runs+1) }

// labelOf returns a job's number and name. An ID that a person chose stands in for a missing name.
func labelOf(j *entropy.Job) string {
	name := j.Spec.Name
	if name == "" && j.Number > 0 && len(j.ID) < uuidLength {
		name = string(j.ID)
	}
	return joblabel.Of(string(j.ID), j.Number, name)
}

const uuidLength = 36

// members returns the running members of an array.
func (m *Monitor) members(array entropy.JobID) (running []*attempt) {
	for _, a := range m.running {
		if arrayOf(a.job) == array {
			running = append(running, a)
		}
	}
	return running
}

// Stuck returns the evidence that a running job is stuck, or "". An open alarm is not enough
// if the job has since made progress, or its worker is silent.
func (m *Monitor) Stuck(id entropy.JobID) string {
	if a := m.running[id]; a != nil && a.stuck != nil && (a.seen.Fresh || !m.watched) && !a.active().After(a.stuck.raised) {
		return a.stuck.Why
	}
	return ""
}

func rounded(d time.Duration) time.Duration {
	if d < 10*time.Second {
		return d.Round(10 * time.Millisecond)
	}
	return d.Round(time.Second)
}
