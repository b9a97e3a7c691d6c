package fabric_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// importBatch imports items as one batch, in place of another unless replaces is 0.
func importBatch(t *testing.T, c *fabric.Control, replaces int64, items []json.RawMessage) int64 {
	t.Helper()
	service := c.Ingest()
	m, err := service.BeginImport(t.Context(), analysis.ImportSpec{Replaces: replaces})
	for some := range slices.Chunk(items, entropy.MaxIngest) {
		if err == nil {
			_, err = c.Ingest().IngestFile(t.Context(), analysis.IngestRequest{Items: some, Import: m.ID})
		}
	}
	if err == nil {
		_, err = service.FinishImport(t.Context(), m.ID)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m.ID
}

// A wrong import, once replaced, leaves the same baselines and findings as a right one, also with imports before and after it.
// So do imports that arrive newest first.
func TestReplacedImportIsForgotten(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	items := suppliers()
	from, to := len(items)/2, len(items)*9/10
	var wrong []json.RawMessage
	for _, item := range items[from:to] {
		var e entropy.Event
		if err := json.Unmarshal(item, &e); err != nil {
			t.Fatal(err)
		}
		e.TS, e.Attrs = e.TS.Add(9*time.Hour), []byte(`{"latency_ms":1}`)
		item, _ = json.Marshal(e)
		wrong = append(wrong, item)
	}
	outcome := func(c *fabric.Control) (string, map[string]int) {
		digest, found := settled(t, c.Entropy()).Digest, findings(t, c.Ingest())
		maps.DeleteFunc(found, func(id string, _ int) bool { return !strings.HasPrefix(id, "ent-") }) // the ends of withdrawn alarms
		return digest, found
	}
	right, c := openControl(t), openControl(t)
	importBatch(t, right, 0, items)
	wantDigest, want := outcome(right)

	importBatch(t, c, 0, items[:from])
	id := importBatch(t, c, 0, wrong)
	importBatch(t, c, 0, items[to:])
	if digest, found := outcome(c); digest == wantDigest || maps.Equal(found, want) || len(want) == 0 {
		t.Fatal("the wrong import made no difference")
	}
	id = importBatch(t, c, id, wrong) // the analyzer is still reading this one when it is replaced
	importBatch(t, c, id, items[from:to])
	if digest, found := outcome(c); digest != wantDigest || !maps.Equal(found, want) {
		t.Errorf("the baselines are %s, want %s; the findings are\n%v, want\n%v", digest, wantDigest, found, want)
	}

	c = openControl(t)
	for _, part := range [][]json.RawMessage{items[to:], items[from:to], items[:from]} {
		importBatch(t, c, 0, part)
	}
	if digest, found := outcome(c); digest != wantDigest || !maps.Equal(found, want) {
		t.Errorf("after backfills, the baselines are %s, want %s; the findings are\n%v, want\n%v", digest, wantDigest, found, want)
	}
}
