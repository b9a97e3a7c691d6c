package analysis

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// A message whose ID belongs to a different event is a dead letter until a rule gives it another ID. A redelivery is not.
func TestMessageWithTakenID(t *testing.T) {
	ctx := t.Context()
	l, err := sqlite.Open(ctx, filepath.Join(t.TempDir(), "ledger.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ledger := struct {
		ingest.Ledger
		imports.Recorder
	}{l, l.Imports(time.Now, nil)}
	inbox := func(rules ...ingest.Rule) *ingest.Inbox {
		n, err := ingest.New(ingest.Config{Rules: rules})
		if err != nil {
			t.Fatal(err)
		}
		return ingest.NewInbox(n, ledger, time.Now)
	}
	in := inbox()
	const first = `{"id":"e1","ts":"2025-08-10T16:42:00Z","event_type":"a","entity_id":"k:1","source":{"system":"one"}}`
	second, unnamed := strings.Replace(first, "one", "two", 1), strings.Replace(first, `"id":"e1",`, "", 1)
	for range 2 {
		if err := in.TakeEach(ctx, func(yield func(string, []byte) bool) {
			for _, item := range []string{first, unnamed, second, " " + first} {
				yield("nats:events.normalized.x", []byte(item))
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	const reason = `the id "e1" belongs to a different event: source.system is one in the ledger and two here`
	dead, err := in.DeadItems(ctx, 0, 10)
	if err != nil || len(dead) != 1 || dead[0].Raw != second || dead[0].Reason != reason {
		t.Fatalf("%+v, %v", dead, err)
	}
	if r, err := in.ReplayDeadItem(ctx, dead[0].ID); err != nil || r.Status != analysis.IngestDead || r.Reason != reason {
		t.Errorf("replayed unchanged: %+v, %v", r, err)
	}
	rule := ingest.Rule{Name: "two", Match: map[string]string{"source.system": "two"}, ID: "two-{id}", Type: "{event_type}", Entity: "{entity_id}", TS: "ts"}
	in = inbox(rule)
	if r, err := in.ReplayDeadItem(ctx, dead[0].ID); err != nil || r.Status != entropy.IngestAccepted || r.ID != "two-e1" {
		t.Errorf("replayed with a rule: %+v, %v", r, err)
	}
}
