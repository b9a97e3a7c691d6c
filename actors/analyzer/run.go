package analyzer

import (
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Run is the channel of single runs: one took so much longer than all before it that it
// is told from them alone, without a window of others.
const Run = "run"

// runs is what is known of how long single runs of a series take.
type runs struct {
	took   baseline.Gaps
	limit  time.Duration // what is shorter is not looked at
	left   int           // runs until the limit is taken anew
	streak streak
	long   int       // runs that were too long since opened
	opened time.Time // since when they have been too long; zero: they are not
	usual  int       // in a row, since
}

// streak is the long runs in a row of a series that runs rarely. They teach only once a
// usual run follows: else the first would hide the others.
type streak struct {
	took    []time.Duration
	counted float64   // those that count as independent
	sum     float64   // of -ln p of these
	at      time.Time // of the last of these
}

const (
	// rareRuns a day are too few for windows to find a change in time.
	rareRuns = 12
	// maxStreak bounds a streak.
	maxStreak = 16
)

// add adds a run of the probability p, and returns that of the streak, by Fisher's method.
// Runs within an hour share their circumstances, and count once.
func (s *streak) add(o *Observation, e *baseline.Expectation, p float64) float64 {
	s.took = append(s.took, o.Latency)
	if o.At.Sub(s.at) < time.Hour {
		return p
	}
	s.counted, s.sum, s.at = s.counted+1, s.sum-math.Log(max(p, e.Again(o.Latency, s.counted+1))), o.At
	return min(p, s.counted*stat.ChiSquareTail(2*s.sum, 2*s.counted))
}

// learn lets a run teach, and the streak before it.
func (r *runs) learn(o *Observation) {
	for _, took := range r.streak.took {
		r.took.Learn(o.At, took)
	}
	r.streak = streak{}
	r.took.Learn(o.At, o.Latency)
}

// fewRuns is how many must be known before another is compared with them.
const fewRuns = 8

// run compares a run that says how long it took with those before it. One that was too
// long teaches nothing, where runs are rare; it is over when three in a row are not, or
// one after a single rare one.
func (a *Analyzer) run(o *Observation, s *series) {
	if s.runs == nil {
		s.runs = new(runs)
	}
	r := s.runs
	if s.deviating() && r.opened.IsZero() {
		return // that is said of its windows, and teaches nothing
	}
	rare := r.took.PerDay(o.At) <= rareRuns
	if !r.opened.IsZero() && o.At.Sub(r.opened) >= a.config.Adopt {
		a.runEnded(s, o.At, EndedAdopted)
		*r = runs{}
	}
	if r.left--; r.left < 0 {
		n := r.took.Continued()
		r.left, r.limit = int(n/50), 0
		if n >= fewRuns {
			r.limit = r.took.Quantile(0.95)
		}
	}
	if r.limit == 0 || o.Latency <= r.limit {
		if r.limit > 0 {
			a.try(Run, 1)
		}
		r.learn(o)
		if r.usual++; !r.opened.IsZero() && (rare && r.usual >= r.long || r.usual >= cleanWindows) {
			a.runEnded(s, o.At, EndedNormal)
		}
		return
	}
	a.longRun(o, s, rare)
}

// longRun judges a run that took longer than 95 % of those before it.
func (a *Analyzer) longRun(o *Observation, s *series, rare bool) {
	r := s.runs
	e := r.took.Expectation()
	p, chance := max(e.Surprise(o.Latency), r.took.Doubt(o.Latency)), a.chanceAt(r.took.PerDay(o.At))
	r.usual, r.long = 0, r.long+1
	switch material := o.Latency > e.P50+e.P50/4; {
	case rare && !r.opened.IsZero():
	case rare && material && len(r.streak.took) < maxStreak:
		p = r.streak.add(o, &e, p)
	default:
		r.learn(o)
	}
	a.try(Run, p)
	if p > chance || !r.opened.IsZero() {
		return
	}
	r.opened, r.long, r.streak = o.At, max(1, len(r.streak.took)), streak{}
	a.open++
	took := "it took"
	if r.long > 1 {
		took = fmt.Sprintf("%d long runs in a row, the last took", r.long)
	}
	d := Deviation{Entity: s.name(), Step: s.step, Channel: Run, Direction: "slower", At: o.At, From: o.At, To: o.At,
		Bits: surprisal(p), P: p, Limit: chance, Bounded: true, N: e.N,
		Why: []string{fmt.Sprintf("slower: %s %s; half take up to %s, 99 %% up to %s", took, detect.Words(o.Latency), detect.Words(e.P50), detect.Words(e.P99))}}
	if o.Case != "" {
		d.Cases = []string{o.Case}
	}
	a.found = append(a.found, d)
}

func (a *Analyzer) runEnded(s *series, at time.Time, how string) {
	a.ended = append(a.ended, Ended{Entity: s.name(), Step: s.step, Channel: Run, From: s.runs.opened, At: at, How: how})
	s.runs.opened = time.Time{}
	a.open--
}
