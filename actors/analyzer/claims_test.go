package analyzer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// facts is an alarm with the events that had arrived when it was raised.
type facts struct {
	Deviation
	before, since []Observation // the events of its step before From, and from From to To
	events        []Observation
	cases         map[string][]string // the steps of all cases
}

func factsOf(d Deviation, events []Observation) *facts {
	f := &facts{Deviation: d, events: events, cases: map[string][]string{}}
	for _, o := range events {
		switch f.cases[o.Case] = append(f.cases[o.Case], o.Step); {
		case o.Step != d.Step:
		case o.At.Before(d.From):
			f.before = append(f.before, o)
		case !o.At.After(d.To):
			f.since = append(f.since, o)
		}
	}
	return f
}

func (f *facts) newest() Observation { return f.since[len(f.since)-1] }

func (f *facts) lacking(all []Observation, step string) int {
	return countIf(all, func(o Observation) bool { return !slices.Contains(f.cases[o.Case], step) })
}

func (f *facts) occurrences(id string) int {
	return countIf(f.cases[id], func(s string) bool { return s == f.Step })
}

func (f *facts) casesWith(n int) (cases int) {
	for id := range f.cases {
		if f.occurrences(id) >= n {
			cases++
		}
	}
	return cases
}

func countIf[T any](all []T, is func(T) bool) int {
	return len(all) - len(slices.DeleteFunc(slices.Clone(all), is))
}

func failuresIn(all []Observation) int {
	return countIf(all, func(o Observation) bool { return o.Outcome != "ok" })
}

// roughly marks an expected duration that an alarm need only match approximately, because it comes from a histogram.
type roughly time.Duration

func quantileOf(all []Observation, q float64) roughly {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b Observation) int { return int(a.Latency - b.Latency) })
	return roughly(sorted[int(math.Ceil(q*float64(len(all))))-1].Latency)
}

// minute marks an expected time of day, in minutes. An alarm may be slightly off, because it interpolates between runs.
type minute int

func timeOfDay(all []Observation, q float64) minute {
	var minutes []minute
	for _, o := range all {
		minutes = append(minutes, minute(60*o.At.Hour()+o.At.Minute()))
	}
	slices.Sort(minutes)
	return minutes[int(q*float64(len(all)))]
}

// estimate marks an expected percentage that an alarm need only match approximately, because it comes from a sample.
type estimate float64

// shareOf returns how often one step is followed by another.
func shareOf(all []Observation, step, next string) estimate {
	var followed estimate
	for i, o := range all[1:] {
		if all[i].Step == step && o.Step == next {
			followed++
		}
	}
	return 100 * followed / estimate(countIf(all, func(o Observation) bool { return o.Step == step }))
}

func numberIn(s string) float64 {
	x, _ := strconv.ParseFloat(strings.TrimPrefix(s, "only "), 64) // "none" is 0
	return x
}

// agrees reports whether said, a fragment of an alarm's explanation, matches value. A bool value is the result of a
// check that the caller has already made.
func agrees(said string, value any) bool {
	switch v := value.(type) {
	case bool:
		return v
	case int:
		return numberIn(said) == float64(v)
	case time.Time:
		return said == v.Format("2 Jan 15:04")
	case time.Duration:
		return said == detect.Words(v)
	case minute:
		at, err := time.Parse("15:04", said)
		return err == nil && math.Abs(float64(60*at.Hour()+at.Minute()-int(v))) <= 2
	case estimate:
		return math.Abs(numberIn(said)-float64(v)) < 8
	case roughly:
		n, unit, _ := strings.Cut(said, " ")
		seconds := numberIn(n) * map[string]float64{"ms": 0.001, "s": 1, "min": 60, "h": 3600, "days": 86400}[unit]
		return math.Abs(math.Log(seconds/time.Duration(v).Seconds())) < math.Log(1.4)
	}
	return said == value
}

// The streams of the test have a run or a case every claimPeriod, and the steps of a case are claimGap apart.
const (
	claimPeriod = 10 * time.Minute
	claimGap    = 20 * time.Second
)

