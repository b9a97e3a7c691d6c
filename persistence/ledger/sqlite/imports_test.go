package sqlite_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// importer is a ledger with shorthands for imports.
type importer struct {
	imports.Store
	t    *testing.T
	l    *sqlite.Ledger
	path string
}

func newImporter(t *testing.T) *importer {
	return importerAt(t, filepath.Join(t.TempDir(), "ledger.db"))
}

func importerAt(t *testing.T, path string) *importer {
	l := open(t, path)
	l.SweepAt(150)
	l.LimitHistory(recall.Limits{Events: 120, Least: 8, Most: 120, PerKind: 20, Series: 100, Findings: 5})
	return &importer{l.Imports(func() time.Time { return at }, func(_ context.Context, change func() error) error { return change() }), t, l, path}
}

// orders returns the events numbered [from, to) of cases with seven steps, with their times shifted.
func orders(from, to int, shift time.Duration) (obs []analysis.Observation) {
	for i := from; i < to; i++ {
		e := entropy.Event{ID: fmt.Sprint("e", i), EntityID: "order:all", Type: fmt.Sprint("order.step", i%7), CorrelationID: fmt.Sprint("order:", i/7),
			TS: at.Add(time.Duration(i-2000)*10*time.Minute + shift), Source: entropy.Source{System: "shop"}, Attrs: fmt.Appendf(nil, `{"latency_ms":%d}`, i)}
		obs = append(obs, analysis.Observation{Event: e, Body: []byte(asJSON(e)), Origin: "http:admin"})
	}
	return obs
}

func (m *importer) send(spec analysis.ImportSpec, obs []analysis.Observation, dead ...analysis.DeadItem) (int64, []analysis.IngestResult) {
	m.t.Helper()
	begun, err := m.BeginImport(ctx, spec)
	succeed(m.t, err)
	results, _, err := m.RecordImport(ctx, begun.ID, at, obs, dead)
	succeed(m.t, err)
	_, _, err = m.RecordImport(ctx, begun.ID, at, obs, dead) // as after a lost response
	succeed(m.t, err)
	return begun.ID, results
}

func (m *importer) add(spec analysis.ImportSpec, obs []analysis.Observation, dead ...analysis.DeadItem) int64 {
	m.t.Helper()
	id, _ := m.send(spec, obs, dead...)
	c, err := m.FinishImport(ctx, id)
	succeed(m.t, err)
	if again, err := m.FinishImport(ctx, id); err != nil || again != c {
		m.t.Fatalf("finished with %+v, then with %+v: %v", c, again, err)
	}
	succeed(m.t, m.l.Summarize(ctx, 1))
	return c.ID
}

func (m *importer) remove(id, removed, kept int64) {
	m.t.Helper()
	if c, err := m.RemoveImport(ctx, id); err != nil || c.Removed != removed || c.Kept != kept {
		m.t.Fatalf("got %+v, want %d removed and %d kept: %v", c, removed, kept, err)
	}
}

func (m *importer) contents() map[string]string {
	m.t.Helper()
	page, err := m.l.Events(ctx, entropy.LedgerFilter{Types: []string{"order."}, Limit: 1000})
	succeed(m.t, err)
	steps, err := m.l.Steps(ctx, ledger.StepFilter{Entity: "order:all"})
	succeed(m.t, err)
	transitions, err := m.l.Transitions(ctx, ledger.StepFilter{})
	succeed(m.t, err)
	history, err := m.l.History(ctx)
	succeed(m.t, err)
	all := map[string]string{"steps": asJSON(steps), "transitions": asJSON(transitions), "events": "", "history": ""}
	for _, e := range page.Entries {
		all["events"] += string(e.Event)
	}
	for i := range history {
		all["history"] += string(history[i].Event)
	}
	return all
}

// holds checks that the ledger is intact, and equals one that has received only obs.
func (m *importer) holds(obs []analysis.Observation) {
	m.t.Helper()
	right := newImporter(m.t)
	record(m.t, right.l, obs)
	got := m.contents()
	for name, want := range right.contents() {
		if got[name] != want {
			m.t.Errorf("%s:\n got %.600s\nwant %.600s", name, got[name], want)
		}
	}
	succeed(m.t, sqlite.Verify(ctx, m.path))
}

func file(name string) analysis.ImportSpec { return analysis.ImportSpec{File: name} }

