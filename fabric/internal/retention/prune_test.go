package retention

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openJournal(t *testing.T) *journal.Journal {
	t.Helper()
	j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(t.TempDir(), "journal.db"), Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { j.Close() })
	return j
}

// proves P-4 (retention): an array's inputs stay while members have yet to be created, even if no job uses them.
func TestInputsOfUnmadeMembersStay(t *testing.T) {
	t.Parallel()
	j, now, unused := openJournal(t), time.Now(), map[string]bool{}
	for id, canceled := range map[entropy.JobID]*time.Time{"waiting": nil, "canceled": &now} {
		sum := tree.Sum([]byte(id))
		spec := entropy.JobSpec{Command: []string{"true"}, Inputs: []entropy.Input{{Path: "input", SHA256: sum, Size: int64(len(id))}}}
		g, err := jobs.NewGroup([]entropy.Submission{{ID: id, Spec: spec, Array: &entropy.ArraySpec{Last: jobs.MaxArray}}}, "admin:t", now)
		must(t, err)
		g.Arrays[0].Rest.CanceledAt = canceled
		ch, err := g.Arrays[0].Change()
		must(t, err)
		_, err = j.Append(t.Context(), ch)
		must(t, err)
		unused[sum] = true
	}
	must(t, keepUsed(t.Context(), j.Reader, nil, new(service.Retention), nil, unused))
	if want := map[string]bool{tree.Sum([]byte("canceled")): true}; !maps.Equal(unused, want) {
		t.Errorf("unused are %v, want %v", unused, want)
	}
}

// consumedLedger is a ledger whose consumers have read everything.
type consumedLedger struct{}

func (consumedLedger) Consumed(context.Context) (uint64, error) { return math.MaxUint64, nil }
func (consumedLedger) Summarize(context.Context) error          { return nil }

// endAction records an action that ended at the given time, and returns the seq of its last event.
func endAction(t *testing.T, j *journal.Journal, id string, at time.Time) uint64 {
	t.Helper()
	q, err := (&entropy.ActionRequest{Envelope: json.RawMessage(`{"id":"` + id + `","event_type":"action.requested","attrs":{"command":"c"}}`)}).Read(at)
	must(t, err)
	created, err := q.Create(nil, actions.CommandPolicy{}, "admin:t", at)
	must(t, err)
	a, err := (*actions.Action)(nil).Next(created)
	must(t, err)
	canceled, err := a.Set(actions.ActionCancel, "admin:t", entropy.Operation{}, at)
	must(t, err)
	a, err = a.Next(canceled)
	must(t, err)
	pos, err := j.Append(t.Context(), core.Change{Entity: core.Entity(actions.KindAction, id), Events: append(created, canceled...), State: a})
	must(t, err)
	return pos.Seq
}

// proves P-4 (retention): a prune reaches the last event of the entry that ended last, or of one that ended just before
// and was committed after it. A later event of a much older entry does not extend it over events that have not expired.
func TestPruneEndsAtTheNewestExpiredEntry(t *testing.T) {
	t.Parallel()
	for gap, extends := range map[time.Duration]bool{commitSkew - time.Second: true, commitSkew: false} {
		j, at := openJournal(t), time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
		want := endAction(t, j, "newest", at)
		if seq := endAction(t, j, "older", at.Add(-gap)); extends {
			want = seq
		}
		endAction(t, j, "unexpired", at.Add(time.Hour))
		s, ended := &selection{gone: map[int64]bool{}}, map[string]journal.Ended{}
		must(t, j.EndedActions(t.Context(), at.Add(time.Second), func(e journal.Ended) { ended[e.ID] = e }))
		s.take(ended["older"])
		s.take(ended["newest"])
		k := &Keeper{journal: j, ledger: consumedLedger{}, sinks: func() []outbox.Stats { return nil }}
		if upto, _, err := k.prunable(t.Context(), s); err != nil || upto != want {
			t.Errorf("with a gap of %v, the prune ends at %d, want %d: %v", gap, upto, want, err)
		}
	}
}
