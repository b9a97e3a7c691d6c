package journal

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// runNumbered takes a job with a number from submitted to succeeded.
func runNumbered(t *testing.T, j *Journal, id string, number uint64) {
	t.Helper()
	k, cmd := newTracker(id), submitCmd(spec())
	cmd.Number = number
	for _, ch := range []core.Change{k.change(t, cmd), k.assign(t, "w1", number), k.ack(t), k.succeed(t)} {
		must(t, j, ch)
	}
}

func lastNumberOf(t *testing.T, j *Journal) uint64 {
	t.Helper()
	if r, err := j.Verify(t.Context(), nil); err != nil || !r.OK() {
		t.Fatalf("verify: %v\n%s", err, r.String())
	}
	last, err := j.LastNumber(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return last
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// proves that a job number is not reused after retention, a repair or a restore.
func TestNumbersAreNotReused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "journal.db")
	j := open(t, Config{Path: path})
	array, err := (&jobs.Array{ID: "arr", Version: 1, Number: 1, Spec: spec(), CreatedAt: epoch0}).Change()
	noError(t, err)
	must(t, j, array)
	runNumbered(t, j, "kept", 2)
	runNumbered(t, j, "pruned", 3)
	cut := Cut{Gone: make(map[int64]bool)}
	noError(t, j.EachEnded(t.Context(), epoch0.Add(time.Hour), func(e Ended) error {
		if e.ID == "pruned" {
			cut.Gone[e.No] = true
		}
		return nil
	}))
	cut.Upto = j.Seq()
	for i := range tailBatches + 1 { // the newest batches are never cut
		w, _ := register(t, name("w%d", i))
		must(t, j, w)
	}
	_, err = j.Cut(t.Context(), cut)
	noError(t, err)
	noError(t, j.Close())

	repaired := filepath.Join(dir, "repaired.db")
	_, err = Repair(t.Context(), path, repaired)
	noError(t, err)
	for _, file := range []string{path, repaired} {
		j := open(t, Config{Path: file})
		for number, want := range map[uint64]entropy.JobID{1: "arr", 2: "kept", 3: ""} {
			if id, err := j.Numbered(t.Context(), number); err != nil || id != want {
				t.Errorf("%s: number %d is %q, %v; want %q", file, number, id, err, want)
			}
		}
		if last := lastNumberOf(t, j); last != 3 {
			t.Errorf("%s: the last number is %d, want 3", file, last)
		}
		noError(t, j.Close())
	}
	_, err = Promote(t.Context(), path)
	noError(t, err)
	if last := lastNumberOf(t, open(t, Config{Path: path})); last < 3+numberJump {
		t.Errorf("the last number after a promotion is %d", last)
	}
}

// proves that promoting an older copy skips more job numbers, since the original had more time to assign them.
func TestNumbersJumpWithAge(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, Config{Path: path})
	runNumbered(t, j, "a", 1) // submitted at epoch0, long ago
	noError(t, j.Close())
	backup, err := os.ReadFile(path)
	noError(t, err)
	for _, age := range []time.Duration{-time.Hour, time.Minute, 24 * time.Hour} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "journal.db"), Now: func() time.Time { return epoch0.Add(time.Millisecond + age) }}.withDefaults()
		noError(t, os.WriteFile(cfg.Path, backup, 0o600))
		w, err := openWriter(t.Context(), &cfg)
		noError(t, err)
		noError(t, w.jumpNumbers(t.Context()))
		noError(t, w.close())
		want := 1 + numberJump + numbersPerSecond*uint64(max(0, age.Seconds()))
		if last := lastNumberOf(t, open(t, cfg)); last != want {
			t.Errorf("age %v: the last number is %d, want %d", age, last, want)
		}
	}
}

func TestNumericIDs(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	array, err := (&jobs.Array{ID: "9", Version: 1, Spec: spec(), CreatedAt: epoch0}).Change()
	noError(t, err)
	must(t, j, array)
	for _, id := range []string{"4", "5", "007", "10", "11", "6x"} {
		must(t, j, newTracker(id).submit(t, spec()))
	}
	if got, err := j.NumericIDs(t.Context(), 5, 10); err != nil || !slices.Equal(got, []uint64{5, 9, 10}) {
		t.Errorf("got %v, %v", got, err)
	}
}

// proves that a promoted copy skips ahead from the next job number set in the policy, even if no job has such a number yet.
func TestNumbersJumpFromThePolicy(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	j, before := open(t, Config{Path: path}), new(entropy.Policy)
	event, policy, err := before.Change(entropy.Policy{NextJobNumber: 50_000_000}, "", entropy.Operation{}, epoch0)
	noError(t, err)
	entity, _ := before.Entity()
	must(t, j, core.Change{Entity: entity, Events: []entropy.Event{event}, Before: before, State: policy})
	noError(t, j.Close())
	_, err = Promote(t.Context(), path)
	noError(t, err)
	if last := lastNumberOf(t, open(t, Config{Path: path})); last < 50_000_000+numberJump {
		t.Errorf("the last number after a promotion is %d", last)
	}
}

func TestOnlyALossyPromotionSkipsMessageNumbers(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	jump := func(_ any, err error) uint64 {
		noError(t, err)
		j := open(t, Config{Path: path})
		noError(t, j.Close())
		return j.NumberJump()
	}
	jump(nil, nil)
	lossless, lossy, later := jump(FailOver(t.Context(), path)), jump(Promote(t.Context(), path)), jump(FailOver(t.Context(), path))
	if lossless != 0 || lossy < 2*numberJump || later != lossy {
		t.Errorf("the jumps are %d, %d and %d", lossless, lossy, later)
	}
}
