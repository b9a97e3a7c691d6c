package fabric_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
)

// pruneAfter prunes as if the given time had passed.
func (m *model) pruneAfter(age time.Duration) service.PruneReport {
	m.t.Helper()
	r, err := fabric.PruneAt(m.t.Context(), m.control, time.Now().Add(age), false)
	m.must(err)
	return r
}

// wantPruned checks that the given jobs are gone, and that all others are whole.
func (m *model) wantPruned(ids ...entropy.JobID) {
	m.t.Helper()
	for _, id := range ids {
		if _, err := m.control.Service().Job(m.t.Context(), id); entropy.ErrorCode(err) != entropy.CodeNotFound {
			m.t.Errorf("%s was not pruned: %v", id, err)
		}
		delete(m.jobs, id)
	}
	m.check(m.control, m.jobs)
}

// proves P-4 (retention): a size limit removes the oldest jobs beyond it, but none within a week. The archive can be turned off.
func TestPruneBySizeWithoutArchive(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "")
	m.succeed("job1", "job2", "job3") // each has 4 bytes of output and a file of 4 bytes
	m.putRule(service.RetentionRule{MaxBytes: 16 * entropy.Unit})
	m.changeRetention(func(r *service.Retention) { r.NoArchive = true })
	m.settle(70)
	m.pruneAfter(6 * oneDay)
	m.wantPruned()
	m.pruneAfter(8 * oneDay)
	m.wantPruned("job1")
	if archived, _ := os.ReadDir(filepath.Join(m.dir, fabric.ArchiveDir)); len(archived) > 0 {
		t.Errorf("the archive has %v", archived)
	}
}

// proves P-4 (retention): a prune removes nothing that it cannot archive.
func TestPruneStopsWithoutItsArchive(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "")
	m.succeed("old")
	m.settle(70)
	archive := filepath.Join(m.dir, fabric.ArchiveDir)
	m.must(os.WriteFile(archive, nil, 0o600))
	if _, err := fabric.PruneAt(t.Context(), m.control, time.Now().Add(20*oneDay), false); err == nil {
		t.Error("the prune reports no error")
	}
	m.wantPruned()
	m.must(os.Remove(archive))
	m.pruneAfter(20 * oneDay)
	m.wantPruned("old")
}

// proves P-4 (retention): a job stays until every consumer of the ledger has read its events.
func TestPruneWaitsForLedgerConsumers(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "", func(c *fabric.ControlConfig) { c.Rules.Off = true })
	ledger := fabric.LedgerOf(m.control)
	m.must(ledger.SetCursor(t.Context(), live.CursorName, 1))
	m.succeed("old")
	m.settle(70)
	if r := m.pruneAfter(20 * oneDay); !strings.Contains(r.Note, "ledger consumer") {
		t.Errorf("the note is %q", r.Note)
	}
	m.wantPruned()
	last, err := ledger.Last(t.Context())
	m.must(errors.Join(err, ledger.SetCursor(t.Context(), live.CursorName, last)))
	m.pruneAfter(20 * oneDay)
	m.wantPruned("old")
}

// proves P-4 (retention): a job that is pinned after a prune has selected it, or its output, stays whole. That prune
// stops, and the next one removes the other jobs.
func TestPinDuringPrune(t *testing.T) {
	t.Parallel()
	for part, rule := range map[string]service.RetentionRule{
		"job":    {Queue: "ci", Jobs: entropy.Duration(10 * oneDay)},
		"output": {Queue: "ci", Output: entropy.Duration(10 * oneDay)},
	} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			m := newModel(t, 1, t.TempDir(), "")
			m.fails = map[entropy.JobID]int{"pinned": 7}
			m.run(entropy.Submission{ID: "pinned", Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}, Queue: "ci"}}, false)
			m.succeed("other")
			m.putRule(rule)
			m.settle(70)
			_, err := fabric.PruneAtWithGate(t.Context(), m.control, time.Now().Add(20*oneDay), func() {
				m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"pinned"} })
			})
			if m.wantPruned(); err == nil || !strings.Contains(err.Error(), "the policy changed") {
				t.Errorf("the prune returned %v", err)
			}
			m.pruneAfter(20 * oneDay)
			m.wantPruned("other")
		})
	}
}

// proves P-4 (retention): pinning an array also keeps the array that retries it, with its members' output and files.
func TestAPinKeepsTheRetryOfAnArray(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "")
	m.fails = map[entropy.JobID]int{"pinned": 0}
	m.run(entropy.Submission{ID: "pinned", Array: &entropy.ArraySpec{Last: 1}, Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}}}, false)
	retry, err := m.control.Service().Retry(t.Context(), "pinned", entropy.Operation{})
	m.must(err)
	m.fails[retry.ID] = 7
	m.finish(retry.ID, false)
	m.succeed("other")
	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"pinned"} })
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay), Output: entropy.Duration(oneDay), Files: entropy.Duration(oneDay)})
	m.settle(70)
	m.pruneAfter(20 * oneDay)
	m.wantPruned("other")
}

// proves E-6: a negative retention keeps the ledger's events forever.
func TestLedgerKeptForever(t *testing.T) {
	t.Parallel()
	for keep, want := range map[time.Duration]int{-1: 1, oneDay: 0} {
		c, err := openModel(t.Context(), t.TempDir(), func(c *fabric.ControlConfig) { c.Ledger.Keep, c.Rules.Off = keep, true })
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		for _, typ := range []string{"oldest", "newer", "newest"} { // a prune keeps the newest rows
			e := entropy.Event{ID: typ, TS: time.Now().Add(-1000 * oneDay), Type: typ, EntityID: "k:1"}
			body, _ := json.Marshal(&e)
			if _, _, err := fabric.LedgerOf(c).Record(t.Context(), e.TS, []analysis.Observation{{Event: e, Body: body}}, nil); err != nil {
				t.Fatal(err)
			}
		}
		fabric.PruneLedger(t.Context(), c)
		if page, err := fabric.LedgerOf(c).Events(t.Context(), entropy.LedgerFilter{Types: []string{"oldest"}}); err != nil || len(page.Entries) != want {
			t.Errorf("with a retention of %v, %d events are left, %v", keep, len(page.Entries), err)
		}
	}
}
