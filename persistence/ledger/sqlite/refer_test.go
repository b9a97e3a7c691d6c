package sqlite_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// facts is a fake journal.
type facts struct {
	events []entropy.Event
	common uint64 // the last seq that this history shares with earlier epochs
	epoch  uint64
}

func (f *facts) Epoch() uint64   { return f.epoch }
func (f *facts) Removed() uint64 { return 0 }
func (f *facts) Contains(p entropy.Position) bool {
	return p.Seq <= uint64(len(f.events)) && (p.Epoch == f.epoch || p.Seq <= f.common)
}

func (f *facts) Events(_ context.Context, q entropy.EventFilter) (page entropy.EventPage, _ error) {
	page.Next = entropy.Position{Epoch: f.epoch, Seq: uint64(len(f.events))}
	for _, e := range f.events[min(q.After.Seq, page.Next.Seq):] {
		if (q.Entity == "" || q.Entity == e.EntityID) && (q.Type == "" || q.Type == e.Type || strings.HasSuffix(q.Type, ".") && strings.HasPrefix(e.Type, q.Type)) {
			if page.Events = append(page.Events, e); len(page.Events) == min(q.Limit, 7) {
				page.Next.Seq = e.Seq
				break
			}
		}
	}
	return page, nil
}

// happen appends an event of the given type for an entity to the fake journal.
func (f *facts) happen(entity, typ string) {
	e := entropy.Event{ID: fmt.Sprint("e", f.epoch, "-", len(f.events)), Seq: uint64(len(f.events)) + 1, EntityID: entity, Type: typ, Version: 1, Schema: 1,
		TS: at.Add(time.Duration(len(f.events)) * time.Minute), Source: entropy.Source{System: "entropy"}, Attrs: json.RawMessage(`{"state":"x"}`), CorrelationID: "c" + entity}
	for i := range f.events {
		if f.events[i].EntityID == entity {
			e.Version++
		}
	}
	f.events = append(f.events, e)
}

// some adds events for jobs and workers in random order.
func (f *facts) some(rng *rand.Rand, n int) {
	for range n {
		id := rng.IntN(12)
		steps := []string{entropy.JobSubmitted, entropy.JobAssigned, jobs.JobStarted, entropy.JobSucceeded}
		step := 0
		for i := range f.events {
			if f.events[i].EntityID == fmt.Sprint("job:", len(f.events)/60, "-", id) {
				step++
			}
		}
		if id == 0 || step == len(steps) {
			f.happen("worker:w", "worker.returned")
			continue
		}
		f.happen(fmt.Sprint("job:", len(f.events)/60, "-", id), steps[step])
	}
}

