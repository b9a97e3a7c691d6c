package system

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// Parameters for tuning the garbage collector.
const (
	heapGoal    = 240 << 20       // target size of live data plus garbage; code, stacks and SQLite add up to 150 MiB more
	mostGrowth  = 400             // maximum GC percent, for a small live heap
	leastGrowth = 30              // minimum GC percent
	muchGarbage = 16 << 20        // bytes of garbage that justify a forced collection
	gcInterval  = 4 * time.Second // target interval between collections; longer ones save nothing
)

// PaceCollector tunes the GC percent automatically. A small heap may grow to five times its live size, because most of
// a control plane's allocations die with their request. A large or quiet heap grows less, because memory then matters
// more than speed. It does nothing if GOGC or GOMEMLIMIT is set.
func PaceCollector(getenv func(string) string) {
	if getenv("GOGC") == "" && getenv("GOMEMLIMIT") == "" {
		pacing.Do(func() { (&pacer{at: time.Now()}).pace() })
	}
}

var pacing sync.Once

// pacer holds the statistics from the last garbage collection.
type pacer struct {
	at        time.Time
	allocated uint64      // total bytes allocated as of that collection
	release   *time.Timer // frees a burst's garbage if no collection follows; may be nil
}

// pace sets the GC percent, and arranges to run again after the next collection.
func (p *pacer) pace() {
	m := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(m)
	next, live := &pacer{at: time.Now(), allocated: m[2].Value.Uint64()}, float64(m[0].Value.Uint64()+m[1].Value.Uint64())
	percent := growth(live, float64(next.allocated-p.allocated)/max(next.at.Sub(p.at).Seconds(), 1e-3))
	debug.SetGCPercent(percent)
	if p.release != nil {
		p.release.Stop()
	}
	if percent > leastGrowth && live*float64(percent)/100 > muchGarbage {
		next.release = time.AfterFunc(3*gcInterval, debug.FreeOSMemory)
	}
	runtime.AddCleanup(new(*int), (*pacer).pace, next)
}

// growth returns the GC percent for a live heap size in bytes and an allocation rate in bytes per second.
func growth(live, rate float64) int {
	return int(max(leastGrowth, min(mostGrowth, 100*min(heapGoal-live, rate*gcInterval.Seconds())/max(live, 1))))
}
