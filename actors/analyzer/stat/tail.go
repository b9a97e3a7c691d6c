package stat

import (
	"math"

	"gonum.org/v1/gonum/mathext"
)

// NormalTail returns P(Z >= z) of the standard normal distribution.
func NormalTail(z float64) float64 { return 0.5 * math.Erfc(z/math.Sqrt2) }

// TwoSided returns P(|Z| >= |z|) of the standard normal distribution.
func TwoSided(z float64) float64 { return math.Erfc(math.Abs(z) / math.Sqrt2) }

// NormalQuantile returns the z with P(Z <= z) = p of the standard normal
// distribution.
func NormalQuantile(p float64) float64 { return -math.Sqrt2 * math.Erfcinv(2*p) }

// ChiSquareTail returns P(X >= x) of the chi-square distribution with df
// degrees of freedom: the regularized upper incomplete gamma function
// Q(df/2, x/2).
func ChiSquareTail(x, df float64) float64 {
	if x <= 0 || df <= 0 {
		return 1
	}
	return mathext.GammaIncRegComp(df/2, x/2)
}

// BinomialTail returns P(X >= k) of n trials with probability p each: the
// regularized incomplete beta function I_p(k, n-k+1). n and k need not be
// whole.
func BinomialTail(k, n, p float64) float64 {
	switch {
	case k <= 0:
		return 1
	case k > n, p <= 0:
		return 0
	case p >= 1:
		return 1
	}
	return mathext.RegIncBeta(k, n-k+1, p)
}

// BetaBinomialTails returns P(X >= k) and P(X <= k), where X is the number of successes in n trials whose common
// success probability is drawn from Beta(a, b).
func BetaBinomialTails(k, n int, a, b float64) (upper, lower float64) {
	if n <= 0 || a <= 0 || b <= 0 {
		return 1, 1
	}
	lg := func(x float64) float64 { v, _ := math.Lgamma(x); return v }
	norm := lg(float64(n)+1) + lg(a+b) - lg(a) - lg(b) - lg(float64(n)+a+b)
	for i := 0; i <= n; i++ {
		x := float64(i)
		p := math.Exp(norm - lg(x+1) - lg(float64(n)-x+1) + lg(x+a) + lg(float64(n)-x+b))
		if i >= k {
			upper += p
		}
		if i <= k {
			lower += p
		}
	}
	return min(1, upper), min(1, lower)
}
