package worker

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// loadEvery is how often the node looks how busy its machine is.
const loadEvery = 10 * time.Second

// measure looks how busy the machine is, again and again, if the control plane wants
// to know: one of an older release would refuse a heartbeat that says it.
func (s *session) measure() {
	if !s.reg.Loads {
		return
	}
	tick := time.NewTicker(loadEvery)
	defer tick.Stop()
	var before processors
	for {
		now := readProcessors()
		if now.all == 0 {
			return // this system does not tell
		}
		memory, available := system.Memory()
		l := &entropy.Load{CPU: now.since(before), MemoryUsed: memory - available, GPUs: s.gpuLoad()}
		before = now
		l.DiskFree, _ = system.Free(s.n.conf.DataDir) // 0: it is not known
		s.load.Store(l)
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

// gpuLoad asks the GPUs while a job has one: else they may sleep.
func (s *session) gpuLoad() []entropy.GPULoad {
	found := s.n.gpus.seen()
	if len(found.Devices()) == 0 || !s.n.slots.useGPUs() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, loadEvery/2)
	defer cancel()
	return s.n.gpus.finder.Load(ctx, found)
}

// processors is the time that all processors had, in ticks.
type processors struct{ busy, all int64 }

func readProcessors() (p processors) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return p
	}
	line, _, _ := strings.Cut(string(b), "\n")
	for i, f := range strings.Fields(line) {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil || i > 8 { // the name, and what is counted in others already
			continue
		}
		if p.all += n; i != 4 && i != 5 { // idle, and idle for the disk
			p.busy += n
		}
	}
	return p
}

func (p processors) since(before processors) float64 {
	if before.all == 0 || p.all <= before.all {
		return 0
	}
	return float64(p.busy-before.busy) / float64(p.all-before.all)
}
