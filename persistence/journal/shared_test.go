package journal

import (
	"bytes"
	"crypto/rand"
	"reflect"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// loginSpec returns a spec with 20 KB of random environment variables.
func loginSpec() entropy.JobSpec {
	s := entropy.JobSpec{Command: []string{"echo", "item-{}"}, Env: map[string]string{}}
	for i := range 800 {
		s.Env[name("%c_%d", 'A'+i%20, i%100)] += rand.Text()
	}
	return s
}

func queryNumber(t *testing.T, j *Journal, sql string) (n int64) {
	t.Helper()
	if err := j.with(bg, func(c *conn) (err error) { n, err = c.number(bg, sql); return err }); err != nil {
		t.Fatal(err)
	}
	return n
}

// wantMembers checks the members' specs in their jobs and events, and how many specs are shared.
func wantMembers(t *testing.T, j *Journal, members []*tracker, shared int64) {
	t.Helper()
	for _, m := range members {
		if got, err := j.Job(bg, m.job.ID); err != nil || !reflect.DeepEqual(got.Spec, m.job.Spec) {
			t.Fatalf("%s has another spec: %v", m.job.ID, err)
		}
		spec, _ := m.job.EncodeSpec()
		page, err := j.Events(bg, entropy.EventFilter{Entity: "job:" + string(m.job.ID)})
		if err != nil || len(page.Events) == 0 || !bytes.Contains(page.Events[0].Attrs, spec) {
			t.Fatalf("the first event of %s lacks its spec: %v", m.job.ID, err)
		}
	}
	if n := queryNumber(t, j, "SELECT count(*) FROM shared_spec"); n != shared {
		t.Errorf("%d shared specs, want %d", n, shared)
	}
	if n := queryNumber(t, j, "SELECT max(length(spec)) FROM job_spec"); n > 300 {
		t.Errorf("a job's spec takes %d bytes", n)
	}
	if v, err := j.Verify(bg, nil); err != nil || !v.OK() {
		t.Fatalf("%v\n%.2000s", err, v.String())
	}
}

// proves J-10: an array of 10,000 jobs with 20 KB of environment variables takes at most 1.2 times the space of one
// without them. A run with a smaller array extrapolates to 10,000, and counts the fixed cost (the array's event, record
// and shared spec) only once.
func TestArrayStoresItsSpecOnce(t *testing.T) {
	t.Parallel()
	n := testenv.Count(500, jobs.MaxArray)
	room := func(s entropy.JobSpec, n int) float64 {
		j := open(t, Config{unsafe: true})
		changes, _ := layOut(t, entropy.JobID(entropy.NewID()), n, s)
		must(t, j, changes...)
		return float64(queryNumber(t, j, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"))
	}
	scaled := func(s entropy.JobSpec) float64 {
		fixed := room(s, 1)
		return fixed + (room(s, n)-fixed)*jobs.MaxArray/float64(n)
	}
	with, without := scaled(loginSpec()), scaled(entropy.JobSpec{Command: loginSpec().Command})
	if t.Logf("%.0f bytes with variables, %.0f without", with, without); with > 1.2*without {
		t.Errorf("the variables multiply the size by %.2f", with/without)
	}
}

// proves P-4: a shared spec survives a cut of the events, is deleted with the last member, and is not confused with
// that of a later array with the same ID.
func TestSharedSpecLifetime(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	j := open(t, Config{unsafe: true})
	for range 2 {
		s := loginSpec()
		s.Inputs = []entropy.Input{{Path: "in", SHA256: submitCmd(s).SpecHash}}
		changes, members := layOut(t, "a", 12, s)
		must(t, j, changes...)
		wantMembers(t, j, members, 1)
		if page, err := j.Jobs(bg, entropy.JobFilter{Search: "echo item-11"}); err != nil || len(page.Jobs) != 1 {
			t.Errorf("a search finds %d jobs: %v", len(page.Jobs), err)
		}
		if _, err := j.Cut(bg, Cut{Upto: cutOfAll(t, j).Upto, Archive: t.TempDir()}); err != nil {
			t.Fatal(err)
		}
		wantMembers(t, j, members, 1)
		named := 0
		if err := j.Names(bg, Unnamed{}, func(sum string) {
			if sum == s.Inputs[0].SHA256 {
				named++
			}
		}); err != nil || named < len(members) {
			t.Errorf("the input is named %d times: %v", named, err)
		}
		for _, m := range members {
			must(t, j, m.change(t, jobs.Cancel{}))
		}
		c := cutOfAll(t, j)
		c.mostAtOnce = 5
		c.Check = func() error { // before each transaction
			wantMembers(t, j, nil, queryNumber(t, j, "SELECT count(DISTINCT target) FROM job_link"))
			return nil
		}
		if _, err := j.Cut(bg, c); err != nil {
			t.Fatal(err)
		}
		wantMembers(t, j, nil, 0)
	}
}

// proves P-2: damage to a shared spec is found, and a repair restores it from the array's record.
func TestRepairSharedSpec(t *testing.T) {
	t.Parallel()
	for i, damage := range []string{"UPDATE shared_spec SET spec = replace(spec, 'A_0', 'B_0')", "DELETE FROM shared_spec", "DELETE FROM doc"} {
		j := open(t, Config{unsafe: true})
		changes, members := layOut(t, "a", 3, loginSpec())
		must(t, j, changes...)
		if i > 0 {
			if _, err := j.Cut(bg, Cut{Upto: cutOfAll(t, j).Upto}); err != nil {
				t.Fatal(err)
			}
		}
		wantMembers(t, j, members, 1)
		if err := j.chore(bg, func(w *writer) error { return w.run(damage) }); err != nil {
			t.Fatal(err)
		}
		if v, err := j.Verify(bg, nil); err != nil || v.OK() || i == 0 && j.Scrub(bg) == nil {
			t.Errorf("%s: not found: %v", damage, err)
		}
		if r, err := Repair(bg, j.path, j.path+".new"); err != nil || r.Lost+r.Missing > 0 {
			t.Fatalf("%s: %+v, %v", damage, r, err)
		}
		wantMembers(t, open(t, Config{Path: j.path + ".new", unsafe: true}), members, 1)
	}
}
