package fabric_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
)

// A failover produces one event and one notification, even if a crash repeats the takeover or the start.
func TestAFailoverIsRecordedOnce(t *testing.T) {
	t.Parallel()
	l := newNoticeLab(t, true)
	file := filepath.Join(l.cfg.DataDir, "failovers.json")
	for failovers := 1; failovers <= 2; failovers++ {
		l.stop()
		l.must(fabric.Promote(t.Context(), l.cfg.DataDir))
		l.must(fabric.Promote(t.Context(), l.cfg.DataDir))
		noted, err := os.ReadFile(file)
		l.must(nil, err)
		l.c, l.stop = runBusControl(t, l.cfg)
		l.expect("Failover: the control plane on ", "entropy promote")
		l.stop()
		l.must(nil, os.WriteFile(file, noted, 0o600))
		l.c, l.stop = runBusControl(t, l.cfg)
		page, err := l.c.Service().Events(t.Context(), entropy.EventFilter{Type: service.FailoverCompleted})
		if err != nil || len(page.Events) != failovers {
			t.Fatalf("%d failovers have the events %v, %v", failovers, page.Events, err)
		}
	}
}
