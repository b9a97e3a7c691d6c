package stat

import (
	"math"
	"slices"
)

// Median returns the median of values, or 0 if there are none. It does not modify values.
func Median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	s := slices.Clone(values)
	slices.Sort(s)
	return middle(s)
}

// MedianMAD returns the median of values, and 1.4826 times their median absolute deviation. For normally distributed
// values, the second result estimates the standard deviation. A few outliers, such as anomalous windows, barely affect
// either result (Hampel 1974).
func MedianMAD(values []float64) (median, scale float64) {
	if len(values) == 0 {
		return 0, 0
	}
	s := slices.Clone(values)
	slices.Sort(s)
	median = middle(s)
	for i, v := range s {
		s[i] = math.Abs(v - median)
	}
	slices.Sort(s)
	return median, 1.4826 * middle(s)
}

func middle(sorted []float64) float64 {
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}
