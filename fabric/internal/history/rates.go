package history

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// slot is the width of one count, and an hour of them is kept.
const (
	slot  = 10 * time.Second
	slots = int(time.Hour/slot) + 1
)

// rates counts what became of jobs in the last hour.
type rates struct {
	counts [slots]entropy.Rates
	at     [slots]int64 // the number of the slot that a count is of
}

// of returns the count of the slot that a time falls into.
func (r *rates) of(at time.Time) *entropy.Rates {
	n := at.UnixNano() / int64(slot)
	i := int(n % int64(slots))
	if r.at[i] != n {
		r.at[i], r.counts[i] = n, entropy.Rates{}
	}
	return &r.counts[i]
}

func add(sum *entropy.Rates, x entropy.Rates) {
	sum.Submitted += x.Submitted
	sum.Succeeded += x.Succeeded
	sum.Failed += x.Failed
	sum.Lost += x.Lost
}

func (r *rates) count(c *entropy.Change, now time.Time) {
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

// Windows are those that rates are told for, by name.
var Windows = map[string]time.Duration{"1m": time.Minute, "5m": 5 * time.Minute, "1h": time.Hour}

// Rates returns what became of jobs in each of the [Windows]. A window is up to ten
// seconds longer than its name says.
func (k *Keeper) Rates() map[string]entropy.Rates {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.now().UnixNano() / int64(slot)
	out := make(map[string]entropy.Rates, len(Windows))
	for name, d := range Windows {
		var sum entropy.Rates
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