// sentences maps each template of an alarm's explanation, with # for its variable parts, to a function that computes
// the correct values of those parts from the events.
var sentences = map[string]func(f *facts, said []string) []any{
	"# runs in a row did not end well since #; all # before succeeded": func(f *facts, said []string) []any {
		return []any{failuresIn(f.since) == len(f.since) && agrees(said[0], len(f.since)), f.since[0].At, failuresIn(f.before) == 0 && agrees(said[2], len(f.before))}
	},
	"# runs in a row did not end well since #; # of the # before succeeded": func(f *facts, said []string) []any {
		return []any{failuresIn(f.since) == len(f.since) && agrees(said[0], len(f.since)), f.since[0].At, len(f.before) - failuresIn(f.before), len(f.before)}
	},
	"# runs in a row did not end well since #; none before succeeded": func(f *facts, said []string) []any {
		return []any{failuresIn(f.since) == len(f.since) && failuresIn(f.before) == len(f.before) && agrees(said[0], len(f.since)), f.since[0].At}
	},
	"# runs did not end well since #; # of the # before succeeded": func(f *facts, _ []string) []any {
		return []any{failuresIn(f.since), f.since[0].At, len(f.before) - failuresIn(f.before), len(f.before)}
	},
	"faster: it took # on #; usually #": func(f *facts, _ []string) []any {
		return []any{f.newest().Latency, f.newest().At, quantileOf(f.before, 0.5)}
	},
	"faster: # short runs in a row since #, the last took #; usually #": func(f *facts, _ []string) []any {
		return []any{len(f.since), f.since[0].At, f.newest().Latency, quantileOf(f.before, 0.5)}
	},
	"# of # did not end well (# %) since #, against # of the # before": func(f *facts, _ []string) []any {
		n := failuresIn(f.since)
		return []any{n, len(f.since), fmt.Sprintf("%.0f", 100*float64(n)/float64(len(f.since))), f.since[0].At, failuresIn(f.before), len(f.before)}
	},
	"# has not come again in #, since #; it usually comes every #": func(f *facts, _ []string) []any {
		return []any{f.Step, f.At.Sub(f.newest().At), f.newest().At, claimPeriod}
	},
	"slower: it took # on #; usually #, rarely over #": func(f *facts, _ []string) []any {
		return []any{f.newest().Latency, f.newest().At, quantileOf(f.before, 0.5), quantileOf(f.before, 0.99)}
	},
	"slower: # long runs in a row since #, the last took #; usually #, rarely over #": func(f *facts, _ []string) []any {
		return []any{len(f.since), f.since[0].At, f.newest().Latency, quantileOf(f.before, 0.5), quantileOf(f.before, 0.99)}
	},
	"slower: the median is now #, normally # (× #), since #": func(f *facts, said []string) []any {
		is, was := quantileOf(f.since, 0.5), quantileOf(f.before, 0.5)
		return []any{is, was, math.Abs(numberIn(said[2])*float64(was)/float64(is)-1) < 0.25, f.since[0].At}
	},
	"too high since #, # on # #; about # is usual then": func(f *facts, said []string) []any { return missedValue(f, said, 1) },
	"too low since #, # on # #; about # is usual then":  func(f *facts, said []string) []any { return missedValue(f, said, -1) },
	"too low since #, # on # #; it was about # just before": func(f *facts, said []string) []any {
		recent := numberIn(said[4])
		return append(missedValue(f, said, -1)[:4], recent > f.before[0].Value-20 && recent < f.since[0].Value)
	},
	"# came at #, as in # of the # other recent cases": func(f *facts, _ []string) []any {
		return []any{f.Step, f.newest().At, f.casesWith(1) - 1, len(f.cases) - 1}
	},
	"# came # in one case by #, as in # of the # other recent cases": func(f *facts, _ []string) []any {
		n := f.occurrences(f.Case())
		return []any{f.Step, times(n), f.newest().At, f.casesWith(n) - 1, len(f.cases) - 1}
	},
	"# cases in a row since # reached # without #; # of the # before did": func(f *facts, said []string) []any {
		watched := f.before[len(f.before)-int(numberIn(said[5])):]
		return []any{len(f.since), f.since[0].At, f.Step, f.lacking(f.since, said[3]) == len(f.since), f.lacking(watched, said[3]), len(watched) >= len(f.before)-1}
	},
	"# cases in a row since # ended without #; # of the # before did": func(f *facts, said []string) []any {
		ended := len(f.cases) - 1 // the newest has not been judged
		return []any{ended - len(f.before), monday.Add(time.Duration(len(f.before)) * claimPeriod), f.Step, 0, int(numberIn(said[4])) <= len(f.before)}
	},
	"# has not come in #, since #; half come within #, 99 % within #": func(f *facts, said []string) []any {
		return []any{!slices.Contains(f.cases[f.Case()], said[0]), f.At.Sub(f.since[0].At), f.since[0].At, roughly(claimGap), roughly(claimGap)}
	},
	"# cases in a row since # have waited over # for #; usually it takes #": func(f *facts, said []string) []any {
		return []any{len(f.since), f.since[0].At, f.At.Sub(f.newest().At), f.lacking(f.since, said[3]) == len(f.since), roughly(claimGap)}
	},
	"the schedule has moved to #, from #: # runs in a row since #": func(f *facts, _ []string) []any {
		return []any{timeOfDay(f.since, 0.5), timeOfDay(f.before, 0.5), len(f.since), f.since[0].At.Format("Mon 2 Jan")}
	},
	"# was due about # on #, on # (80 % of # earlier runs came from # to #), and has not come by #": func(f *facts, said []string) []any {
		day, runs := f.newest().At.AddDate(0, 0, 1), slices.Concat(f.before, f.since)
		pooled := said[3] == "the days it runs on"
		runs = slices.DeleteFunc(runs, func(o Observation) bool { return !pooled && o.At.Weekday() != day.Weekday() })
		return []any{f.Step, timeOfDay(runs, 0.5), day.Format("Mon 2 Jan"), pooled || said[3] == day.Weekday().String()+"s",
			len(runs), timeOfDay(runs, 0.1), timeOfDay(runs, 0.9), f.At.Format("15:04 on Mon 2 Jan")}
	},
	"the order of steps has changed since about #: # → # now in # % of the times, before in # % (the time and the shares are estimates)": func(f *facts, said []string) []any {
		change := monday.Add(driftCase * claimPeriod)
		i := slices.IndexFunc(f.events, func(o Observation) bool { return o.At.Equal(change) })
		return []any{agrees(said[0], f.From) && f.From.Sub(change).Abs() < 50*claimPeriod, true, true,
			shareOf(f.events[i:], said[1], said[2]), shareOf(f.events[:i], said[1], said[2])}
	},
	"in the case of #, # came after #, as in # of the # other recent cases; # was expected": func(f *facts, said []string) []any {
		followed := func(id, step string) bool { return strings.Contains(strings.Join(f.cases[id], " "), said[2]+" "+step) }
		same := countIf(f.before, func(o Observation) bool { return followed(o.Case, said[1]) })
		first := slices.IndexFunc(f.events, func(o Observation) bool { return o.Case == f.Case() })
		return []any{f.events[first].At, followed(f.Case(), said[1]), true, same, len(f.cases) - 1, followed("0", said[5])}
	},
}

