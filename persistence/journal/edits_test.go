package journal

import (
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves P-4: an edit outlives its event. Listings find the new spec, and the files of every version stay referenced.
func TestEditsSurviveCuts(t *testing.T) {
	t.Parallel()
	j, job := open(t, Config{unsafe: true}), newTracker("job")
	must(t, j, job.submit(t, spec()))
	var trees []string
	for _, digit := range []string{"a", "b", "c"} {
		trees = append(trees, strings.Repeat(digit, 64))
		set := entropy.JobSpec{Queue: digit, Command: []string{"fixed-" + digit}, Project: &entropy.Tree{SHA256: trees[len(trees)-1]}}
		must(t, j, job.change(t, jobs.Edit{Change: entropy.SpecChange{Set: set}}))
		if digit != "c" { // the last edit is replayed on top of the cut
			if _, err := j.Cut(bg, cutOfAll(t, j)); err != nil {
				t.Fatal(err)
			}
		}
		page, err := j.Jobs(bg, entropy.JobFilter{Queue: digit, Search: set.Command[0]})
		if err != nil || len(page.Jobs) != 1 || !slices.Equal(page.Jobs[0].Submitted.Command, spec().Command) {
			t.Fatalf("the listing is %+v, %v", page, err)
		}
	}
	err := j.NamesAndTrees(bg, Unnamed{NoFiles: map[int64]bool{1: true}}, func(string) {}, func(sum string) {
		trees = slices.DeleteFunc(trees, func(tree string) bool { return tree == sum })
	})
	if err != nil || len(trees) > 0 {
		t.Errorf("the projects %v are not referenced: %v", trees, err)
	}
	verified(t, j)
}
