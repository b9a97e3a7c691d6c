package jobs_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func groupSpec(after ...string) jobs.JobSpec {
	s := jobs.JobSpec{Command: []string{"x"}}
	for _, a := range after {
		id, on, _ := strings.Cut(a, ":")
		s.After = append(s.After, jobs.Dependency{Job: core.JobID(id), On: on})
	}
	return s
}

// proves J-10: cycles are found if and only if there are some, by comparison with
// a reference that sorts the jobs topologically.
func TestCyclesAreFound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 12).Draw(t, "jobs")
		subs := make([]jobs.Submission, n)
		edges := make(map[int]map[int]bool)
		for i := range subs {
			var after []string
			edges[i] = make(map[int]bool)
			for _, k := range rapid.SliceOfN(rapid.IntRange(0, 3*n), 0, 3).Draw(t, "after") {
				id := fmt.Sprint("j", k) // a job with k >= n is outside the group
				if k < n {
					edges[i][k] = true
					if k%3 == 0 {
						id += ".1" // a dependency on a member counts as one on its array
					}
				}
				after = append(after, id)
			}
			subs[i] = jobs.Submission{ID: core.JobID(fmt.Sprint("j", i)), Spec: groupSpec(after...)}
			if i%3 == 0 {
				subs[i].Array = &jobs.ArraySpec{Last: 2}
			}
		}
		for removed := true; removed; { // Kahn's algorithm: remove the jobs that have no dependencies left
			removed = false
			for i := range edges {
				if len(edges[i]) > 0 {
					continue
				}
				delete(edges, i)
				for _, e := range edges {
					delete(e, i)
				}
				removed = true
			}
		}
		_, err := jobs.NewGroup(subs, "p", time.Time{})
		if cyclic := len(edges) > 0; cyclic != (err != nil) {
			t.Fatalf("cyclic %v, error %v", cyclic, err)
		}
	})
}

// proves J-10: cycle detection does not walk every path. It is fast on the longest chain that fits in one call and on a
// ladder graph with 2^500 paths.
func TestCyclesInTime(t *testing.T) {
	subs := []jobs.Submission{{ID: "j0", Spec: groupSpec()}, {ID: "j1", Spec: groupSpec()}}
	for i := 2; i < core.MaxBatch; i++ {
		subs = append(subs, jobs.Submission{ID: core.JobID(fmt.Sprint("j", i)), Spec: groupSpec(fmt.Sprint("j", i-1), fmt.Sprint("j", i-2))})
	}
	slices.Reverse(subs)
	if _, err := jobs.NewGroup(subs, "p", time.Time{}); err != nil {
		t.Fatal(err)
	}
	subs[len(subs)-1].Spec = groupSpec("j999")
	_, err := jobs.NewGroup(subs, "p", time.Time{})
	if err == nil || len(err.Error()) > 500 || !strings.Contains(err.Error(), "…") {
		t.Errorf("a long cycle: %v", err)
	}
}

// proves J-10: Settlement is correct for every combination of a dependency's condition and state.
func TestSettlement(t *testing.T) {
	states := append(slices.Clone(jobs.States), "")
	for _, on := range []string{"", jobs.OnSuccess, jobs.OnEnd} {
		for _, st := range states {
			for _, bad := range []core.JobID{"", "a.3"} {
				at := map[core.JobID]jobs.Standing{"a": {State: st, Bad: bad, As: jobs.Failed}}
				if bad == "" {
					at["a"] = jobs.Standing{State: st}
				}
				got := jobs.Settlement([]jobs.Dependency{{Job: "a", On: on}}, at)
				open := st != "" && !st.Terminal()
				broken := on != jobs.OnEnd && (bad != "" || st == "" || st.Terminal() && st != jobs.Succeeded)
				if (got.Broken != "") != broken || !broken && (got.Open == 1) != open {
					t.Errorf("on %q, %q, bad %q: %+v", on, st, bad, got)
				}
			}
		}
	}
	at := map[core.JobID]jobs.Standing{"a": {State: jobs.Failed}, "b": {State: jobs.Canceled}, "c": {State: jobs.Running}}
	got := jobs.Settlement([]jobs.Dependency{{Job: "c"}, {Job: "b"}, {Job: "a"}, {Job: "a", On: "end"}, {Job: "c", On: "end"}}, at)
	if got.Open != 2 || got.Broken != "its dependency b was canceled" {
		t.Errorf("%+v", got)
	}
}

