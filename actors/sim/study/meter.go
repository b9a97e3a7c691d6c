package study

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// meter adds up what the fleet does over time.
type meter struct {
	wide bool // jobs ask for CPUs: these are counted, not slots
	at   time.Duration

	used, gpus, up float64 // at present
	work, gpuWork  float64 // over time
	power          float64
	series         []Sample
	every          time.Duration // between two samples
}

// most samples are kept of a run.
const most = 4000

func (m *meter) begin(r *run) {
	m.wide = slices.ContainsFunc(r.jobs, func(j Job) bool { return j.CPUs > 0 })
	m.up = m.size(&r.total)
}

// size is what counts of a worker, or of all.
func (m *meter) size(k *Kind) float64 {
	if m.wide {
		return float64(k.CPUs) / float64(entropy.Unit)
	}
	return float64(k.Slots)
}

func (m *meter) weight(j *Job) float64 {
	if m.wide {
		return float64(j.CPUs) / float64(entropy.Unit)
	}
	return 1
}

func (m *meter) tick(now time.Duration) {
	dt := (now - m.at).Seconds()
	m.work, m.gpuWork, m.power, m.at = m.work+dt*m.used, m.gpuWork+dt*m.gpus, m.power+dt*m.up, now
}

// use notes that a job begins, or ends with sign −1.
func (m *meter) use(r *run, i int, sign float64) {
	m.tick(r.now)
	m.used += sign * m.weight(&r.jobs[i])
	m.gpus += sign * float64(r.jobs[i].GPUs) / float64(entropy.Unit)
}

// turn notes that a worker has power again, or none with sign −1.
func (m *meter) turn(r *run, k *Kind, sign float64) {
	m.tick(r.now)
	m.up += sign * m.size(k)
}

// sample notes how the fleet stands, at most so often that a picture has room for it.
func (m *meter) sample(r *run) {
	if n := len(m.series); n > 0 && r.now-m.series[n-1].At < m.every {
		m.series[n-1].Queued = max(m.series[n-1].Queued, r.queued)
		return
	}
	m.series = append(m.series, Sample{r.now, r.queued, m.used / m.size(&r.total),
		m.gpus / max(1, float64(r.total.GPUs)/float64(entropy.Unit)), m.up / m.size(&r.total)})
	if len(m.series) < most {
		return
	}
	kept := m.series[:0]
	for i := 0; i+1 < len(m.series); i += 2 {
		kept = append(kept, m.series[i])
	}
	m.series = kept
	m.every = max(2*m.every, r.now/most)
}

// finish says what came of it all. Work counts when its job succeeded.
func (m *meter) finish(r *run) {
	s := &r.sum
	s.Series = m.series
	all := m.size(&r.total) * s.Makespan.Seconds()
	if all <= 0 {
		s.Available = 1
		return
	}
	var useful, gpus float64
	for i := range r.jobs {
		if r.results[i].State == entropy.Succeeded {
			useful += m.weight(&r.jobs[i]) * r.jobs[i].Runtime.Seconds()
			gpus += float64(r.jobs[i].GPUs) / float64(entropy.Unit) * r.jobs[i].Runtime.Seconds()
		}
	}
	s.Utilization, s.Wasted = useful/all, max(0, m.work-useful)/all
	if s.Wasted < 1e-9 {
		s.Wasted = 0
	}
	if g := float64(r.total.GPUs) / float64(entropy.Unit); g > 0 {
		s.GPUUtilization = gpus / (g * s.Makespan.Seconds())
	}
	m.tick(r.now)
	s.Available = min(1, m.power/(m.size(&r.total)*max(r.now.Seconds(), 1e-9)))
}
