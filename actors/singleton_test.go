package actors_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

func TestSingletonsAreChained(t *testing.T) {
	inLab(t, func(l *lab) {
		script := entropy.Input{Path: "s", SHA256: fmt.Sprintf("%x", sha256.Sum256(nil))}
		store := memjournal.NewFiles()
		if err := store.Put(t.Context(), script.SHA256, 0, strings.NewReader("")); err != nil {
			t.Fatal(err)
		}
		l.configure = func(c *actors.Config) { c.Store = store }
		l.crash()
		sub := func(id entropy.JobID, user string, after ...entropy.Dependency) entropy.Submission {
			return entropy.Submission{ID: id, Spec: entropy.JobSpec{Name: "train", Command: []string{"./s"}, Inputs: []entropy.Input{script}, After: after,
				Batch: &entropy.Batch{Dir: entropy.Directory{Path: "/d"}, Output: "out", User: user, Variables: map[string]string{"SLURM_JOB_DEPENDENCY": "singleton"}}}}
		}
		want := func(id entropy.JobID, want string) {
			t.Helper()
			var got []entropy.JobID
			for _, d := range l.job(id).Spec.After {
				got = append(got, d.Job)
			}
			if slices.Sort(got); fmt.Sprint(got) != want {
				t.Errorf("%s waits for %v, want %s", id, got, want)
			}
		}
		l.all(sub("b", "ann", entropy.Dependency{Job: "a", On: jobs.OnEnd}), sub("a", "ann"), sub("c", "ann"), sub("other", "bob"))
		want("a", "[]")
		want("c", "[a b]")
		want("other", "[]")

		l.crash()
		array := sub("d", "ann")
		array.Array = &entropy.ArraySpec{Last: 1}
		for range 2 { // a repeat changes nothing
			l.all(array)
			l.all(sub("e", "ann"))
		}
		want("d.1", "[a b c]")
		want("e", "[a b c d]")
		if got := l.job("d.1").Spec.Array.MaxRunning; got != 1 {
			t.Errorf("%d members run at once", got)
		}

		l.cancel("a")
		again, err := l.sys.Retry(t.Context(), "a", entropy.Operation{})
		if err != nil {
			t.Fatal(err)
		}
		want(again.ID, "[b c d e]")

		ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "second"})
		foreign := sub("f", "ann")
		foreign.Spec.Tenant = "physics"
		if _, err := l.sys.Submit(ctx, []entropy.Submission{foreign}); err != nil {
			t.Fatal(err)
		}
		want("f", "[]")
	})
}
