package worker

import (
	"context"
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves W-2: a single job needs one claim, one ACK and one completion.
func TestCallsOfAJob(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.noGrants = true
		f.startNode(Config{Handlers: map[string]Handler{"noop": func(context.Context, *Run) (any, error) { return nil, nil }}})
		const jobs = 20
		for i := range jobs {
			f.awaitDone(t, f.submit(fmt.Sprint("a", i), entropy.JobSpec{Handler: "noop"}))
		}
		f.do(func() {
			if f.calls["ack"] != jobs || f.calls["complete"] != jobs || f.calls["claim"] > jobs+1 {
				t.Errorf("%d jobs took %v", jobs, f.calls)
			}
		})
	})
}

// proves W-2: extra senders, which call takeMany, take nothing from a short queue of results. The main sender can then
// deliver them all in one call. A long queue is split among several senders.
func TestFewItemsAreLeftToOne(t *testing.T) {
	t.Parallel()
	q := newQueue[int]()
	q.put(make([]int, many-1)...)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if got := q.takeMany(ended, 1000); len(got) > 0 {
		t.Errorf("a helper took %d items", len(got))
	}
	q.put(0)
	if got := q.takeMany(t.Context(), many/2); len(got) != many/2 {
		t.Errorf("a helper took %d of %d items", len(got), many)
	}
	if got := q.take(t.Context(), 1000); len(got) != many/2 {
		t.Errorf("%d items are left", len(got))
	}
}
