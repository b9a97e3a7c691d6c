package journal

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// many is a test generator that writes jobs with random lifecycles, both sequential and interleaved.
type many struct {
	j     *Journal
	r     *rand.Rand
	live  []*tracker
	ended []*tracker
	n     int
	claim uint64
}

func (m *many) step(t *testing.T) {
	if len(m.live) < 5 || m.r.IntN(4) == 0 {
		m.n++
		k := newTracker(fmt.Sprintf("job-%04d", m.n))
		s := spec()
		s.Labels = map[string]string{"n": fmt.Sprint(m.n % 3)}
		must(t, m.j, k.submit(t, s))
		m.live = append(m.live, k)
		return
	}
	i := m.r.IntN(len(m.live))
	k := m.live[i]
	switch {
	case k.job.State == entropy.Retrying:
		must(t, m.j, k.requeue(t))
	case k.job.Lease == nil:
		m.claim++
		must(t, m.j, k.assign(t, fmt.Sprint("w", m.r.IntN(3)), m.claim/2)) // some requests for jobs get two assignments
	case !k.job.Lease.Acked:
		must(t, m.j, k.ack(t))
	case m.r.IntN(3) == 0:
		must(t, m.j, k.lose(t))
	default:
		must(t, m.j, k.succeed(t))
	}
	if k.job.State.Terminal() {
		m.live = append(m.live[:i], m.live[i+1:]...)
		m.ended = append(m.ended, k)
	}
}

// proves P-4 (retention): the journal stays consistent after any cut. It passes verification, the remaining jobs are
// unchanged, appends still work, and the archive has every removed event exactly once.
func TestCut(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for seed := range testenv.Count[uint64](1, 2) {
		dir := t.TempDir()
		path, archive := filepath.Join(dir, "journal.db"), filepath.Join(dir, "archive")
		m := &many{j: open(t, Config{Path: path}), r: rand.New(rand.NewPCG(seed, 1))}
		w, _ := register(t, "w1")
		must(t, m.j, w)
		gone := make(map[entropy.JobID]bool)
		for range 4 {
			for range 150 + m.r.IntN(200) {
				m.step(t)
			}
			if m.r.IntN(3) == 0 { // sometimes reopen, to show that in-memory state does not matter
				if err := m.j.Close(); err != nil {
					t.Fatal(err)
				}
				m.j = open(t, Config{Path: path, unsafe: true})
			}
			c := Cut{Upto: m.j.Seq() - uint64(m.r.IntN(150)), Gone: make(map[int64]bool), Archive: archive}
			var wanted []entropy.JobID
			err := m.j.EachEnded(t.Context(), epoch0.Add(time.Hour), func(e Ended) error {
				if m.r.IntN(3) > 0 {
					c.Gone[e.No] = true
					wanted = append(wanted, entropy.JobID(e.ID))
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			report, err := m.j.Cut(t.Context(), c)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			for _, id := range wanted {
				if _, err := m.j.Job(t.Context(), id); entropy.ErrorCode(err) == entropy.CodeNotFound {
					gone[id] = true
					report.Jobs--
				}
			}
			if report.Jobs != 0 {
				t.Errorf("seed %d: the number of jobs that went is wrong by %d", seed, report.Jobs)
			}
			if r, err := m.j.Verify(t.Context(), nil); err != nil || !r.OK() {
				t.Fatalf("seed %d, cut at %d: %v\n%s", seed, report.Seq, err, r.String())
			}
		}
		if len(gone) < 10 {
			t.Errorf("seed %d: %d jobs went", seed, len(gone))
		}
		for _, k := range append(m.live, m.ended...) {
			got, err := m.j.Job(t.Context(), k.job.ID)
			if gone[k.job.ID] {
				continue
			}
			if err != nil || !reflect.DeepEqual(got.State, k.job.State) || got.Version != k.job.Version || got.Attempt != k.job.Attempt {
				t.Errorf("seed %d: %s is %+v, %v; want %+v", seed, k.job.ID, got, err, k.job)
			}
		}
		checkArchive(t, m.j, archive)
	}
}

// checkArchive reads the archive and then the journal: together they have every event.
func checkArchive(t *testing.T, j *Journal, archive string) {
	t.Helper()
	next := uint64(1)
	take := func(e entropy.Event) error {
		if e.Seq != next {
			return fmt.Errorf("event %d comes after %d", e.Seq, next-1)
		}
		next++
		return nil
	}
	if err := ReadArchive(archive, take); err != nil {
		t.Fatal(err)
	}
	if next != j.cut.Load()+1 || next < 200 {
		t.Errorf("the archive ends at %d, the journal begins after %d", next-1, j.cut.Load())
	}
	for pos := (entropy.Position{}); ; {
		page, err := j.Events(t.Context(), entropy.EventFilter{After: pos, Limit: 100})
		if err != nil {
			t.Fatal(err)
		}
		if len(page.Events) == 0 {
			break
		}
		for _, e := range page.Events {
			if err := take(e); err != nil {
				t.Fatal(err)
			}
		}
		pos = page.Next
	}
	if next != j.Seq()+1 {
		t.Errorf("the events end at %d, want %d", next-1, j.Seq())
	}
	if _, err := j.Events(t.Context(), entropy.EventFilter{After: entropy.Position{Epoch: 1, Seq: 5}}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a follower that is behind what is kept hears %v", err)
	}
	files, _ := filepath.Glob(filepath.Join(archive, "events-*"))
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 4
	if err := os.WriteFile(files[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := ReadArchive(archive, func(entropy.Event) error { return nil }); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a damaged archive: %v", err)
	}
}
