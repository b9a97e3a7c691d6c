package journal

import (
	"reflect"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-10: with JobFilter.Fold, array members share one row only if they never started and have the same status.
// OmitEnv omits the environment variables and nothing else, whether jobs are loaded from events or from snapshots.
func TestBriefListing(t *testing.T) {
	t.Parallel()
	j := open(t, Config{unsafe: true})
	s := loginSpec()
	s.Name, s.Env[`"}`], s.Env["Z"], s.Queue = `"env":{`, `\"},"`, `\`, "q"
	changes, m := layOut(t, "a", 8, s)
	must(t, j, changes...)
	must(t, j, m[1].change(t, jobs.Hold{}), m[5].change(t, jobs.Hold{}), m[2].change(t, jobs.Reprioritize{Priority: 3}),
		m[3].change(t, jobs.Cancel{}), m[4].assign(t, "w", 1), m[4].ack(t), m[4].lose(t), m[4].requeue(t))
	must(t, j, newTracker("a.99").submit(t, entropy.JobSpec{Handler: "h", Queue: "q", Payload: []byte(`{"env":{"a":{}}}`), Env: s.Env}))
	for range 2 {
		page, err := j.Jobs(bg, entropy.JobFilter{Queue: "q", OmitEnv: true, Fold: true})
		if want := (map[entropy.JobID][]int{"a.0": {6, 7}, "a.1": {5}}); err != nil || len(page.Jobs) != 6 || !reflect.DeepEqual(page.Folded, want) {
			t.Fatalf("%d jobs, folded %v: %v", len(page.Jobs), page.Folded, err)
		}
		for _, got := range page.Jobs {
			want, err := j.Job(bg, got.ID)
			if err != nil {
				t.Fatal(err)
			}
			if want.Spec.Env = nil; !reflect.DeepEqual(got, want.Summary()) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		if _, err := j.Cut(bg, Cut{Upto: cutOfAll(t, j).Upto}); err != nil {
			t.Fatal(err)
		}
	}
}
