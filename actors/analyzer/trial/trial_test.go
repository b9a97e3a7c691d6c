package trial

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/score"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// trialOf runs the trial with n entities for each fault. For n = 10 it equals [Run]. For a smaller n, the number of
// fault-free entities shrinks in proportion.
func trialOf(n int) Result {
	if n == 10 {
		return Run(1, 0.3)
	}
	c := Stream(1, 0.3)
	c.Entities = entities * n / 10
	c.Overlays = slices.DeleteFunc(c.Overlays, func(o generate.Overlay) bool { return o.Entity%10 >= n })
	for i, o := range c.Overlays {
		c.Overlays[i].Entity = o.Entity/10*n + o.Entity%10
	}
	r := &run{analyzer: analyzer.New(analyzer.Config{}), truth: map[string]string{}, doubled: map[string]int{}, missing: map[string]float64{}, late: map[string]bool{}}
	for e := range c.Events() {
		if r.start.IsZero() {
			r.start = e.At.Truncate(day)
		}
		r.event(e)
	}
	r.judge(r.analyzer.Advance(r.start.Add((days + 1) * day)))
	result := r.finish()
	result.PerThousand *= entities / float64(c.Entities) // finish assumes the full number of entities
	return result
}

// proves E-4, E-7: on a generated month the analyzer keeps to its bound on false alarms, detects doubled durations in
// time, and reports the missing events.
func TestTrial(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	faulty := testenv.Count(2, 10)
	r := trialOf(faulty)
	if r.PerThousand > 1 {
		t.Errorf("%.2f false alarms per 1,000 key-days", r.PerThousand)
	}
	if r.InTime != r.Doubled || r.Doubled != faulty {
		t.Errorf("%d of %d doubled series found in time", r.InTime, r.Doubled)
	}
	if r.LatePrecision < 0.95 || r.LateFlagged < 10*faulty {
		t.Errorf("%d called late, %.3f of them rightly", r.LateFlagged, r.LatePrecision)
	}
	if r.MissingRecall != 1 || r.MissingMost > 1.501 || r.Missing < faulty {
		t.Errorf("%.3f of %d missing found, after %.2f times the 99 %% gap at most", r.MissingRecall, r.Missing, r.MissingMost)
	}
}

// proves E-7: the trials for the published benchmarks give reproducible results on seeded synthetic data.
func TestPublishedKinds(t *testing.T) {
	r := stat.NewRand(4)
	cases := make([]score.Case, 1200)
	for i := range cases {
		steps := "a b c"
		if r.Float64() < 0.2+0.5*float64(i/600) {
			steps = "a c b"
		}
		cases[i] = score.Case{ID: fmt.Sprint(i), Steps: strings.Fields(steps)}
	}
	changes := Drift(cases)
	if len(changes) != 1 || changes[0].Case < 560 || changes[0].Case > 640 {
		t.Errorf("%+v", changes)
	}
	odd := []score.Case{{ID: "odd", Steps: strings.Fields("a a a a a a a")}}
	for _, normal := range [][]score.Case{nil, cases[:500]} {
		v := Sequences(cases[:500], normal, odd, 10_000)
		plain := make([]score.Verdict, len(v))
		for i := range v {
			plain[i] = v[i].Verdict
		}
		if s := score.Sequences(plain); s.Frozen.Recall != 1 || s.FalseRate > 0.01 {
			t.Errorf("%+v", s)
		}
	}
	s := score.Series{Name: "x"}
	for i := range 1000 {
		x := 10 + r.Normal()
		if i >= 800 && i < 810 {
			x += 100
		}
		s.Times, s.Values = append(s.Times, time.Unix(int64(i)*300, 0).UTC()), append(s.Values, x)
	}
	set := []score.Series{s}
	found := NAB(set)
	if !slices.ContainsFunc(found, func(d Detection) bool { return d.At.Equal(s.Times[800]) || d.At.Equal(s.Times[801]) }) || len(set[0].Scores) != 1000 {
		t.Errorf("%+v", found)
	}
}
