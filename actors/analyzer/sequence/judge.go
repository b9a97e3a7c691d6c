package sequence

import (
	"math"
	"slices"
)

// FalseAlarms is the share of normal cases that a Judge may call abnormal: one
// in a thousand.
const FalseAlarms = 0.001

// folds is the number of cross-validation folds.
const folds = 10

// Judge classifies cases as normal or abnormal after training on normal cases only. A case has three scores: its most
// surprising transition, its most surprising step count, and the mean surprisal of its transitions.
//
// Each threshold is set so that FalseAlarms/3 of the held-out normal cases exceed it. If the training set is too small
// to measure so low a rate, the threshold is the highest score seen, plus one bit for each doubling that the set would
// need. Neither the thresholds nor the rate are tuned on test data.
type Judge struct {
	Model  *Model
	limits [3]float64
}

// meanScale is the increase in a case's mean bits per event that counts as one bit of evidence.
const meanScale = 0.1

var scales = [3]float64{1, 1, meanScale}

func (c CaseSurprise) channels() [3]float64 { return [3]float64{c.Order, c.Count, c.Mean} }

// HeldOut is a judge trained on all folds but one.
type HeldOut struct {
	Judge
	Cases [][]string // the held-out fold
}

// CrossValidate returns a judge trained on all the normal cases, and one per fold trained without that fold. All share
// the same thresholds. The held-out judges estimate the false alarm rate when no other normal cases are available.
func CrossValidate(c Config, normal [][]string) (*Judge, []HeldOut) {
	all := &Judge{Model: New(c)}
	parts := make([]HeldOut, folds)
	for k := range parts {
		parts[k].Model = New(c)
	}
	for i, steps := range normal {
		all.Model.LearnCase(steps)
		for k := range parts {
			if i%folds == k {
				parts[k].Cases = append(parts[k].Cases, steps)
			} else {
				parts[k].Model.LearnCase(steps)
			}
		}
	}
	var held [3][]float64
	for _, p := range parts {
		for _, steps := range p.Cases {
			for ch, v := range p.Model.Case(steps).channels() {
				held[ch] = append(held[ch], v)
			}
		}
	}
	for ch := range held {
		all.limits[ch] = limit(held[ch], FalseAlarms/float64(len(held)), scales[ch])
	}
	for k := range parts {
		parts[k].limits = all.limits
	}
	return all, parts
}

// limit returns the threshold that the given fraction (rate) of the values exceeds. It extrapolates if there are too
// few values.
func limit(values []float64, rate, scale float64) float64 {
	if len(values) == 0 {
		return math.Inf(1)
	}
	slices.Sort(values)
	beyond := rate * float64(len(values))
	top := values[len(values)-1-min(len(values)-1, int(beyond))]
	if beyond < 1 {
		top -= scale * math.Log2(beyond)
	}
	return top
}

// Excess returns the largest margin, in bits, by which one of a case's scores exceeds its threshold. A positive result
// means that the case is abnormal.
func (j *Judge) Excess(steps []string) float64 {
	excess := math.Inf(-1)
	for ch, v := range j.Model.Case(steps).channels() {
		excess = max(excess, (v-j.limits[ch])/scales[ch])
	}
	return excess
}
