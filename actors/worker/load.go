package worker

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// loadEvery is the interval between samples of the machine's load.
const loadEvery = 10 * time.Second

// measure samples the machine's load periodically.
func (s *session) measure() {
	tick := time.NewTicker(loadEvery)
	defer tick.Stop()
	var before cpuTimes
	for {
		now := readCPUTimes()
		if now.all == 0 {
			return // no /proc/stat on this system
		}
		memory, available := system.Memory()
		l := &jobs.Load{CPU: now.since(before), MemoryUsed: memory - available, GPUs: s.gpuLoad()}
		before = now
		l.DiskFree, _ = system.Free(s.n.conf.DataDir) // 0 means unknown
		s.load.Store(l)
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

// gpuLoad samples the GPUs only while a job holds one, so that idle GPUs can sleep.
func (s *session) gpuLoad() []jobs.GPULoad {
	found := s.n.gpus.seen()
	if len(found.Devices()) == 0 || !s.n.slots.useGPUs() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, loadEvery/2)
	defer cancel()
	readings := s.n.gpus.finder.Sample(ctx, found)
	s.shareGPUs(readings)
	return found.Loads(readings)
}

// shareGPUs passes GPU readings to the supervisor, which adds them to the resource samples of running jobs.
func (s *session) shareGPUs(readings map[string]jobs.GPUSample) {
	if s.n.exec == nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, loadEvery/2)
	defer cancel()
	if c, err := s.n.exec.connected(ctx); err == nil {
		_ = c.SeeGPUs(ctx, readings) // on error, the jobs' GPU use stays unknown
	}
}

// cpuTimes is the cumulative time of all CPUs, in clock ticks.
type cpuTimes struct{ busy, all int64 }

func readCPUTimes() (p cpuTimes) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return p
	}
	line, _, _ := strings.Cut(string(b), "\n")
	for i, f := range strings.Fields(line) {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil || i > 8 { // skip the label, and guest time, which user time already includes
			continue
		}
		if p.all += n; i != 4 && i != 5 { // fields 4 and 5 are idle and iowait
			p.busy += n
		}
	}
	return p
}

func (p cpuTimes) since(before cpuTimes) float64 {
	if before.all == 0 || p.all <= before.all {
		return 0
	}
	return float64(p.busy-before.busy) / float64(p.all-before.all)
}
