package jobs_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-7: the backoff doubles with each attempt until it reaches its cap. Jitter puts the actual delay between half
// of the backoff and all of it.
func TestDelay(t *testing.T) {
	p := jobs.RetryPolicy{Backoff: core.Duration(time.Second), BackoffCap: core.Duration(time.Minute)}
	for n, span := range map[int]time.Duration{-1: time.Second, 0: time.Second, 1: time.Second, 2: 2 * time.Second, 3: 4 * time.Second, 6: 32 * time.Second,
		7: time.Minute, 100: time.Minute, 1 << 40: time.Minute} {
		for _, seed := range []string{"", "a", "job-1", "job-2"} {
			if d := p.Delay(n, seed); d < span/2 || d >= span || d != p.Delay(n, seed) {
				t.Errorf("the delay before attempt %d of %q is %s, its span is %s", n+1, seed, d, span)
			}
		}
	}
	if d := (jobs.RetryPolicy{}).Delay(1, "x"); d < jobs.DefaultBackoff/2 || d >= jobs.DefaultBackoff {
		t.Errorf("the default delay is %s", d)
	}
}

// proves J-7: jobs that failed together are not retried together, even if their names are alike
func TestDelaySpreads(t *testing.T) {
	p := jobs.RetryPolicy{Backoff: core.Duration(time.Second)}
	const bins, total = 10, 1000
	for _, seeds := range []func(int) (string, int){
		func(i int) (string, int) {
			return "array." + string(rune('0'+i/100)) + string(rune('0'+i/10%10)) + string(rune('0'+i%10)), 1
		},
		func(i int) (string, int) { return "one", i + 20 }, // every delay has reached the backoff cap
	} {
		var count [bins]int
		for i := range total {
			seed, n := seeds(i)
			span := time.Second
			if n > 1 {
				span = jobs.DefaultBackoffCap
			}
			d := p.Delay(n, seed)
			count[(d-span/2)*bins/(span/2)]++
		}
		for bin, n := range count {
			if n < total/bins/2 || n > total/bins*2 {
				t.Errorf("%d of %d jobs return in tenth %d of the span: %v", n, total, bin, count)
			}
		}
	}
}