// proves J-10: an array's overall state is correct for every mix of member states.
func TestArrayState(t *testing.T) {
	for want, states := range map[jobs.State][]jobs.State{
		jobs.Succeeded: {jobs.Succeeded}, jobs.Failed: {jobs.Succeeded, jobs.Canceled, jobs.Failed}, jobs.Canceled: {jobs.Succeeded, jobs.Canceled},
		jobs.Running: {jobs.Running, jobs.Failed, jobs.Pending}, jobs.Pending: {jobs.Succeeded, jobs.Pending, jobs.Scheduled}, jobs.Lost: {jobs.Lost, jobs.Retrying},
	} {
		tally := jobs.ArrayTally{States: map[jobs.State]int64{}}
		for _, s := range states {
			tally.States[s] = 2
		}
		if got := tally.State(); got != want {
			t.Errorf("%v: %s, want %s", states, got, want)
		}
	}
}

// proves P-2: applying an array's submission event rebuilds the array's stored state.
func TestArrayDocument(t *testing.T) {
	g, err := jobs.NewGroup([]jobs.Submission{{ID: "a", Spec: groupSpec("up:end"), Array: &jobs.ArraySpec{First: 3, Last: 5}}}, "admin:x", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	ch, err := g.Arrays[0].Change()
	if err != nil {
		t.Fatal(err)
	}
	d := service.NewDocument(ch.Entity)
	if err := d.Apply(ch.Events[0]); err != nil {
		t.Fatal(err)
	}
	a, b := must(json.Marshal(d)), must(json.Marshal(g.Arrays[0]))
	if string(a) != string(b) {
		t.Errorf("replayed %s\nlive     %s", a, b)
	}
	if err := d.Apply(ch.Events[0]); err == nil {
		t.Error("it was applied twice")
	}
	if got := g.Upstream(); !reflect.DeepEqual(got, []core.JobID{"up"}) || !g.Has("a") || !g.Has("a.4") || g.Has("a.6") {
		t.Errorf("upstream %v", got)
	}
}

// proves J-10: creating members does not modify the template, and {} is replaced in argv and the environment.
func TestArrayMembers(t *testing.T) {
	spec := jobs.JobSpec{Command: []string{"run", "a{}b{}", "c"}, Env: map[string]string{"K": "{}", jobs.EnvIndex: "mine"}, Cwd: "/{}"}
	before := fmt.Sprint(spec)
	g, err := jobs.NewGroup([]jobs.Submission{{ID: "a", Spec: spec, Array: &jobs.ArraySpec{Lines: []string{"x {} y", ""}}}}, "p", time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	m := g.Jobs[0].Spec
	if !slices.Equal(m.Command, []string{"run", "ax {} ybx {} y", "c"}) || m.Env["K"] != "x {} y" || m.Cwd != "/{}" ||
		m.Env[jobs.EnvIndex] != "0" || m.Env[jobs.EnvLine] != "x {} y" {
		t.Errorf("member %+v", m)
	}
	if line, ok := g.Jobs[1].Spec.Env[jobs.EnvLine]; !ok || line != "" || g.Jobs[1].ID != "a.1" {
		t.Errorf("an empty line: %+v", g.Jobs[1])
	}
	if after := fmt.Sprint(spec); after != before {
		t.Errorf("the template became %s", after)
	}
}

// proves J-14: bulk requests are validated.
func TestBulkRequest(t *testing.T) {
	ok := jobs.BulkRequest{Verb: jobs.VerbRetry, Filter: jobs.JobFilter{Queue: "q"}}
	if err := ok.Validate(); err != nil || !slices.Equal(ok.Selected().States, []jobs.State{jobs.Failed, jobs.Canceled}) || ok.Selected().Limit != core.MaxBatch {
		t.Errorf("%v, %+v", err, ok.Selected())
	}
	ok.Verb = jobs.VerbHold
	for _, s := range ok.Selected().States {
		if s.Terminal() {
			t.Errorf("hold selects %s", s)
		}
	}
	ok.Filter.States = []jobs.State{jobs.Pending}
	if got := ok.Selected().States; len(got) != 1 {
		t.Errorf("selected %v", got)
	}
	for _, bad := range []jobs.BulkRequest{{}, {Verb: jobs.VerbCancel}, {Verb: "x", IDs: []core.JobID{"a"}}, {Verb: jobs.VerbCancel, IDs: make([]core.JobID, 1001)},
		{Verb: jobs.VerbCancel, IDs: []core.JobID{"a"}, Operation: core.Operation{ID: "a b"}}, {Verb: jobs.VerbRetry, Dependents: true, Filter: jobs.JobFilter{Queue: "q"}},
		{Verb: jobs.VerbCancel, Filter: jobs.JobFilter{Queue: "q", Limit: -1}}} {
		if bad.Validate() == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}
