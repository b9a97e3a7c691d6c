package planner

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

// hours tracks a tenant's GPU usage in the current week, in GPU-seconds. Times are in seconds since the planner's
// origin.
type hours struct {
	week  float64 // start of the week
	past  float64 // usage of leases that have ended
	live  float64 // GPUs of live leases
	since float64 // Σ GPUs × max(lease start, week) over the live leases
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

// spent reports whether a limit on GPU hours is used up. A limit of 0 means unlimited.
func (h *hours) spent(limit entropy.Amount, now float64) bool {
	return limit > 0 && h.at(now) >= inGPUs(limit)*3600
}

// turnWeek starts a new quota week. Running jobs are counted from the start of that week.
func (p *Planner) turnWeek() {
	began := service.WeekOf(p.origin.Add(time.Duration(p.now*float64(time.Second)) + time.Millisecond)) // the extra millisecond absorbs rounding errors
	p.week, p.nextWeek, p.all = p.seconds(began), p.seconds(began.AddDate(0, 0, 7)), true
	for _, t := range p.order {
		t.hours = hours{week: p.week, live: t.hours.live, since: t.hours.live * p.week}
	}
}

// Spent adds GPU time that a tenant used this week in leases that ended before the planner was created.
func (p *Planner) Spent(tenant string, d time.Duration) { p.tenant(tenant).hours.past += d.Seconds() }

// Uses returns each tenant's current resource usage and its GPU hours for this week.
func (p *Planner) Uses(now time.Time) map[string]service.TenantUse {
	p.tick(now)
	uses := make(map[string]service.TenantUse, len(p.order))
	for _, t := range p.order {
		uses[t.name] = service.TenantUse{Running: t.running, Slots: t.slots, GPUs: t.gpus,
			GPUHours: entropy.Amount(max(t.hours.at(p.now), 0) / 3600 * float64(entropy.Unit))}
	}
	return uses
}
