package activity

import (
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

const (
	maxPoints = 120
	firstStep = 5 * time.Second
)

// series holds usage samples for a whole attempt in bounded memory. When it is full, it drops every other point and
// doubles the sampling interval.
type series struct {
	points   []jobs.SamplePoint
	halvings int
}

func (r *run) plot(now time.Time) {
	s := &r.series
	if n := len(s.points); n > 0 && now.Sub(s.points[n-1].At) < firstStep<<s.halvings {
		return
	}
	p := jobs.SamplePoint{At: now.UTC().Truncate(time.Second)}
	if total := r.total(now); total != nil {
		p.CPUs, p.Memory, p.GPUBusy = total.CPUs, total.Memory, accounting.MeanBusy(total.GPUs)
	} else if len(s.points) == 0 {
		return
	}
	if len(s.points) == maxPoints {
		for i := range maxPoints / 2 {
			s.points[i] = s.points[2*i]
		}
		s.points = s.points[:maxPoints/2]
		s.halvings++
	}
	s.points = append(s.points, p)
}
