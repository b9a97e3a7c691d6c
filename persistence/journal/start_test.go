package journal

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// proves H-4, H-8: two diverging copies of a journal share only the positions from before the copy. A promoted copy has
// a higher epoch than the others, even if they restart later.
func TestCopiesShareNoPosition(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one, two := filepath.Join(dir, "one.db"), filepath.Join(dir, "two.db")
	run := func(path string, jobs ...string) (end entropy.Position) {
		j := open(t, Config{Path: path})
		for _, id := range jobs {
			must(t, j, newTracker(id).submit(t, spec()))
		}
		end = entropy.Position{Epoch: j.Epoch(), Seq: j.Seq()}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		return end
	}
	shared := []entropy.Position{run(one, "a", "b"), run(one, "c")}
	b, err := os.ReadFile(one)
	if err == nil {
		err = os.WriteFile(two, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	ofOne := []entropy.Position{run(one, "d"), run(one, "e", "f")}
	ofTwo := []entropy.Position{run(two, "g"), run(two, "h", "i")}
	check := func(path string, has, lacks []entropy.Position) {
		t.Helper()
		r, err := OpenReader(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		for _, pos := range has {
			if _, err := r.Events(t.Context(), entropy.EventFilter{After: pos}); err != nil {
				t.Errorf("%s: %v", filepath.Base(path), err)
			}
		}
		for _, pos := range lacks {
			if _, err := r.Events(t.Context(), entropy.EventFilter{After: pos}); entropy.ErrorCode(err) != entropy.CodeConflict {
				t.Errorf("%s goes on from %s: %v", filepath.Base(path), pos, err)
			}
		}
	}
	late := entropy.Position{Epoch: shared[1].Epoch, Seq: shared[1].Seq + 1} // in the last shared epoch, but never written
	check(one, append(shared, ofOne...), append(ofTwo, late))
	check(two, append(shared, ofTwo...), append(ofOne, late))
	if _, err := Promote(t.Context(), two); err != nil {
		t.Fatal(err)
	}
	promoted := run(two, "k")
	for range 5 {
		if last := run(one); core.Generation(last.Epoch) >= core.Generation(promoted.Epoch) {
			t.Fatalf("the other copy is at %s, the promoted one at %s", last, promoted)
		}
	}
	check(two, append(shared, append(ofTwo, promoted)...), ofOne)
}
