package peers

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// ChannelHanging is the channel of an [Alarm] about a worker on which jobs reach their time limit. Entropy itself
// kills those jobs, so the alarm raises no event and has no remedy.
const ChannelHanging = "hanging"

// timeout is an attempt that reached its time limit.
type timeout struct {
	outcome
	explained bool // a similar job has since succeeded on the same worker or GPU
}

func (r *record) timedOut(o outcome) {
	r.timeouts = append(r.timeouts[max(0, len(r.timeouts)-maxOutcomes+1):], timeout{outcome: o})
}

func (r *record) explainTimeouts(success *outcome) {
	for i := range r.timeouts {
		if t := &r.timeouts[i]; t.Work == success.Work && success.on(t.GPUs) {
			t.explained = true
		}
	}
}

// hanging reports the workers on which jobs keep timing out while they succeed elsewhere, in no order.
func (m *Monitor) hanging() (all []Alarm) {
	for _, t := range m.tenants {
		for _, s := range t.seats {
			for _, r := range s.records {
				if why := r.hangs(); why != "" {
					all = append(all, Alarm{Channel: ChannelHanging, Tenant: t.name, Worker: s.worker, Why: why,
						Advice: "it may hang or be too slow for them; stop giving it jobs with: entropy worker drain " + string(s.worker)})
					break
				}
			}
		}
	}
	return all
}

// hangs explains why the worker appears to be the cause of its jobs' timeouts, or returns "" if it does not. Timeouts
// of attempts that all ran at the same time are not enough. Neighbors in an array are often alike and start together,
// so they may all just be long jobs.
func (r *record) hangs() string {
	open := slices.DeleteFunc(slices.Clone(r.timeouts), func(t timeout) bool { return t.explained })
	if len(open) < leastFailures || open[len(open)-1].Assigned.Before(open[0].At) {
		return ""
	}
	works := make(map[brake.ID]bool)
	for i := range open {
		works[open[i].Work] = true
	}
	others, successes := -len(open), 0
	for _, s := range r.seat.tenant.seats {
		p := s.find(r.Owner)
		if p == nil {
			continue
		}
		for i := range p.timeouts {
			if works[p.timeouts[i].Work] {
				others++
			}
		}
		for i := range p.outcomes {
			if o := &p.outcomes[i]; p != r && o.Verdict == succeeded && works[o.Work] && o.At.After(open[0].Assigned) {
				successes++
			}
		}
	}
	if successes < leastFailures || len(open) < leastFailures+others {
		return ""
	}
	return fmt.Sprintf("at least %d attempts%s in a row reached their time limit on it, while the same work succeeds on other workers", len(open), r.whose())
}

func (r *record) expireTimeouts(now time.Time) {
	r.timeouts = slices.DeleteFunc(r.timeouts, func(t timeout) bool { return now.Sub(t.At) > staleAfter })
}
