package journal

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// proves P-2: the cache of recent events returns the same events as the file, from every position and for any page size.
func TestRecentEventsAreThoseOfTheFile(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	j.recent.mu.Lock()
	j.recent.expiry = time.AfterFunc(recentFor, func() {}) // disable expiry, which could occur during the test on a slow machine
	j.recent.mu.Unlock()
	w, _ := register(t, "w1")
	must(t, j, w)
	for i := range 20 {
		runJob(t, j, fmt.Sprint("job-", i), "w1", uint64(i+1))
	}
	file, err := OpenReader(bg, j.path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for after := range j.Seq() + 1 {
		for _, limit := range []int{1, 7, 1000} {
			f := entropy.EventFilter{After: entropy.Position{Epoch: 1, Seq: after}, Limit: limit}
			got, err := j.Events(bg, f)
			want, err2 := file.Events(bg, f)
			if err != nil || err2 != nil || asJSON(got) != asJSON(want) {
				t.Fatalf("%d events after %d: %v %v\n%s, want\n%s", limit, after, err, err2, asJSON(got), asJSON(want))
			}
		}
	}
	if _, ok := j.recent.after(nil, 0, j.Seq(), 1000); !ok {
		t.Error("nothing was held")
	}
}

// The cache is limited by count and by size, but always holds the newest batch.
func TestRecentIsBounded(t *testing.T) {
	var r recent
	seq := uint64(0)
	add := func(n, size int) {
		events := make([]entropy.Event, n)
		for i := range events {
			seq++
			events[i] = entropy.Event{Seq: seq, Attrs: make([]byte, size)}
		}
		r.add([]core.Change{{Events: events}, {}})
	}
	for range 3 * recentEvents / 100 {
		add(100, 1)
	}
	if r.events > recentEvents || r.events < recentEvents-100 {
		t.Errorf("%d events are held", r.events)
	}
	if _, ok := r.after(nil, seq-recentEvents-1, seq, 1); ok {
		t.Error("an event is held that was dropped")
	}
	if all, ok := r.after(nil, seq-150, seq-20, 1000); !ok || len(all) != 130 || all[0].Seq != seq-149 || all[129].Seq != seq-20 {
		t.Errorf("%d events, %t", len(all), ok)
	}
	add(2, recentBytes)
	if all, ok := r.after(nil, seq-2, seq, 5); !ok || len(all) != 2 || r.events != 2 {
		t.Errorf("after a large batch %d of %d events", len(all), r.events)
	}
}