// relay delivers the events that a ledger lacks, in batches.
func relay(t *testing.T, l *sqlite.Ledger, f *facts, piece int) {
	t.Helper()
	pos, err := l.Relayed(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for rest := f.events[pos.Seq:]; len(rest) > 0; {
		n := min(piece, len(rest))
		if err := l.Relay(ctx, at, rest[:n], entropy.Position{Epoch: f.epoch, Seq: rest[n-1].Seq}); err != nil {
			t.Fatal(err)
		}
		rest = rest[n:]
	}
}

// answers returns the results of all queries on a ledger.
func answers(t *testing.T, l *sqlite.Ledger, limit int) map[string]any {
	t.Helper()
	all := make(map[string]any)
	for name, f := range map[string]entropy.LedgerFilter{
		"all": {}, "job": {Entity: "job:0-3"}, "worker": {Entity: "worker:w"}, "type": {Types: []string{entropy.JobAssigned}},
		"types": {Types: []string{"worker.", entropy.JobSucceeded}}, "jobs": {Types: []string{"job."}}, "correlation": {CorrelationID: "cjob:1-2"},
		"time": {From: at.Add(time.Hour), To: at.Add(2 * time.Hour)}, "outside": {Types: []string{"x"}},
	} {
		var entries []analysis.LedgerEntry
		for f.Limit = limit; ; {
			page, err := l.Events(ctx, f)
			if err != nil {
				t.Fatal(err)
			}
			entries = append(entries, page.Entries...)
			if len(page.Entries) < limit {
				break
			}
			f.After = page.Next
		}
		all[name] = entries
	}
	var copied []ledger.Row
	last, err := l.Last(ctx)
	for after := uint64(0); err == nil && after < last; after = copied[len(copied)-1].Row {
		var rows []ledger.Row
		if rows, err = l.Rows(ctx, after, last, limit, 1<<20); len(rows) == 0 {
			t.Fatal("there are rows, and none is given", after, last, err)
		}
		copied = append(copied, rows...)
	}
	steps, err1 := l.Steps(ctx, ledger.StepFilter{})
	transitions, err2 := l.Transitions(ctx, ledger.StepFilter{})
	if err != nil || err1 != nil || err2 != nil {
		t.Fatal(err, err1, err2)
	}
	all["rows"], all["steps"], all["transitions"] = copied, steps, transitions
	return all
}

// proves E-1: a ledger that stores references to the journal gives the same results as one that stores copies.
func TestReferringAnswersAsCopying(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 1))
		f := &facts{epoch: 1}
		dir := t.TempDir()
		copying, referring := open(t, filepath.Join(dir, "copying.db")), open(t, filepath.Join(dir, "referring.db"))
		if err := referring.Refer(ctx, f); err != nil {
			t.Fatal(err)
		}
		for i := range 8 {
			f.some(rng, 5+rng.IntN(30))
			piece := 1 + rng.IntN(20)
			obs := []analysis.Observation{observation(fmt.Sprint("o", i), "k:1", "x", at)}
			for _, l := range []*sqlite.Ledger{copying, referring} {
				relay(t, l, f, piece)
				if _, _, err := l.Record(ctx, at, obs, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		limit := 1 + rng.IntN(40)
		want, got := answers(t, copying, limit), answers(t, referring, limit)
		for name := range want {
			if !reflect.DeepEqual(want[name], got[name]) {
				t.Errorf("seed %d: %s: a ledger that refers says\n%v\none that copies\n%v", seed, name, asJSON(got[name]), asJSON(want[name]))
			}
		}
	}
}

// change runs a SQL statement directly on a ledger's file, through a separate connection.
func change(t *testing.T, path, statement string) {
	t.Helper()
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(statement); err != nil {
		t.Fatal(err)
	}
}

func asJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// proves E-1: events that an earlier release copied are not duplicated when the journal is relayed again from the start.
func TestReferringAfterCopying(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	f := &facts{epoch: 1}
	f.some(rand.New(rand.NewPCG(3, 3)), 50)
	l := open(t, path)
	relay(t, l, f, 10)
	want := answers(t, l, 100)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	change(t, path, "INSERT INTO cursor SELECT 'copied', epoch, seq FROM cursor WHERE source = 'journal'") // as the migration does
	l = open(t, path)
	if err := l.Refer(ctx, f); err != nil {
		t.Fatal(err)
	}
	if err := l.Relay(ctx, at, f.events, entropy.Position{Epoch: 1, Seq: 50}); err != nil {
		t.Fatal(err)
	}
	if got := answers(t, l, 100); !reflect.DeepEqual(got, want) {
		t.Errorf("relayed again:\n%v\nbefore\n%v", asJSON(got), asJSON(want))
	}
}

// The ledger keeps working after the journal that it refers to is replaced by a restored copy.
func TestReferringToAnotherHistory(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	f := &facts{epoch: 1}
	f.some(rand.New(rand.NewPCG(4, 4)), 60)
	l := open(t, path)
	if err := l.Refer(ctx, f); err != nil {
		t.Fatal(err)
	}
	relay(t, l, f, 20)
	f = &facts{epoch: 2, common: 40, events: slices.Clone(f.events[:40])}
	f.happen("job:new", entropy.JobSubmitted)
	if err := l.Refer(ctx, f); err != nil {
		t.Fatal(err)
	}
	relay(t, l, f, 20)
	page, err := l.Events(ctx, entropy.LedgerFilter{Types: []string{"job."}, Limit: 1000})
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, e := range page.Entries {
		var ev entropy.Event
		if err := json.Unmarshal(e.Event, &ev); err != nil {
			t.Fatal(err)
		}
		got = append(got, ev.ID)
	}
	for _, e := range f.events {
		if strings.HasPrefix(e.Type, "job.") {
			want = append(want, e.ID)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the ledger has %v, the journal %v", got, want)
	}
}

// A follower that had read events lost in a restore still receives the events that replace them.
func TestRowsOfLostEventsAreNotReused(t *testing.T) {
	t.Parallel()
	l := open(t, filepath.Join(t.TempDir(), "ledger.db"))
	old, repaired := &facts{epoch: 1}, &facts{epoch: 2, common: 10}
	for i := range 30 {
		old.happen(fmt.Sprint("job:", i), entropy.JobSubmitted)
	}
	repaired.events = slices.Clone(old.events[:10])
	repaired.happen("job:new", entropy.JobSubmitted)
	for _, f := range []*facts{old, repaired} {
		if err := l.Refer(ctx, f); err != nil {
			t.Fatal(err)
		}
		relay(t, l, f, 10)
	}
	if page, err := l.Events(ctx, entropy.LedgerFilter{After: 30, Limit: 10}); err != nil || len(page.Entries) != 1 {
		t.Errorf("after row 30 come %d events, want 1: %v", len(page.Entries), err)
	}
}

// Owes keeps the journal from pruning events that a follower has not read yet.
func TestOwes(t *testing.T) {
	t.Parallel()
	f := &facts{epoch: 1}
	for i := range 30 {
		f.happen(fmt.Sprint("job:", i), entropy.JobSubmitted)
	}
	l := open(t, filepath.Join(t.TempDir(), "ledger.db"))
	if err := l.Refer(ctx, f); err != nil {
		t.Fatal(err)
	}
	relay(t, l, f, 10)
	if seq, err := l.Owes(ctx, "f", ""); err != nil || seq < 30 {
		t.Errorf("nobody follows, and %d is owed: %v", seq, err)
	}
	for _, row := range []uint64{0, 7, 10, 29} {
		if err := l.SetCursor(ctx, "f", row); err != nil {
			t.Fatal(err)
		}
		if seq, err := l.Owes(ctx, "f", ""); err != nil || seq != row {
			t.Errorf("somebody is at row %d, and the journal may go up to %d: %v", row, seq, err)
		}
	}
	if _, _, err := l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if page, err := l.Events(ctx, entropy.LedgerFilter{Limit: 1000}); err != nil || len(page.Entries) != 10 {
		t.Errorf("after the oldest were forgotten %d are there: %v", len(page.Entries), err)
	}
}
