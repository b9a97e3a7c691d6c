package study

import (
	"fmt"
	"math"
	"strings"
)

// Estimate is the mean of a metric over several runs, with the half-width of its 95% confidence interval.
type Estimate struct {
	Name       string
	Mean, Half float64
	Runs       int // runs that have a value; if 0, Mean and Half are 0 too
}

// student holds the 0.975 quantile of Student's t, indexed by degrees of freedom minus 1.
var student = []float64{12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306,
	2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
	2.080, 2.074, 2.069, 2.064, 2.060, 2.056, 2.052, 2.048, 2.045, 2.042}

// Estimates returns the mean and confidence interval of each metric, for runs that differ only in their seed. Each
// metric is averaged over the runs that have a value for it.
func Estimates(runs []Summary) (all []Estimate) {
	for _, f := range figures {
		var values []float64
		for i := range runs {
			if runs[i].has(f.name) {
				values = append(values, f.of(&runs[i]))
			}
		}
		all = append(all, meanOf(f.name, values))
	}
	return all
}

// has reports whether the run has a value for the named metric. Counts and totals always have one. A mean, quantile or
// ratio has none if there were no samples, although its field is then 0.
func (s *Summary) has(figure string) bool {
	switch figure {
	case "wait_mean", "wait_median", "wait_p95", "wait_max":
		return s.Attempts > 0
	case "slowdown_mean", "slowdown_p95", "fairness":
		return s.Succeeded > 0
	case "utilization", "gpu_utilization", "wasted", "available":
		return s.Makespan > 0
	case "recovery_mean", "recovery_p95":
		return len(s.recoveries) > 0 || s.MeanRecovery > 0 // a job hit by an outage may never run again
	}
	return true
}

func meanOf(name string, values []float64) Estimate {
	e, n := Estimate{Name: name, Runs: len(values)}, float64(len(values))
	if e.Runs == 0 {
		return e
	}
	var sum, squares float64
	for _, v := range values {
		sum += v
	}
	e.Mean = sum / n
	for _, v := range values {
		squares += (v - e.Mean) * (v - e.Mean)
	}
	if e.Runs > 1 {
		t := 1.96
		if e.Runs-2 < len(student) {
			t = student[e.Runs-2]
		}
		e.Half = t * math.Sqrt(squares/(n-1)/n)
	}
	return e
}

// Table formats the nonzero estimates as text. It marks a metric that only some runs have, and gives no confidence
// interval for a single value.
func Table(policy string, runs int, all []Estimate) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-22s %s, %d runs\n", "policy", policy, runs)
	for _, e := range all {
		if e.Mean == 0 && e.Half == 0 {
			continue
		}
		fmt.Fprintf(&b, "%-22s %s", e.Name, short(e.Mean))
		if e.Runs != 1 {
			fmt.Fprintf(&b, " ± %s", short(e.Half))
		}
		if e.Runs > 0 && e.Runs < runs {
			fmt.Fprintf(&b, " (%d of %d runs)", e.Runs, runs)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// short formats x with at least four significant digits.
func short(x float64) string {
	if x == 0 || math.Abs(x) >= 1000 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.*f", max(0, 3-int(math.Floor(math.Log10(math.Abs(x))))), x)
}
