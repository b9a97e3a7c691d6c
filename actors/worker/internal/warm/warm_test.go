package warm

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEvict(t *testing.T) {
	for _, c := range []struct {
		running Room
		perSlot int
		want    []int
	}{{Room{1, 20}, 1, nil}, {Room{2, 0}, 1, []int{0}}, {Room{2, 0}, 2, nil}, {Room{1, 21}, 2, []int{0}}, {Room{1, 61}, 1, []int{0, 1}}, {Room{}, 0, []int{0, 1}}} {
		var idle Idle[int]
		for i := range 2 {
			idle.Put(&Call{Worker: Room{3, 100}}, i, 40, func() {})
		}
		if got, _ := idle.Evict(c.running, c.perSlot); !slices.Equal(got, c.want) {
			t.Errorf("%+v: evicted %v", c, got)
		}
	}
}

func TestOnlyUnusedInterpretersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var idle Idle[int]
		expired, began := make(chan int, 2), time.Now()
		for i := range 2 {
			idle.Put(&Call{Key: "a"}, i, 0, func() { expired <- i })
		}
		if _, ok := idle.Take(&Call{Key: "b"}); ok {
			t.Fatal("another pool got an interpreter")
		}
		taken, _ := idle.Take(&Call{Key: "a"})
		first := <-expired
		if synctest.Wait(); taken != 1 || first != 0 || len(expired) > 0 || time.Since(began) != Timeout || !idle.Empty() {
			t.Errorf("took %d; %d and %d more expired after %s", taken, first, len(expired), time.Since(began))
		}
	})
}

func TestJobsWaitOnlyForMemory(t *testing.T) {
	var idle Idle[int]
	idle.Put(&Call{Worker: Room{1, 100}}, 7, 40, func() {})
	if evicted, awaited := idle.Evict(Room{1, 60}, 1); len(evicted) != 1 || len(awaited) != 0 || idle.Empty() {
		t.Errorf("for a slot: evicted %v, awaited %v", evicted, awaited)
	}
	if evicted, awaited := idle.Evict(Room{1, 61}, 1); len(evicted) != 0 || len(awaited) != 1 {
		t.Errorf("for memory: evicted %v, awaited %v", evicted, awaited)
	}
	if idle.Exited(7); !idle.Empty() {
		t.Error("the interpreter still counts")
	}
}