func TestReplaceAnImportBetweenOthers(t *testing.T) {
	m := newImporter(t)
	m.add(file("jan"), orders(0, 100, 0))
	wrong := m.add(file("feb"), append(orders(100, 400, 9*time.Hour), orders(900, 910, 0)...))
	march := m.add(file("mar"), orders(400, 450, 0))
	id, results := m.send(file("feb"), orders(100, 400, 0))
	if r := results[0]; r.Import != wrong || !strings.HasPrefix(r.Differs, "ts is ") {
		t.Errorf("a corrected record gives %+v", r)
	}
	if c, err := m.FinishImport(ctx, id); err != nil || c.ID != 0 {
		t.Errorf("an import that stored nothing remains: %+v, %v", c, err)
	}
	right := m.add(analysis.ImportSpec{Replaces: wrong}, orders(100, 400, 0))
	m.holds(orders(0, 450, 0))
	m.remove(march, 50, 0)
	m.remove(right, 300, 0)
	m.holds(orders(0, 100, 0))
}

func TestRemovalKeepsWhatOthersSupplied(t *testing.T) {
	m := newImporter(t)
	record(t, m.l, orders(0, 7, 0))
	first := m.add(file("a"), orders(0, 70, 0))
	if again := m.add(file("a"), orders(0, 70, 0)); again != first {
		t.Errorf("repeating import %d made import %d", first, again)
	}
	second := m.add(file("b"), orders(56, 84, 0))
	record(t, m.l, orders(14, 21, 0))
	_, newest, err := sqlite.Newest(ctx, m.path, 0)
	succeed(t, err)
	m.remove(first, 42, 28)
	m.holds(slices.Concat(orders(0, 7, 0), orders(14, 21, 0), orders(56, 84, 0)))
	m.remove(second, 28, 0)
	m.holds(slices.Concat(orders(0, 7, 0), orders(14, 21, 0)))
	if _, e, err := sqlite.Newest(ctx, m.path, newest.Row); err != nil || e.Row != newest.Row || !e.ReceivedAt.Equal(newest.ReceivedAt) {
		t.Errorf("a standby's newest event would count as lost: %+v, %v", e, err)
	}
}

func TestReplaceOverlappingImports(t *testing.T) {
	m := newImporter(t)
	a, b := m.add(file("a"), orders(0, 60, time.Hour)), m.add(file("b"), orders(40, 100, time.Hour))
	a = m.add(analysis.ImportSpec{Replaces: a}, orders(0, 60, 0))
	m.holds(append(orders(0, 60, 0), orders(60, 100, time.Hour)...))
	if id := m.add(analysis.ImportSpec{File: "b", Overwrite: true}, orders(40, 100, 0)); id != b {
		t.Errorf("overwriting all of import %d made import %d", b, id)
	}
	m.holds(orders(0, 100, 0))
	m.remove(a, 40, 20)
	m.holds(orders(40, 100, 0))
}

func TestFailedReplacementChangesNothing(t *testing.T) {
	m := newImporter(t)
	spec := analysis.ImportSpec{Replaces: m.add(file("a"), orders(0, 50, 0))}
	interrupted, _ := m.send(spec, orders(0, 20, time.Hour))
	empty, _ := m.send(spec, nil)
	bad, _ := m.send(spec, orders(40, 60, time.Hour), analysis.DeadItem{Raw: "?"})
	cut, _ := m.send(analysis.ImportSpec{File: "-", Replaces: spec.Replaces}, orders(0, 49, time.Hour))
	unrelated, _ := m.send(spec, orders(100, 200, 0))
	for _, id := range []int64{empty, bad, cut, unrelated} {
		if _, err := m.FinishImport(ctx, id); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("import %d: %v", id, err)
		}
	}
	_, _, err := m.l.Record(ctx, at.Add(25*time.Hour), orders(0, 60, 0), nil)
	succeed(t, err)
	m.holds(orders(0, 60, 0))
	_, _, err = m.l.Prune(ctx, sqlite.Retention{})
	succeed(t, err)
	if _, err := m.FinishImport(ctx, interrupted); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("an abandoned replacement was kept: %v", err)
	}
}

