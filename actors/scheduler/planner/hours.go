package planner

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// hours is for how long a tenant's leases have held GPUs in this week, in GPU-seconds. Times
// are in seconds since the planner's origin.
type hours struct {
	week  float64 // when it began
	past  float64 // of leases that have ended
	live  float64 // GPUs of live leases
	since float64 // Σ GPUs × start of live leases, or the week's where that is later
}

func inGPUs(n entropy.Amount) float64 { return float64(n) / float64(entropy.Unit) }

func (h *hours) begin(n entropy.Amount, start float64) {
	h.live += inGPUs(n)
	h.since += inGPUs(n) * max(start, h.week)
}

func (h *hours) end(n entropy.Amount, start, now float64, used bool) {
	start = max(start, h.week)
	h.live -= inGPUs(n)
	h.since -= inGPUs(n) * start
	if used {
		h.past += inGPUs(n) * max(now-start, 0)
	}
}

// at returns the GPU-seconds up to now.
func (h *hours) at(now float64) float64 { return h.past + h.live*now - h.since }

// spent reports whether no GPU hour of a limit is left; 0 is none.
func (h *hours) spent(limit entropy.Amount, now float64) bool {
	return limit > 0 && h.at(now) >= inGPUs(limit)*3600
}

// turnWeek begins a week. What runs is counted anew from its beginning.
func (p *Planner) turnWeek() {
	began := entropy.WeekOf(p.origin.Add(time.Duration(p.now*float64(time.Second)) + time.Millisecond)) // past any rounding
	p.week, p.nextWeek, p.all = p.seconds(began), p.seconds(began.AddDate(0, 0, 7)), true
	for _, t := range p.order {
		t.hours = hours{week: p.week, live: t.hours.live, since: t.hours.live * p.week}
	}
}

// Spent notes for how long leases that ended before this planner was made have held GPUs in
// this week.
func (p *Planner) Spent(tenant string, d time.Duration) { p.tenant(tenant).hours.past += d.Seconds() }

// Uses returns what each tenant holds, and has held of GPUs in this week.
func (p *Planner) Uses(now time.Time) map[string]entropy.TenantUse {
	p.tick(now)
	uses := make(map[string]entropy.TenantUse, len(p.order))
	for _, t := range p.order {
		uses[t.name] = entropy.TenantUse{Running: t.running, Slots: t.slots, GPUs: t.gpus,
			GPUHours: entropy.Amount(max(t.hours.at(p.now), 0) / 3600 * float64(entropy.Unit))}
	}
	return uses
}
