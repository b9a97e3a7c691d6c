package meter

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// idleGPU is the highest utilization that counts as idle.
	idleGPU = 0.01
	// staleGPU is the age at which a reading no longer describes a GPU.
	staleGPU = 35 * time.Second
	// missedQuery is the gap between GPU queries that indicates a missed one. It is twice the agent's query interval.
	missedQuery = 20 * time.Second
	// leastCovered is the fraction of a run that the readings must cover for a mean utilization to be reported.
	leastCovered = 0.75
)

// gpu holds the readings of one GPU of a job.
type gpu struct {
	share jobs.GPUShare
	at    time.Time
	last  jobs.GPUSample

	queries, answers int
	busy             float64 // sum of the utilization readings
	peak             *int64
	since            time.Time     // when the job got the GPU
	unwatched        time.Duration // time without queries, such as while the agent is stopped
}

// SeeGPUs records the readings from one query of the host's GPUs, keyed by UUID. A GPU without a reading has unknown utilization.
func (m *Meter) SeeGPUs(readings map[string]jobs.GPUSample, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := 0; m.job != nil && i < len(m.gpus); i++ {
		m.gpus[i].record(readings[m.gpus[i].share.UUID], now)
	}
}

func isBusy(s jobs.GPUSample) bool { return s.Busy != nil && *s.Busy > idleGPU }

func (m *Meter) usesGPU(now time.Time) bool {
	return slices.ContainsFunc(m.gpus, func(g gpu) bool { return isBusy(g.sample(now)) })
}

// record adds a reading. Time without readings neither adds to the idle time nor resets it.
func (g *gpu) record(s jobs.GPUSample, now time.Time) {
	s.Index, s.Idle = g.share.Index, g.last.Idle
	switch before := g.sample(now); {
	case isBusy(s):
		s.Idle = 0
	case s.Busy != nil && before.Busy != nil && !isBusy(before):
		s.Idle += entropy.Duration(now.Sub(g.at).Round(time.Millisecond))
	}
	if g.queries++; s.Busy != nil {
		g.answers++
		g.busy += *s.Busy
	}
	if s.Memory != nil && (g.peak == nil || *s.Memory > *g.peak) {
		g.peak = s.Memory
	}
	g.unwatched += g.gap(now)
	g.at, g.last = now, s
}

// gap returns the time since the last GPU query if that is long enough to indicate a missed query, and otherwise 0.
func (g *gpu) gap(now time.Time) time.Duration {
	if d := now.Sub(cmp.Or(g.at, g.since)); d > missedQuery {
		return d
	}
	return 0
}

func (g *gpu) sample(now time.Time) jobs.GPUSample {
	if now.Sub(g.at) > staleGPU {
		return jobs.GPUSample{Index: g.share.Index}
	}
	return g.last
}

// summary summarizes the readings. It includes a mean only if they cover enough of the run.
func (g *gpu) summary(end time.Time) jobs.GPUSample {
	s := jobs.GPUSample{Index: g.share.Index, Memory: g.peak}
	watched := 1 - (g.unwatched+g.gap(end)).Seconds()/max(1, end.Sub(g.since).Seconds())
	if g.answers > 0 && watched*float64(g.answers) >= leastCovered*float64(g.queries) {
		s.Busy = new(g.busy / float64(g.answers))
	}
	return s
}