func TestRemovalTakesDeadLetters(t *testing.T) {
	m := newImporter(t)
	id := m.add(file("a"), nil, analysis.DeadItem{Raw: "revived"}, analysis.DeadItem{Raw: "own"}, analysis.DeadItem{Raw: "shared"})
	_, _, err := m.l.Record(ctx, at, nil, []analysis.DeadItem{{Raw: "shared"}})
	succeed(t, err)
	_, err = m.l.Revive(ctx, at, 1, &orders(0, 1, 0)[0])
	succeed(t, err)
	m.remove(id, 1, 0)
	if left, err := m.l.DeadItems(ctx, 0, 10); err != nil || len(left) != 1 || left[0].Raw != "shared" {
		t.Errorf("left are %+v: %v", left, err)
	}
}

func TestReplaceAnExpiredImport(t *testing.T) {
	m := newImporter(t)
	wrong := m.add(file("a"), orders(0, 100, time.Hour))
	if n, _, err := m.l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Hour), Counts: at.AddDate(-1, 0, 0)}); err != nil || n != 99 {
		t.Fatal(n, err)
	}
	m.add(analysis.ImportSpec{Replaces: wrong}, orders(0, 100, 0))
	m.holds(orders(0, 100, 0))
	_, _, err := m.l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Hour)})
	succeed(t, err)
	_, _, err = m.l.Record(ctx, at.Add(2*time.Hour), orders(100, 101, 0), nil)
	succeed(t, err)
	_, _, err = m.l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Hour), Counts: at.Add(time.Hour)})
	succeed(t, err)
	if all, err := m.Imports(ctx, 0); err != nil || len(all) != 0 {
		t.Errorf("imports outlive their counts: %+v, %v", all, err)
	}
}

func TestEarlierEventsBecomeImports(t *testing.T) {
	path, obs := filepath.Join(t.TempDir(), "ledger.db"), orders(0, 300, 0)
	obs[0].Origin = "nats:shop"
	old(t, path, obs)
	m := importerAt(t, path)
	all, err := m.Imports(ctx, 0)
	if err != nil || len(all) != 1 || all[0].Source != "shop" || !all[0].Finished {
		t.Fatalf("%+v: %v", all, err)
	}
	m.holds(obs)
	m.remove(all[0].ID, 299, 0)
	m.holds(obs[:1])
}

func TestBackfill(t *testing.T) {
	m := newImporter(t)
	m.add(file("feb"), orders(100, 200, 0))
	m.add(file("apr"), orders(300, 400, 0))
	march := m.add(file("mar"), orders(190, 310, 0))
	m.holds(orders(100, 400, 0))
	m.add(file("jan"), orders(50, 100, 0))
	m.holds(orders(50, 400, 0))
	m.remove(march, 100, 20)
	record(t, m.l, orders(400, 410, 0))
	id, _ := m.send(file("dec"), orders(0, 50, 0))
	if c, err := m.FinishImport(ctx, id); err != nil || c != (analysis.ImportChange{ID: id, Backlog: true}) {
		t.Errorf("after live events: %+v, %v", c, err)
	}
	m.holds(slices.Concat(orders(50, 200, 0), orders(300, 410, 0), orders(0, 50, 0)))
}

func TestAnImportBehindNewerEventsIsABacklog(t *testing.T) {
	for _, earlier := range []string{"imported", "expired", "live"} {
		m := newImporter(t)
		if obs := slices.Concat(orders(100, 150, 0), orders(160, 200, 0)); earlier == "live" {
			record(t, m.l, obs)
		} else {
			m.add(file("a"), obs)
		}
		if earlier == "expired" {
			record(t, m.l, orders(0, 1, 0)) // the last row never expires
			_, _, err := m.l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Hour), Counts: at.AddDate(-1, 0, 0)})
			succeed(t, err)
		}
		for _, from := range []int{150, 200, 205} {
			id, _ := m.send(file("b"), orders(from, from+10, 0))
			if c, err := m.FinishImport(ctx, id); err != nil || c.Backlog != (from == 150) {
				t.Errorf("from %d, after %s events: %+v, %v", from, earlier, c, err)
			}
		}
	}
}

func TestRepeatingAnInterruptedImportTakesItOver(t *testing.T) {
	m := newImporter(t)
	m.send(file("a"), orders(0, 20, 0))
	m.remove(m.add(file("a"), orders(0, 50, 0)), 50, 0)
}
