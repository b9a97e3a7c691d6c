package system

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// The garbage that a control plane may gather before it collects.
const (
	heapGoal    = 240 << 20       // bytes, live and garbage; code, stacks and SQLite add up to 150 MiB
	mostGrowth  = 400             // percent of a small live heap
	leastGrowth = 30              // percent of any
	muchGarbage = 16 << 20        // bytes that are worth a collection of their own
	enough      = 4 * time.Second // between two collections: rarer ones save nothing
)

// PaceCollector lets a small heap grow to five times what lives in it, because most of what a
// control plane allocates dies with its request. A large heap grows less, and so does that of a
// quiet control plane: there memory counts for more than speed. GOGC and GOMEMLIMIT, when set, decide instead.
func PaceCollector(getenv func(string) string) {
	if getenv("GOGC") == "" && getenv("GOMEMLIMIT") == "" {
		pacing.Do(func() { (&pacer{at: time.Now()}).pace() })
	}
}

var pacing sync.Once

// pacer remembers the last collection.
type pacer struct {
	at        time.Time
	allocated uint64      // bytes until then
	release   *time.Timer // returns the garbage of a burst, if no collection follows; may be nil
}

// pace sets the growth of the heap, and has the next collection call it again.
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
		next.release = time.AfterFunc(3*enough, debug.FreeOSMemory)
	}
	runtime.AddCleanup(new(*int), (*pacer).pace, next)
}

// growth returns by how many percent a heap may grow, by its live bytes and the bytes that
// the program allocates in a second.
func growth(live, rate float64) int {
	return int(max(leastGrowth, min(mostGrowth, 100*min(heapGoal-live, rate*enough.Seconds())/max(live, 1))))
}
