package journal

import (
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves P-4 (migrations): format 14 removes the labels that earlier releases added to a job's demand, and keeps the
// others, also after an edit. A shipped batch job then needs level 2. A damaged job does not stop the migration.
func TestFeatureLabelsAreMigrated(t *testing.T) {
	t.Parallel()
	type labels = map[string]string
	secrets := labels{"A": "a"}
	shipped := func(require labels) entropy.JobSpec {
		return entropy.JobSpec{Batch: &entropy.Batch{Dir: entropy.Directory{Path: "/lab"}}, Require: require,
			Project: &entropy.Tree{Path: "lab", SHA256: strings.Repeat("a", 64)}}
	}
	cases := []struct {
		spec  entropy.JobSpec
		added string
	}{
		{entropy.JobSpec{Secrets: secrets}, "secrets"},
		{entropy.JobSpec{Actor: true}, "actors"},
		{entropy.JobSpec{Actor: true, Secrets: secrets, Priority: 3, Require: labels{"zone": "a", "aisle": "b"}}, "actors secrets"},
		{entropy.JobSpec{Console: &entropy.Console{}, Require: labels{"console": "yes"}}, "console"},
		{entropy.JobSpec{Console: &entropy.Console{}, Require: labels{"console": "yes", "zone": "a"}}, "console"},
		{entropy.JobSpec{Secrets: secrets, Require: labels{"trees": "yes", "note": `<"é"&>`}}, "secrets"},
		{entropy.JobSpec{Secrets: secrets, AnyOf: []entropy.Need{{Require: labels{"signals": "yes"}}}, GPU: "h100"}, "secrets"},
		{entropy.JobSpec{Resources: entropy.Resources{"cpu": 1500}}, "nodes signals trees entropy.batch entropy.here entropy.pools entropy.reuse"},
		{entropy.JobSpec{Require: labels{"actors": "yes"}}, ""},
		{entropy.JobSpec{Require: labels{"console": "yes"}}, ""}, // the retry of an interactive job
		{entropy.JobSpec{Require: labels{"zone": "a"}}, ""},
		{shipped(nil), "entropy.batch trees"},
		{shipped(labels{"zone": "a", "aisle.1": `<"é"&>`}), "entropy.batch trees"},
		{entropy.JobSpec{Name: "edited", Secrets: secrets, Require: labels{"zone": "a"}}, "secrets"},
	}
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, Config{Path: path})
	downgrade := []string{toFormat13}
	for i, c := range cases {
		c.spec.Command = []string{"true"}
		k := newTracker(fmt.Sprint("j", i))
		if must(t, j, k.submit(t, c.spec)); c.spec.Name == "edited" {
			must(t, j, k.change(t, jobs.Edit{Change: entropy.SpecChange{Set: entropy.JobSpec{Require: labels{"zone": "b"}}}}))
			c.spec, cases[i].spec = k.job.Spec, k.job.Spec
		}
		old := c.spec.Demand()
		old.Actor, old.Require = false, labels{}
		maps.Copy(old.Require, c.spec.Require)
		for _, label := range strings.Fields(c.added) {
			old.Require[label] = "yes"
		}
		text, _ := json.Marshal(old)
		downgrade = append(downgrade, fmt.Sprintf("UPDATE job SET demand='%s' WHERE id='j%d'", text, i))
	}
	j.Close()
	raw(t, path, downgrade...)
	verify := func(when string) {
		t.Helper()
		if r, err := VerifyFile(bg, path); err != nil || !r.OK() {
			t.Errorf("%s the migration: %v\n%s", when, err, r.String())
		}
	}
	verify("before")
	j = open(t, Config{Path: path})
	i := 0
	err := j.EachQueued(bg, func(q QueuedJob) error {
		w := jobs.Worker{Labels: cases[i].spec.Demand().Require}
		if !w.Carries(q.Demand.Require) || q.Demand.Actor != cases[i].spec.Actor {
			t.Errorf("%s has the demand %+v", q.ID, q.Demand)
		}
		i++
		return nil
	})
	if j.Close(); err != nil || i != len(cases) {
		t.Errorf("%d jobs are queued: %v", i, err)
	}
	verify("after")

	raw(t, path, append(downgrade, `UPDATE job_spec SET spec='{"comm' WHERE ordinal=(SELECT ordinal FROM job WHERE id='j1')`,
		`UPDATE job SET demand='{"require":{"secrets":"yes' WHERE id='j0'`)...)
	c, err := connect(path, modeCreate, synchronous)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := (&writer{conn: c}).migrate(bg, time.Now()); err != nil {
		t.Fatal(err)
	}
	if n, err := c.number(bg, `SELECT count(*) FROM job WHERE instr(demand, ?)`, driver.Value(`"secrets"`)); n != 1 || err != nil {
		t.Errorf("%d jobs still need the label: %v", n, err)
	}
}

func TestDirectoriesAreMigrated(t *testing.T) {
	dir := entropy.Directory{Path: "/home/ann/lab"}
	specs := map[string]entropy.JobSpec{
		"scratch": {Command: []string{"true"}},
		"cwd":     {Command: []string{"true"}, Cwd: "/home/ann/lab/"},
		"other":   {Command: []string{"true"}, Cwd: "/home/ann/lab2"},
		"here":    {Command: []string{"true"}, Here: &jobs.Here{Dir: dir}},
		"below":   {Command: []string{"sh", "-c", jobs.ChangeDirectory, "train", "true"}, Here: &jobs.Here{Dir: dir}},
		"batch":   {Command: []string{"true"}, Batch: &jobs.Batch{Dir: dir, Output: "out"}},
	}
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, Config{Path: path})
	for id, spec := range specs {
		must(t, j, newTracker(id).submit(t, spec))
	}
	j.Close()
	raw(t, path, toFormat13)
	j = open(t, Config{Path: path})
	for dir, want := range map[string]string{"/": "batch below cwd here other", "/home/ann/lab": "batch below cwd here", "/home/ann/lab/train/": "below", "/home/an": ""} {
		f := entropy.JobFilter{Dir: dir}
		page, err := j.Jobs(bg, f)
		var ids []string
		for _, job := range page.Jobs {
			if f.Selects(job) {
				ids = append(ids, string(job.ID))
			}
		}
		if slices.Sort(ids); err != nil || strings.Join(ids, " ") != want || len(ids) != len(page.Jobs) {
			t.Errorf("%s has %v of %d jobs, %v; want %s", dir, ids, len(page.Jobs), err, want)
		}
	}
	j.Close()
	if r, err := VerifyFile(bg, path); err != nil || !r.OK() {
		t.Errorf("%v\n%s", err, r.String())
	}
}