// missedValue returns the facts of an alarm about values that lie above (1) or below (-1) the usual ones.
func missedValue(f *facts, said []string, side float64) []any {
	usual, newest := numberIn(said[4]), f.newest()
	first := slices.IndexFunc(f.since, func(o Observation) bool { return side*(o.Value-usual) > 0 })
	return []any{f.since[first].At, int(newest.Value), newest.At.Format("Mon"), newest.At, math.Abs(usual-f.before[0].Value) < 20}
}

// faultyRuns returns the runs of a job with one of four kinds of fault.
func faultyRuns(r *rand.Rand, fault int) (all []Observation) {
	at, rate, factor := monday, 0.0, 1.8+4*r.Float64()*r.Float64()
	for i := range 900 {
		at = at.Add(claimPeriod)
		o := Observation{Entity: "job:a", Step: "run", At: at}
		switch fault {
		case 0:
			if i%150 == 0 {
				rate = []float64{0, 0, 0.1, 0.5, 1}[r.IntN(5)]
			}
			if o.Outcome = "ok"; r.Float64() < rate {
				o.Outcome = []string{"failed", "timeout"}[r.IntN(2)]
			}
		case 1:
			if o.Timed, o.Latency = true, time.Duration(50+r.IntN(20))*time.Second; i >= 800 {
				o.Latency = time.Duration(factor * float64(o.Latency))
			}
		case 2:
			o.Valued, o.Value = true, float64(100+r.IntN(20)+i/890*int(200*factor)-i/895*5000+int(factor*100)%2*1e6)
		case 3:
			if all = append(all, slices.Repeat([]Observation{o}, r.IntN(5))...); i == 898 {
				at = at.Add(24 * time.Hour)
			}
		}
		all = append(all, o)
	}
	return all
}

// changedNights returns the runs of a nightly job, of which those after the healthy ones take factor times as long.
func changedNights(r *rand.Rand, healthy int, factor float64) (all []Observation) {
	for i := range healthy + 3 {
		o := Observation{Entity: "job:a", Step: "run", At: monday.AddDate(0, 0, i), Timed: true, Latency: time.Duration(50+r.IntN(20)) * time.Second}
		if i >= healthy {
			o.Latency = time.Duration(factor * float64(o.Latency))
		}
		all = append(all, o)
	}
	return all
}

