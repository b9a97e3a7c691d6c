package recall_test

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
)

// A summary holds on to neither the body nor the decoded event of a row.
func TestAddKeepsNoPayload(t *testing.T) {
	const attrs = `{"value":7,"note":"PAYLOAD"}`
	s := recall.New(recall.Default, nil)
	body := fmt.Appendf(nil, `{"id":"a","event_type":"t","entity_id":"a:1","attrs":%s}`, attrs)
	decoded := &entropy.Event{ID: "b", Type: "t", EntityID: "a:1", Attrs: []byte(attrs)}
	weakBody, weakDecoded := weak.Make(&body[0]), weak.Make(decoded)
	s.Add(&analysis.LedgerEntry{Row: 1, Origin: "http", Event: body})
	s.Add(&analysis.LedgerEntry{Row: 2, Origin: "http", Decoded: decoded})
	s.Add(&analysis.LedgerEntry{Row: 3, Origin: "http", Event: []byte(`{"id":"c","event_type":"t","entity_id":"a:1","attrs":{"value":7}}`)})
	runtime.GC()
	if weakBody.Value() != nil || weakDecoded.Value() != nil {
		t.Error("the summary refers to a row's memory")
	}
	all := s.Entries()
	if len(all) != 3 {
		t.Fatalf("%d entries", len(all))
	}
	for _, e := range all {
		if e.Decoded != nil || !bytes.Contains(e.Event, []byte(`{"value":7}`)) {
			t.Errorf("not reduced: %s", e.Event)
		}
	}
}
