package actors

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestParkLimit(t *testing.T) {
	for _, c := range []struct {
		slots int
		load  *jobs.Load
		want  int
	}{
		{1, nil, 30},
		{1, &jobs.Load{DiskFree: 100 << 30}, 30},
		{64, &jobs.Load{DiskFree: 100 << 30}, 64},
		{2, &jobs.Load{DiskFree: 1 << 30}, 2},
	} {
		w := &entropy.WorkerInfo{Load: c.load}
		if w.Slots = c.slots; parkLimit(w) != c.want {
			t.Errorf("with %d slots and %+v: %d, want %d", c.slots, c.load, parkLimit(w), c.want)
		}
	}
}
