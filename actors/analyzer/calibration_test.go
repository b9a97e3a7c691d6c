package analyzer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// claims returns cases whose steps are drawn, each by the one before it: they branch, repeat
// and end early, and always as likely. Beside them are checks of which four in a hundred fail.
func claims(seed uint64, from time.Time, days int) (all []Observation) {
	r := stat.NewRand(seed)
	next := map[string][]string{"": {"filed"}, "filed": {"checked", "checked", "checked", "asked"}, "asked": {"answered"}, "answered": {"checked", "checked", "asked"},
		"checked": {"paid", "paid", "paid", "paid", "refused", "asked", "checked"}, "refused": {"", "", "filed"}, "paid": {""}}
	for i := range days * 40 {
		at := from.Add(time.Duration(i) * 36 * time.Minute)
		for step := ""; ; {
			if step = next[step][r.IntN(len(next[step]))]; step == "" {
				all[len(all)-1].Last = true
				break
			}
			all = append(all, Observation{Entity: "claim:" + fmt.Sprint(i), Step: step, Case: fmt.Sprint("claim/", i), At: at})
			at = at.Add(time.Duration(math.Exp(r.Normal()/2) * float64(time.Hour)))
		}
	}
	for i := range days * 24 * 12 {
		o := Observation{Entity: fmt.Sprint("desk:", i%4), Step: "check", Case: fmt.Sprint("check/", i), Alone: true, At: from.Add(time.Duration(i) * 5 * time.Minute), Outcome: "succeeded"}
		if r.Float64() < 0.04 {
			o.Outcome = "failed"
		}
		all = append(all, o)
	}
	return all
}

// proves E-4: a bit is a bit in every channel. Where nothing changes, b bits and more are said of at most
// 2^-b of the things that are looked at, within what so many scatter by chance.
func TestBitsAreCalibrated(t *testing.T) {
	testenv.SkipUnderRace(t)
	const learned = 28
	days := testenv.Count(42, 70)
	tries, beyond := map[string]int{}, map[string]*[stat.MaxBits + 1]int{}
	for seed := range uint64(1) {
		firm := generate.Firm{Seed: seed + 1, Days: days}
		var all []Observation
		for e := range firm.Events() {
			all = append(all, Observation{Entity: e.Entity, Step: e.Step, Case: e.Case, At: e.At, Timed: e.Took > 0, Latency: e.Took, Value: e.Value, Valued: e.Valued})
		}
		begin := all[0].At.Truncate(24 * time.Hour)
		all = append(all, claims(seed+11, begin, days)...)
		slices.SortStableFunc(all, func(x, y Observation) int { return cmp.Or(x.At.Compare(y.At), cmp.Compare(x.Entity, y.Entity)) })
		a := New(Config{})
		for _, o := range all {
			if a.tried == nil && o.At.Sub(begin) >= learned*24*time.Hour {
				a.tried = func(channel string, p float64) {
					if tries[channel]++; beyond[channel] == nil {
						beyond[channel] = new([stat.MaxBits + 1]int)
					}
					for b := range int(stat.Surprisal(p)+1e-9) + 1 {
						beyond[channel][b]++
					}
				}
			}
			a.Observe(o, o.At)
			a.Advance(o.At)
		}
	}
	for _, channel := range []string{windowed, Run, Outcome, Missing, Value, Transition, Sequence} {
		if tries[channel] < 200*(days-learned)/(70-learned) {
			t.Errorf("%s: only %d were looked at", channel, tries[channel])
			continue
		}
		line := ""
		for b := 3; b <= 20; b++ {
			is, allowed := float64(beyond[channel][b]), float64(tries[channel])*math.Exp2(-float64(b))
			if is > allowed+4*math.Sqrt(allowed)+2 {
				t.Errorf("%s: %.0f of %d have %d bits or more, by chance it is %.1f", channel, is, tries[channel], b, allowed)
			}
			if b%3 == 0 {
				line += fmt.Sprintf("  %2d: %5.0f of %7.1f", b, is, allowed)
			}
		}
		t.Logf("%-10s %6d%s", channel, tries[channel], line)
	}
}
