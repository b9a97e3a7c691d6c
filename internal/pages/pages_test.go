package pages

import (
	"context"
	"errors"
	"testing"

	"github.com/entropy-fabric/entropy"
)

func TestJobs(t *testing.T) {
	listing := map[string]entropy.JobPage{
		"":       {Jobs: []*entropy.Job{{ID: "a"}, {ID: "b"}}, Next: "empty"},
		"empty":  {Next: "last"},
		"last":   {Jobs: []*entropy.Job{{ID: "c"}}},
		"broken": {Jobs: []*entropy.Job{{ID: "d"}}, Next: "missing"},
	}
	calls, errMissing := 0, errors.New("no such page")
	list := func(_ context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
		calls++
		page, ok := listing[f.Cursor]
		if !ok || f.Limit != entropy.MaxBatch {
			return page, errMissing
		}
		return page, nil
	}
	if all, err := Collect(Jobs(t.Context(), list, entropy.JobFilter{})); err != nil || len(all) != 3 || all[2].ID != "c" {
		t.Errorf("across an empty page: %v, %v", all, err)
	}
	if all, err := Collect(Jobs(t.Context(), list, entropy.JobFilter{Cursor: "broken"})); err != errMissing || all != nil {
		t.Errorf("a failing page: %v, %v", all, err)
	}
	calls = 0
	for range Jobs(t.Context(), list, entropy.JobFilter{}) {
		break
	}
	if calls != 1 {
		t.Errorf("%d pages were fetched for one job", calls)
	}
}
