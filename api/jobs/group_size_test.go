package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves J-10: an array has the same spec size limit whether or not it expands lazily.
func TestArraySpecLimit(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		members, env, after int
		want                core.Code
	}{
		{jobs.MaxArray, 20_000, 0, ""}, {jobs.MaxArray + 1, 65 << 10, 0, ""}, {10, 100_000, jobs.MaxAfter, ""},
		{jobs.MaxArray, 66 << 10, 0, core.CodeTooLarge}, {jobs.MaxArray + 1, 66 << 10, 0, core.CodeTooLarge},
		{jobs.MaxArray, 0, jobs.MaxAfter, core.CodeTooLarge},
	} {
		spec := jobs.JobSpec{Handler: "h", Env: map[string]string{"A": strings.Repeat("x", c.env)}}
		for i := range c.after {
			spec.After = append(spec.After, jobs.Dependency{Job: core.JobID(fmt.Sprint("job-", i))})
		}
		_, err := jobs.NewGroup([]jobs.Submission{{ID: "a", Spec: spec, Array: &jobs.ArraySpec{First: 1, Last: c.members}}}, "me", time.Time{})
		if core.ErrorCode(err) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// proves J-10: a retry cannot enlarge an array's spec beyond the limit
func TestRetriedArraySpecLimit(t *testing.T) {
	g, _ := jobs.NewGroup(nil, "me", time.Time{})
	a := &jobs.Array{ID: "a", Count: jobs.MaxArray, Spec: jobs.JobSpec{Env: map[string]string{"A": strings.Repeat("x", 66<<10)}}}
	if err := g.AddArray(a, nil); core.ErrorCode(err) != core.CodeTooLarge {
		t.Error(err)
	}
}
