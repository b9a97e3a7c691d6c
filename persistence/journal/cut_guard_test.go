package journal

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves P-4 (retention): a cut removes no damaged batch, because that would hide the damage.
func TestCutSparesDamagedBatches(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, Config{Path: path, unsafe: true})
	for i := range tailBatches + 5 {
		must(t, j, newTracker(fmt.Sprint("job-", i)).submit(t, spec()))
	}
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	shift := func(by int) {
		if _, err := db.Exec("UPDATE event SET version = version + ? WHERE seq = 2", by); err != nil {
			t.Fatal(err)
		}
	}
	shift(1)
	if r, err := j.Cut(t.Context(), Cut{Upto: j.Seq()}); err == nil || !strings.Contains(err.Error(), "cannot remove the oldest events") || j.Removed() != 0 {
		t.Fatalf("with a damaged event: %+v, %v", r, err)
	}
	shift(-1)
	if r, err := j.Cut(t.Context(), Cut{Upto: j.Seq()}); err != nil || j.Removed() < 2 {
		t.Errorf("without damage: %+v, %v", r, err)
	}
}

// proves P-4 (retention): a cut removes an expired action together with its last event. It keeps an action that has not
// ended or expired, and one whose last event comes after the cut.
func TestCutRemovesOnlyExpiredActions(t *testing.T) {
	t.Parallel()
	j, byID := open(t, Config{unsafe: true}), map[string]*actions.Action{}
	for _, id := range []string{"expired", "recent", "waiting", "later"} {
		ch := requested(t, id, "restart", "job:1")
		must(t, j, ch)
		byID[id] = ch.State.(*actions.Action)
	}
	cancel := func(id string, after time.Duration) {
		events, err := byID[id].Set(actions.ActionCancel, "admin:t", entropy.Operation{}, epoch0.Add(after))
		if err != nil {
			t.Fatal(err)
		}
		must(t, j, followed(t, byID[id], events))
	}
	cancel("expired", time.Second)
	cancel("recent", 2*time.Hour)
	first := j.Seq()
	cancel("later", time.Second)
	for _, step := range []struct {
		upto uint64
		left string
	}{{first, "later waiting recent"}, {j.Seq(), "waiting recent"}} {
		c := cutOfAll(t, j)
		c.Upto = step.upto
		if err := j.EndedActions(bg, epoch0.Add(time.Hour), func(e Ended) { c.Gone[e.No] = true }); err != nil {
			t.Fatal(err)
		}
		r, err := j.Cut(bg, c)
		if left := actionList(t, j, entropy.ActionFilter{}); err != nil || r.Actions != 1 || left != step.left {
			t.Fatalf("%+v, %v; left are %q, want %q", r, err, left, step.left)
		}
		if r, err := j.Verify(bg, nil); err != nil || !r.OK() {
			t.Fatalf("after the cut at %d: %v, %v", step.upto, r, err)
		}
	}
	_, err := j.Document(bg, "action:expired")
	wantCode(t, err, entropy.CodeNotFound)
}

// proves P-4 (retention): a transaction of a cut removes an expired action only if it removes the action's last event.
func TestCutStepRemovesAnActionWithItsLastEvent(t *testing.T) {
	t.Parallel()
	j, created := open(t, Config{unsafe: true}), requested(t, "a", "restart", "job:1")
	a := created.State.(*actions.Action)
	events, err := a.Set(actions.ActionCancel, "admin:t", entropy.Operation{}, epoch0)
	if err != nil {
		t.Fatal(err)
	}
	ends := []uint64{must(t, j, created).Seq, must(t, j, followed(t, a, events)).Seq}
	c := cutOfAll(t, j)
	if err := j.EndedActions(bg, epoch0.Add(time.Hour), func(e Ended) { c.Gone[e.No] = true }); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"a", ""} {
		err := j.step(bg, &c, ends[i], new(CutReport))
		if left := actionList(t, j, entropy.ActionFilter{}); err != nil || left != want {
			t.Fatalf("after the events up to %d, left is %q, want %q: %v", ends[i], left, want, err)
		}
	}
}

// succeedAfterLosses records a job that succeeds at its third attempt, and returns the leases of the two lost ones.
func (k *tracker) succeedAfterLosses(t *testing.T, j *Journal) (lost []jobs.Lease) {
	must(t, j, k.submit(t, spec()))
	for claim := range uint64(2) {
		must(t, j, k.assign(t, "w1", claim+1), k.ack(t))
		lost = append(lost, k.lease())
		must(t, j, k.lose(t), k.requeue(t))
	}
	must(t, j, k.assign(t, "w2", 1), k.ack(t), k.succeed(t))
	return lost
}

func (k *tracker) lateResult(t *testing.T, l jobs.Lease) core.Change {
	return k.change(t, jobs.Complete{WorkerID: l.WorkerID, JobID: k.job.ID,
		AssignmentID: l.AssignmentID, SpoolID: "spool-1", Outcome: jobs.OutcomeSucceeded, ExitCode: new(0)})
}

// proves P-4 (retention): a kept job is unchanged by cuts that remove first its end, and then its late results one by one.
func TestCutBetweenLateResults(t *testing.T) {
	t.Parallel()
	j, k := open(t, Config{unsafe: true}), newTracker("kept")
	lost := k.succeedAfterLosses(t, j)
	cutOfAll(t, j) // only for its filler batches
	if _, err := j.Cut(bg, Cut{Upto: j.Seq()}); err != nil {
		t.Fatal(err)
	}
	var ends []uint64
	for _, l := range lost {
		ends = append(ends, must(t, j, k.lateResult(t, l)).Seq)
	}
	cutOfAll(t, j)
	want, err := j.Job(bg, "kept")
	if err != nil {
		t.Fatal(err)
	}
	for _, upto := range ends {
		if r, err := j.Cut(bg, Cut{Upto: upto}); err != nil || r.Seq != upto || r.Jobs != 0 {
			t.Fatalf("the cut at %d: %+v, %v", upto, r, err)
		}
		if got, err := j.Job(bg, "kept"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("after the cut at %d, the job is %+v, %v; want %+v", upto, got, err, want)
		}
		if r, err := j.Verify(bg, nil); err != nil || !r.OK() {
			t.Errorf("after the cut at %d: %v, %v", upto, r, err)
		}
	}
}
