package history

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// slot is the width of one bucket. An hour of buckets is kept.
const (
	slot  = 10 * time.Second
	slots = int(time.Hour/slot) + 1
)

// rates is a ring buffer that counts the submitted, succeeded, failed and lost jobs of the last hour.
type rates struct {
	counts [slots]jobs.Rates
	at     [slots]int64 // the absolute slot number that each bucket currently holds
}

// of returns the counts in the bucket that contains the given time.
func (r *rates) of(at time.Time) *jobs.Rates {
	n := at.UnixNano() / int64(slot)
	i := int(n % int64(slots))
	if r.at[i] != n {
		r.at[i], r.counts[i] = n, jobs.Rates{}
	}
	return &r.counts[i]
}

func add(sum *jobs.Rates, x jobs.Rates) {
	sum.Submitted += x.Submitted
	sum.Succeeded += x.Succeeded
	sum.Failed += x.Failed
	sum.Lost += x.Lost
}

func (r *rates) count(c *core.Change, now time.Time) {
	x := r.of(now)
	for k := range c.Events {
		switch c.Events[k].Type {
		case entropy.JobSubmitted:
			x.Submitted++
		case entropy.JobSucceeded:
			x.Succeeded++
		case entropy.JobFailed:
			x.Failed++
		case entropy.JobLost:
			x.Lost++
		}
	}
}

// Windows are the periods for which rates are reported, by name.
var Windows = map[string]time.Duration{"1m": time.Minute, "5m": 5 * time.Minute, "1h": time.Hour}

// Rates returns the job counts for each of the [Windows]. A window may be up to ten seconds longer than its
// nominal length.
func (k *Keeper) Rates() map[string]jobs.Rates {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.now().UnixNano() / int64(slot)
	out := make(map[string]jobs.Rates, len(Windows))
	for name, d := range Windows {
		var sum jobs.Rates
		for _, r := range []*rates{&k.past, &k.rates} {
			for i := range r.counts {
				if age := now - r.at[i]; age >= 0 && age <= int64(d/slot) {
					add(&sum, r.counts[i])
				}
			}
		}
		out[name] = sum
	}
	return out
}
