package fleet

import (
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestAnOldWorkerWithAFullDiskIsUnfit(t *testing.T) {
	for _, c := range []struct {
		beat jobs.Heartbeat
		want string
	}{
		{jobs.Heartbeat{}, ""},
		{jobs.Heartbeat{Load: &jobs.Load{DiskFree: minDiskFree}}, ""},
		{jobs.Heartbeat{Load: &jobs.Load{}}, "its disk is full"},
		{jobs.Heartbeat{Load: &jobs.Load{}, Unfit: "its own reason"}, "its own reason"},
	} {
		if got, _, _ := strings.Cut(conditionOf(&c.beat), ":"); got != c.want {
			t.Errorf("load %+v: got %q, want %q", c.beat.Load, got, c.want)
		}
	}
}
