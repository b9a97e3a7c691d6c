package live

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

func TestASourceIsStillWatchedAfterItsImportsMove(t *testing.T) {
	r, now, first := newRig(t, settings()), day0.Add(15*day+time.Minute), imports.Deliveries{}
	var moved []entropy.Event
	for h := range 15 * 24 {
		moved = append(moved, backup(day0.Add(time.Duration(h+1)*time.Hour)))
		first.Add(&moved[h], day0.AddDate(0, 0, h/24+1))
	}
	audit, err := event(imports.RemovedType, "import:1", "audit", now, nil, imports.RemovedAttrs{Deliveries: first})
	if err != nil {
		t.Fatal(err)
	}
	r.engine.takeRow(&analysis.LedgerEntry{Origin: imports.Origin, ReceivedAt: now, Decoded: &audit})
	r.ledger.put(t, now, moved...)
	r.wantSilences("a day later", now.Add(25*time.Hour), 0, 0)
	r.wantSilences("days later", now.Add(5*day), 1, 1)
}
