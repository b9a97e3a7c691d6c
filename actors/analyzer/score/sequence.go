package score

import (
	"slices"
)

// Verdict is a detector's result for one case. Excess is its score minus the detector's fixed threshold; a positive
// value flags the case. Abnormal is the true label, and Weight the number of cases that the verdict represents.
type Verdict struct {
	Excess   float64
	Abnormal bool
	Weight   float64
}

// SequenceResult holds a detector's accuracy on a set of cases.
type SequenceResult struct {
	Frozen    Rates   `json:"frozen"`    // accuracy at the threshold that was learned from normal cases alone
	Best      Rates   `json:"best"`      // accuracy at the best threshold in hindsight, which several publications report
	BestLimit float64 `json:"bestLimit"` // that threshold, in bits above the learned one
	FalseRate float64 `json:"falseRate"` // share of the normal cases that the learned threshold flags as abnormal
}

// Sequences scores verdicts by precision, recall and F1 over cases.
func Sequences(verdicts []Verdict) SequenceResult {
	v := slices.Clone(verdicts)
	slices.SortStableFunc(v, func(a, b Verdict) int { return cmpFloat(b.Excess, a.Excess) })
	var abnormal, normal float64
	for _, x := range v {
		if x.Abnormal {
			abnormal += x.Weight
		} else {
			normal += x.Weight
		}
	}
	var r SequenceResult
	r.Frozen, r.Best = NewRates(0, 0, abnormal), NewRates(0, 0, abnormal)
	var tp, fp float64
	for i, x := range v {
		if x.Abnormal {
			tp += x.Weight
		} else {
			fp += x.Weight
		}
		if i+1 < len(v) && v[i+1].Excess == x.Excess {
			continue
		}
		now := NewRates(tp, fp, abnormal-tp)
		if x.Excess > 0 {
			r.Frozen = now
		}
		if now.F1 > r.Best.F1 {
			r.Best, r.BestLimit = now, x.Excess
		}
	}
	if normal > 0 {
		r.FalseRate = r.Frozen.FP / normal
	}
	return r
}
