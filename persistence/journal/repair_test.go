package journal

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// proves P-2, P-4 (repair): Repair rebuilds all damaged derived tables from the events. If an event is damaged, it
// saves the events before it. Either way the result is a consistent journal.
func TestRepair(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cut    bool
		damage string
		lost   bool
	}{
		"derived tables":              {false, "UPDATE job SET state='failed', queue='x'; DELETE FROM job_spec WHERE ordinal%3=0; DELETE FROM doc; DELETE FROM lease; DELETE FROM job_label; DELETE FROM claim", false},
		"an event":                    {false, "UPDATE event SET body='{}' WHERE seq=(SELECT max(seq)*2/3 FROM event)", true},
		"a seal":                      {false, "DELETE FROM batch_seal WHERE last_seq=(SELECT last_seq FROM batch_seal ORDER BY last_seq DESC LIMIT 1 OFFSET 50)", true},
		"tables after a cut":          {true, "UPDATE job SET state='failed'; DELETE FROM doc; DELETE FROM lease; DELETE FROM claim", false},
		"an event after a cut":        {true, "UPDATE event SET crc=crc+1 WHERE seq=(SELECT max(seq)-40 FROM event)", true},
		"nothing, and it was cut too": {true, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "journal.db")
			m := &many{j: open(t, Config{Path: path, unsafe: true}), r: rand.New(rand.NewPCG(7, 7))}
			w, _ := register(t, "w1")
			must(t, m.j, w)
			for range 400 {
				m.step(t)
			}
			if c.cut {
				gone := make(map[int64]bool)
				if err := m.j.EachEnded(t.Context(), epoch0.Add(time.Hour), func(e Ended) error { gone[e.No] = e.No%2 == 0; return nil }); err != nil {
					t.Fatal(err)
				}
				if _, err := m.j.Cut(t.Context(), Cut{Upto: m.j.Seq() - 120, Gone: gone}); err != nil {
					t.Fatal(err)
				}
			}
			seq := m.j.Seq()
			if err := m.j.chore(t.Context(), func(w *writer) error {
				if c.damage == "" {
					return nil
				}
				return w.run(c.damage)
			}); err != nil {
				t.Fatal(err)
			}
			if err := m.j.Close(); err != nil {
				t.Fatal(err)
			}
			repaired := path + ".new"
			r, err := Repair(t.Context(), path, repaired)
			if err != nil || (r.Lost > 0) != c.lost || m.j.Removed()+r.Events+r.Lost != seq || (r.Damage != "") != c.lost || r.Missing > 1 {
				t.Fatalf("%+v, %v; the journal was at %d", r, err, seq)
			}
			if v, err := VerifyFile(t.Context(), repaired); err != nil || !v.OK() || v.Seq != r.Seq {
				t.Fatalf("%v\n%s", err, v.String())
			}
			j := open(t, Config{Path: repaired})
			older := uint64(0)
			for _, k := range m.live {
				got, err := j.Job(t.Context(), k.job.ID)
				switch {
				case err != nil:
					t.Error(err)
				case reasons.Salvaged.In(got.Message):
					older++
				case got.Version != k.job.Version || (got.Lease == nil) != (k.job.Lease == nil):
					t.Errorf("%+v; want %+v", got, k.job)
				}
			}
			if older > r.Missing {
				t.Errorf("%d jobs lack details, %d could not be read", older, r.Missing)
			}
			k := m.live[0]
			if k.job.State == entropy.Pending {
				must(t, j, k.assign(t, "w1", 1000))
			}
		})
	}
}

// proves P-2: Scrub finds damage in the middle of a large journal, which Open does not check. The journal reports the
// damage from then on.
func TestScrub(t *testing.T) {
	t.Parallel()
	j := open(t, Config{unsafe: true})
	for i := range 60 {
		must(t, j, newTracker(fmt.Sprint("job-", i)).submit(t, spec()))
	}
	if err := j.Scrub(t.Context()); err != nil || j.Damage() != nil {
		t.Fatalf("a whole journal: %v, %v", err, j.Damage())
	}
	if err := j.chore(t.Context(), func(w *writer) error { return w.run("UPDATE event SET type='job.other' WHERE seq=17") }); err != nil {
		t.Fatal(err)
	}
	if err := j.Scrub(t.Context()); entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(err.Error(), "event 17") || j.Damage() == nil {
		t.Errorf("a damaged one: %v, %v", err, j.Damage())
	}
}

// A result that arrives after a finished job's events were removed makes its record newer than its snapshot.
func TestRepairAfterALateResult(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	j, k := open(t, Config{Path: path, unsafe: true}), newTracker("a")
	must(t, j, k.submit(t, spec()))
	must(t, j, k.assign(t, "w1", 1))
	must(t, j, k.ack(t))
	l := k.lease()
	for k.job.Version < recordEvery-4 {
		must(t, j, k.lose(t))
		must(t, j, k.reattach(t, l))
	}
	must(t, j, k.lose(t))
	must(t, j, k.change(t, jobs.Cancel{}))
	if k.job.Version != recordEvery-1 {
		t.Fatalf("the event after version %d will not write a record", k.job.Version)
	}
	upto := j.Seq()
	for i := range 400 {
		must(t, j, newTracker(fmt.Sprint("b", i)).submit(t, spec()))
	}
	if r, err := j.Cut(t.Context(), Cut{Upto: j.Seq()}); err != nil || r.Seq < upto {
		t.Fatalf("%+v, %v", r, err)
	}
	must(t, j, k.change(t, jobs.Complete{WorkerID: l.WorkerID, JobID: "a",
		AssignmentID: l.AssignmentID, SpoolID: "spool-1", CompletionSeq: 1, Outcome: jobs.OutcomeSucceeded, ExitCode: new(0)}))
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if r, err := Repair(t.Context(), path, path+".new"); err != nil || r.Missing != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	verifiedFile(t, path+".new")
	if got, err := open(t, Config{Path: path + ".new"}).Job(t.Context(), "a"); err != nil || got.State != k.job.State || got.Version != k.job.Version {
		t.Errorf("%+v, %v; want %+v", got, err, k.job)
	}
}
