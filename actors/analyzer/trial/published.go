package trial

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/forecast"
	"github.com/entropy-fabric/entropy/actors/analyzer/score"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// Detection is a row of a series at which an alarm was given.
type Detection struct {
	Series   string    `json:"series"`
	At       time.Time `json:"at"`
	Value    float64   `json:"value"`
	Expected float64   `json:"expected"`
}

// NAB runs the numeric detector on each series, and returns its alarms and hints after the probation period. It sets
// Scores to 1 for those and 0 otherwise, so that the detector's own threshold applies, not one tuned on the set.
func NAB(set []score.Series) []Detection {
	var all []Detection
	for i := range set {
		s := &set[i]
		d := &forecast.Detector{Hold: 21 * day}
		s.Scores = make([]float64, len(s.Values))
		for row, x := range s.Values {
			event, miss := d.Observe(s.Times[row], x)
			if event != forecast.Alarm && event != forecast.Hint {
				continue
			}
			s.Scores[row] = 1
			if row >= score.Probation(len(s.Values)) {
				all = append(all, Detection{s.Name, s.Times[row], x, miss.Expected})
			}
		}
	}
	return all
}

// Drift runs the production drift detector on a log's cases and returns the changes that it finds.
func Drift(cases []score.Case) []sequence.Change {
	d := sequence.NewDrift(sequence.DriftConfig{})
	var changes []sequence.Change
	for _, c := range cases {
		if change := d.Observe(c.Steps); change != nil {
			changes = append(changes, *change)
		}
	}
	if change := d.Flush(); change != nil {
		changes = append(changes, *change)
	}
	return changes
}

// Verdict is the result of a [sequence.Judge] for one case.
type Verdict struct {
	score.Verdict
	Case score.Case
	Why  sequence.CaseSurprise
}

// Sequences trains a [sequence.Judge] on the training cases and scores the normal and abnormal ones.
//
// If no normal cases are given, it uses cross-validation instead. Each fold's model scores the training cases that it
// did not learn, and a share of the abnormal cases. The normals argument is the number of normal cases that the
// training cases stand for, and sets their total weight.
func Sequences(train, normal, abnormal []score.Case, normals int) []Verdict {
	judge, parts := sequence.CrossValidate(sequence.Config{}, steps(train))
	var all []Verdict
	say := func(j *sequence.Judge, c score.Case, abnormal bool, weight float64) {
		all = append(all, Verdict{score.Verdict{Excess: j.Excess(c.Steps), Abnormal: abnormal, Weight: weight}, c, j.Model.Case(c.Steps)})
	}
	if len(normal) > 0 {
		for _, c := range abnormal {
			say(judge, c, true, 1)
		}
		for _, c := range normal {
			say(judge, c, false, 1)
		}
		return all
	}
	for i, c := range abnormal {
		say(&parts[i%len(parts)].Judge, c, true, 1)
	}
	for k := range parts {
		for _, s := range parts[k].Cases {
			say(&parts[k].Judge, score.Case{Steps: s}, false, float64(normals)/float64(len(train)))
		}
	}
	return all
}

func steps(cases []score.Case) [][]string {
	all := make([][]string, len(cases))
	for i, c := range cases {
		all[i] = c.Steps
	}
	return all
}
