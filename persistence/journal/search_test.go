package journal

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// proves O-2: a paged search matches words in the fields that a user would expect, and in no others.
func TestSearch(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	ctx := context.Background()
	for i := range 300 {
		s := entropy.JobSpec{Name: "sweep", Command: []string{"python3", "train.py", "--fold", fmt.Sprint(i)}, Tenant: "vision"}
		switch i {
		case 7:
			s.Name, s.Labels = "Größe “quoted” \\back", map[string]string{"team": "robotics"}
		case 250:
			s.Name, s.After = "export", []entropy.Dependency{{Job: "job-7"}}
		}
		k := newTracker(fmt.Sprint("job-", i))
		changes := []core.Change{k.submit(t, s)}
		if _, err := j.Append(ctx, changes...); err != nil {
			t.Fatal(err)
		}
		if i == 9 {
			if _, err := j.Append(ctx, k.assign(t, "lab-5", 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	find := func(f entropy.JobFilter) (ids []string) {
		for {
			page, err := j.Jobs(ctx, f)
			if err != nil {
				t.Fatal(err)
			}
			for _, x := range page.Jobs {
				ids = append(ids, string(x.ID))
			}
			if f.Cursor = page.Next; f.Cursor == "" {
				return ids
			}
		}
	}
	for text, want := range map[string][]string{
		"EXPORT":            {"job-250"},
		"größe":             {"job-7"},
		"“quoted”":          {"job-7"},
		`\back`:             {"job-7"},
		"team=robotics":     {"job-7"},
		"team=vision":       nil,
		"lab-5":             {"job-9"},
		"job-7":             {"job-250", "job-7", "job-79", "job-78", "job-77", "job-76", "job-75", "job-74", "job-73", "job-72", "job-71", "job-70"},
		"--fold 299 vision": {"job-299"},
		"command":           nil, // a JSON key, not part of a job's content
	} {
		got := find(entropy.JobFilter{Search: text, Limit: 5})
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%q finds %v, want %v", text, got, want)
		}
	}
	if got := find(entropy.JobFilter{Search: "train.py", Limit: 100}); len(got) != 300 || got[0] != "job-299" {
		t.Errorf("%d jobs run train.py, the newest %s", len(got), got[0])
	}
	if n, err := j.CountJobs(ctx, entropy.JobFilter{Search: "train.py", States: []entropy.State{entropy.Pending}}); n != 299 || err != nil {
		t.Errorf("%d jobs are counted: %v", n, err)
	}
}

// BenchmarkMillion lists and searches a million jobs. Each query serves a page of the console, and should take less than 200 ms.
func BenchmarkMillion(b *testing.B) {
	j, ctx := open(b, Config{}), context.Background()
	const jobs, batch = 1_000_000, 1000
	for n := 0; n < jobs; n += batch {
		changes := make([]core.Change, batch)
		for i := range changes {
			s := entropy.JobSpec{Name: fmt.Sprintf("sweep-%d", (n+i)%50), Command: []string{"python3", "train.py", "--fold", fmt.Sprint(n + i)}, Tenant: "vision"}
			changes[i] = newTracker(fmt.Sprint("job-", n+i)).submit(b, s)
		}
		if _, err := j.Append(ctx, changes...); err != nil {
			b.Fatal(err)
		}
	}
	for _, x := range []struct {
		name string
		f    entropy.JobFilter
	}{
		{"newest", entropy.JobFilter{}}, {"state", entropy.JobFilter{States: []entropy.State{entropy.Pending}}}, {"name", entropy.JobFilter{Name: "sweep-7"}},
		{"common word", entropy.JobFilter{Search: "train"}}, {"rare word", entropy.JobFilter{Search: "--fold 77777"}}, {"no such word", entropy.JobFilter{Search: "nowhere"}},
	} {
		b.Run(x.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := j.Jobs(ctx, x.f); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
