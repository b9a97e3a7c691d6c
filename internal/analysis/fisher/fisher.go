// Package fisher implements Fisher's exact test.
package fisher

import "math"

// Exact returns the one-sided p-value for a group with a hits in n trials, against one with b hits in m trials. That is
// the probability that chance alone puts at least that many of the hits in the first group.
func Exact(a, n, b, m int) (p float64) {
	all := logChoose(n+m, a+b)
	for k := a; k <= min(n, a+b); k++ {
		p += math.Exp(logChoose(n, k) + logChoose(m, a+b-k) - all)
	}
	return p
}

func logChoose(n, k int) float64 {
	all, _ := math.Lgamma(float64(n + 1))
	some, _ := math.Lgamma(float64(k + 1))
	rest, _ := math.Lgamma(float64(n - k + 1))
	return all - some - rest
}
