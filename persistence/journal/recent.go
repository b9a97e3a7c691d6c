package journal

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// recent caches the latest committed events, so that readers that keep up with the journal need not read the file.
// It is safe for concurrent use.
type recent struct {
	mu      sync.RWMutex
	batches []recentBatch // contiguous, oldest first
	events  int
	bytes   int
	expiry  *time.Timer // calls drop; nil before the first batch
}

type recentBatch struct {
	first  uint64
	events []entropy.Event
	bytes  int
}

// Limits of the cache. The newest batch is kept regardless of its size.
const (
	recentEvents = 1 << 14
	recentBytes  = 16 << 20        // total size of the events' attrs
	recentFor    = 5 * time.Second // the cache is dropped after this long without an event
)

// add caches the events of a committed batch.
func (r *recent) add(changes []core.Change) {
	n := 0
	for i := range changes {
		n += len(changes[i].Events)
	}
	b := recentBatch{events: make([]entropy.Event, 0, n)}
	for i := range changes {
		b.events = append(b.events, changes[i].Events...)
	}
	if len(b.events) == 0 {
		return
	}
	b.first = b.events[0].Seq
	for i := range b.events {
		b.bytes += len(b.events[i].Attrs)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.expiry == nil {
		r.expiry = time.AfterFunc(recentFor, r.drop)
	}
	r.expiry.Reset(recentFor)
	r.batches = append(r.batches, b)
	r.events, r.bytes = r.events+len(b.events), r.bytes+b.bytes
	drop := 0
	for ; drop < len(r.batches)-1 && (r.events > recentEvents || r.bytes > recentBytes); drop++ {
		r.events -= len(r.batches[drop].events)
		r.bytes -= r.batches[drop].bytes
	}
	if drop > 0 {
		n := copy(r.batches, r.batches[drop:])
		clear(r.batches[n:])
		r.batches = r.batches[:n]
	}
}

// drop empties the cache once no event has arrived for recentFor. The cached events are scattered over the heap, so
// they keep about three times their own size from being freed.
func (r *recent) drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches, r.events, r.bytes = nil, 0, 0
}

// after returns up to limit events in the range (seq, newest]. It returns false if they are not all cached.
// It reuses buffer, which may be nil.
func (r *recent) after(buffer []entropy.Event, seq, newest uint64, limit int) (all []entropy.Event, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	i := sort.Search(len(r.batches), func(i int) bool {
		b := &r.batches[i]
		return b.first+uint64(len(b.events)) > seq+1
	})
	if i == len(r.batches) || r.batches[i].first > seq+1 {
		return nil, false
	}
	want := min(uint64(limit), newest-seq)
	all = slices.Grow(buffer[:0], int(want))
	for skip := seq + 1 - r.batches[i].first; i < len(r.batches) && uint64(len(all)) < want; i++ {
		events := r.batches[i].events[skip:]
		all, skip = append(all, events[:min(uint64(len(events)), want-uint64(len(all)))]...), 0
	}
	return all, uint64(len(all)) == want
}