// faultyCases returns cases of which the last few have one of five kinds of fault.
func faultyCases(r *rand.Rand, fault int) (all []Observation) {
	healthy := 600 + r.IntN(200)
	for i := range healthy + 8 {
		steps := "open write close"
		if i >= healthy {
			steps = []string{"open write loss close", "open write write close", "open close", "open write", "open write error"}[fault]
		}
		all = appendCase(all, i, strings.Fields(steps))
	}
	return all
}

// driftCase is the number of the case from which driftingCases mostly uses the step "write" instead of "read".
const driftCase = 600

func driftingCases(r *rand.Rand) (all []Observation) {
	shares := []float64{0.2 + 0.1*r.Float64(), 0.6 + 0.2*r.Float64()}
	for i := range 2 * driftCase {
		steps := []string{"open", "read", "close"}
		if r.Float64() < shares[i/driftCase] {
			steps[1] = "write"
		}
		all = appendCase(all, i, steps)
	}
	return all
}

func appendCase(all []Observation, i int, steps []string) []Observation {
	for k, step := range steps {
		at := monday.Add(time.Duration(i)*claimPeriod + time.Duration(k)*claimGap)
		all = append(all, Observation{Entity: "store:a", Step: step, Case: fmt.Sprint(i), At: at, Last: step == "close"})
	}
	return all
}

// movedRuns returns the runs of a job on weekdays, the last of which come hours later.
func movedRuns(r *rand.Rand) (all []Observation) {
	moved, hour, by := 7*(5+r.IntN(3))+1, 1+r.IntN(6), 4+r.IntN(4)
	for day := range moved + 4 {
		if at := monday.AddDate(0, 0, day).Add(time.Duration(60*(hour+day/moved*by)+r.IntN(6)) * time.Minute); day%7 < 5 {
			all = append(all, Observation{Entity: "job:a", Step: "run", At: at, Outcome: "ok"})
		}
	}
	return all
}

// checkClaims compares an alarm's sentence with the events, and returns its pattern.
func checkClaims(t *testing.T, seed int, f *facts) string {
	t.Helper()
	for pattern, values := range sentences {
		m := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), "#", "([^;]+?)") + "$").FindStringSubmatch(f.Why[0])
		if m == nil {
			continue
		}
		for i, want := 0, values(f, m[1:]); i < len(m)-1; i++ {
			if !agrees(m[i+1], want[i]) {
				t.Errorf("seed %d: %q states %q, but the events give %v", seed, f.Why[0], m[i+1], want[i])
			}
		}
		return pattern
	}
	t.Errorf("seed %d: nothing checks %q", seed, f.Why[0])
	return ""
}

// Every number, time and step in an alarm's sentence agrees with the events, and no alarm reports an improvement.
func TestAlarmsAreTrue(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	checked := map[string]bool{}
	for seed := range 136 {
		a, r := New(Config{}), rand.New(rand.NewPCG(uint64(seed), 0))
		events := faultyRuns(r, max(0, seed%6-2))
		switch {
		case seed >= 132:
			events = changedNights(r, []int{20, 90}[seed%2], []float64{0.02, 8}[seed/2%2])
		case seed >= 128:
			events = driftingCases(r)
		case seed >= 120:
			events = movedRuns(r)
		case seed < 20:
			events = faultyCases(r, seed%5)
		}
		var raised []Deviation
		check := func(found []Deviation, arrived int) {
			for _, d := range alarms(found) {
				raised = append(raised, d)
				f := factsOf(d, events[:arrived])
				if checked[checkClaims(t, seed, f)] = true; d.Channel == Outcome && (d.Direction != "worse" || failuresIn(f.since) == 0) {
					t.Errorf("seed %d: an improvement: %s", seed, d.Why)
				}
			}
		}
		for i, o := range events {
			check(a.Advance(o.At), i)
			a.Observe(o, o.At)
			check(a.Found(), i+1)
		}
		for _, d := range raised { // these faults last to the end
			if now := a.Present(d.Entity, d.Step, d.Channel); now != "" && d.Channel != Outcome {
				d.Why, d.To = []string{now}, events[len(events)-1].At
				checkClaims(t, seed, factsOf(d, events))
			}
		}
	}
	for pattern := range sentences {
		if !checked[pattern] {
			t.Errorf("no alarm says %q", pattern)
		}
	}
}
