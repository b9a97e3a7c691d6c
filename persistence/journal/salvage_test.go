package journal

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var pageStep = flag.Int("page-step", 13, "TestRepairOfAnyPage damages one page in so many")

// lived returns a closed journal with jobs in all states.
func lived(t *testing.T) (path string, jobs []*tracker) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "journal.db")
	m := &many{j: open(t, Config{Path: path, unsafe: true}), r: rand.New(rand.NewPCG(7, 7))}
	for range 200 {
		m.step(t)
	}
	if err := m.j.Close(); err != nil {
		t.Fatal(err)
	}
	return path, slices.Concat(m.live, m.ended)
}

// checkSalvage repairs a journal and checks its jobs. Waiting jobs must be able to continue, and the result must pass
// verification.
func checkSalvage(t *testing.T, path string, trackers []*tracker) *Journal {
	t.Helper()
	if r, err := Repair(t.Context(), path, path+".new"); err != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	j := open(t, Config{Path: path + ".new", unsafe: true})
	for _, k := range trackers {
		got, err := j.Job(t.Context(), k.job.ID)
		switch {
		case err != nil:
			t.Fatal(err)
		case asJSON(got) == asJSON(k.job):
		case !reasons.Salvaged.In(got.Message), !slices.Equal(got.Spec.Command, k.job.Spec.Command),
			k.job.State.Terminal() && got.State != k.job.State, !k.job.State.Terminal() && !got.Held:
			t.Errorf("the job is %s, and was %s", asJSON(got), asJSON(k.job))
		}
		if !got.State.Terminal() {
			must(t, j, (&tracker{job: got, now: k.now}).change(t, jobs.Cancel{}))
		}
	}
	if v, err := j.Verify(t.Context(), nil); err != nil || !v.OK() {
		t.Errorf("%v\n%s", err, v.String())
	}
	return j
}

// proves P-2, P-4 (repair): a job survives damage to any of its events. It keeps its outcome, or is held. The positions
// of lost events are not reused.
func TestRepairRunsNoJobAgain(t *testing.T) {
	t.Parallel()
	for _, which := range []string{"version=1 AND seq<30", "type='job.succeeded' AND seq>120", "seq BETWEEN 150 AND 170"} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			path, jobs := lived(t)
			again := open(t, Config{Path: path, unsafe: true})
			end := entropy.Position{Epoch: again.starts[0].epoch, Seq: again.Seq()}
			if err := again.Close(); err != nil {
				t.Fatal(err)
			}
			raw(t, path, "UPDATE event SET body='{}' WHERE "+which)
			j := checkSalvage(t, path, jobs)
			if keptEnd := j.Removed() > 0; j.Contains(end) != keptEnd {
				t.Errorf("the old end was saved: %t; its position is known: %t", keptEnd, j.Contains(end))
			}
			for _, upto := range []uint64{j.Removed() + 40, j.Seq() - 10} { // retention still works on the repaired journal
				if _, err := j.Cut(t.Context(), Cut{Upto: upto, Gone: map[int64]bool{}}); err != nil {
					t.Fatal(err)
				}
				if v, err := j.Verify(t.Context(), nil); err != nil || !v.OK() {
					t.Fatalf("cut at %d: %v\n%s", upto, err, v.String())
				}
			}
		})
	}
}

// proves P-2, P-4 (repair): no job is lost when any one page is zeroed or torn. If the damage prevents opening the file
// at all, the error has a hint.
func TestRepairOfAnyPage(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	const size = 4096
	clean, jobs := lived(t)
	content, err := os.ReadFile(clean)
	if err != nil {
		t.Fatal(err)
	}
	for no := 1; no < len(content)/size; no += *pageStep {
		for how, from := range map[string]int{"zeroed": 0, "torn": size / 2} {
			t.Run(fmt.Sprint(how, no+1), func(t *testing.T) {
				path, b := filepath.Join(t.TempDir(), "journal.db"), bytes.Clone(content)
				clear(b[no*size+from : (no+1)*size])
				if err := os.WriteFile(path, b, 0o600); err != nil {
					t.Fatal(err)
				}
				r, err := OpenReader(t.Context(), path)
				if err != nil {
					if entropy.AsError(err).Hint == "" {
						t.Errorf("it is refused without a hint: %v", err)
					}
					return
				}
				r.Close()
				checkSalvage(t, path, jobs)
			})
		}
	}
}

// proves P-2: the first read of a corrupted event fails, and the journal then reports the damage.
func TestDamagedEventIsNotServed(t *testing.T) {
	t.Parallel()
	path, _ := lived(t)
	raw(t, path, "UPDATE event SET body=(SELECT body FROM event WHERE seq=2) WHERE seq=1")
	j := open(t, Config{Path: path, unsafe: true})
	if got, err := j.Job(t.Context(), "job-0001"); entropy.ErrorCode(err) != entropy.CodeConflict || j.Damage() == nil {
		t.Errorf("the job is %+v, %v; the alarm is %v", got, err, j.Damage())
	}
	if _, err := j.Events(t.Context(), entropy.EventFilter{}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("its events: %v", err)
	}
}
