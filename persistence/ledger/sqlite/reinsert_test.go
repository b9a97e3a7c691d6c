package sqlite_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

func TestAdoptionsKeepTheirPlace(t *testing.T) {
	m := newImporter(t)
	adopt := func(id, entity string) {
		e := entropy.Event{ID: id, EntityID: entity, Type: analysis.EntropyAdopted, TS: at, Source: entropy.Source{System: "entropy"}}
		record(t, m.l, []analysis.Observation{{Event: e, Body: []byte(asJSON(e)), Origin: "analyzer"}})
	}
	want := func(order string) {
		t.Helper()
		page, err := m.l.Events(ctx, entropy.LedgerFilter{Types: []string{"order.", analysis.EntropyAdopted}, Limit: 100})
		succeed(t, err)
		var ids []string
		for _, entry := range page.Entries {
			var e entropy.Event
			succeed(t, json.Unmarshal(entry.Event, &e))
			ids = append(ids, e.ID)
		}
		if got := strings.Join(ids, " "); got != order {
			t.Errorf("got %s, want %s", got, order)
		}
		succeed(t, sqlite.Verify(ctx, m.path))
	}
	feb := m.add(file("feb"), orders(100, 103, 0))
	adopt("changed", "order:all")
	adopt("A", "order:unchanged")
	march := m.add(file("mar"), orders(200, 202, 0))
	adopt("B", "source:shop")
	adopt("other", "host:a")

	feb = m.add(analysis.ImportSpec{Replaces: feb}, orders(100, 103, time.Minute))
	want("changed other e100 e101 e102 A e200 e201 B")

	m.add(file("jan"), orders(0, 2, 0))
	want("changed other e0 e1 e100 e101 e102 A e200 e201 B")

	// This export has an unchanged row, corrected ones, those of March and a new one.
	feb = m.add(analysis.ImportSpec{Replaces: feb}, slices.Concat(orders(1, 2, 0), orders(100, 103, 0), orders(200, 203, 0)))
	want("changed other e0 e1 e100 e101 e102 A e200 e201 B e202")

	m.remove(feb, 4, 3)
	want("changed other e0 e1 A e200 e201 B")
	m.remove(march, 2, 0)
	want("changed other e0 e1 A B")
}

func TestScatteredCorrectionsStayInTimeOrder(t *testing.T) {
	m := newImporter(t)
	m.add(file("jan"), orders(0, 300, 0))
	m.add(file("feb"), orders(250, 400, 0))
	early, late := orders(20, 21, 25*time.Minute), orders(280, 281, -15*time.Minute)
	fix := m.add(analysis.ImportSpec{Overwrite: true}, slices.Concat(orders(5, 6, 0), early, orders(100, 101, 0), late, orders(399, 402, 0)))
	want := slices.Concat(orders(0, 20, 0), orders(21, 23, 0), early, orders(23, 279, 0), late, orders(279, 280, 0), orders(281, 402, 0))
	m.holds(want)
	m.remove(fix, 2, 5)
	m.holds(want[:400])
}

// A correction does not move its rows ahead of another source's, which would take that source's adoptions along.
func TestCorrectionsKeepTheOrderOfSources(t *testing.T) {
	m, other := newImporter(t), orders(500, 503, 0)
	for i := range other {
		other[i].Event.Source.System = "depot"
		other[i].Body = []byte(asJSON(other[i].Event))
	}
	m.add(file("jan"), orders(0, 3, 0))
	m.add(analysis.ImportSpec{File: "depot", Source: "depot"}, other)
	m.add(file("feb"), orders(3, 6, 0))
	m.add(analysis.ImportSpec{Overwrite: true}, slices.Concat(orders(0, 1, time.Minute), orders(1, 6, 0)))
	m.holds(slices.Concat(orders(0, 1, time.Minute), orders(1, 3, 0), other, orders(3, 6, 0)))
}
