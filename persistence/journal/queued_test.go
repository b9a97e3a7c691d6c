package journal

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A scan of several pages yields each row once and in order, and stops when the callback returns an error.
func TestScanInPieces(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	const rows = 21
	sql := fmt.Sprintf("WITH RECURSIVE c(n) AS (SELECT ?1 + 1 UNION ALL SELECT n + 1 FROM c LIMIT ?2) SELECT n FROM c WHERE n <= %d", rows)
	for last, want := range map[int64]error{rows: nil, 5: errors.New("enough")} {
		seen := int64(0)
		err := scan(bg, j.Reader, sql, 10, func(n int64) error {
			if seen++; n != seen {
				return fmt.Errorf("row %d comes in place of %d", n, seen)
			}
			if n == last {
				return want
			}
			return nil
		}, func(row []driver.Value) (int64, error) { return num(row[0]), nil })
		if !errors.Is(err, want) || seen != last {
			t.Errorf("%d rows, %v; want %d, %v", seen, err, last, want)
		}
	}
}

// Each queued job keeps its own fields when two pages of the scan begin with different kinds of job.
func TestQueuedJobsKeepTheirKinds(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	var changes []core.Change
	for i := range queueRows + 10 {
		s := spec()
		s.Priority = i % 3
		changes = append(changes, newTracker(fmt.Sprint("j", i)).submit(t, s))
	}
	must(t, j, changes...)
	i := 0
	err := j.EachQueued(bg, func(q QueuedJob) error {
		if string(q.ID) != fmt.Sprint("j", i) || q.Priority != i%3 {
			return fmt.Errorf("got %+v", q)
		}
		i++
		return nil
	})
	if err != nil || i != len(changes) {
		t.Errorf("job %d: %v", i, err)
	}
}

func TestWaitingByTenant(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	want := map[string]int{}
	for i, tenant := range []string{"a", "b", "b", jobs.DefaultTenant, "c", "b", "a"} {
		if got, err := j.Waiting(bg); err != nil || !maps.Equal(got, want) {
			t.Fatalf("%v, %v; want %v", got, err, want)
		}
		s := spec()
		s.Tenant = tenant
		must(t, j, newTracker(fmt.Sprint("j", i)).submit(t, s))
		want[tenant]++
	}
}

// proves J-10, P-2: UnmadeArrays returns a large array until its uncreated members are canceled, and a replay
// reproduces the array's record.
func TestUnmadeArrays(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	changes, _ := layOut(t, "big", 20_000, spec())
	must(t, j, changes...)
	arrays, err := j.UnmadeArrays(bg)
	if err != nil || len(arrays) != 1 || arrays[0].Unmade() != 19_000 {
		t.Fatalf("%v, %v", arrays, err)
	}
	canceled, err1 := arrays[0].Rest.Decide(jobs.Cancel{}, epoch0)
	ch, err2 := arrays[0].ChangeRest(canceled, epoch0)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	must(t, j, ch)
	if arrays, err := j.UnmadeArrays(bg); err != nil || len(arrays) != 0 {
		t.Errorf("after the cancel: %v, %v", arrays, err)
	}
	if report, err := j.Verify(bg, nil); err != nil || len(report.Problems) > 0 {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestQueuedTraits(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	want := map[entropy.JobID]QueuedTraits{}
	for i, retry := range []entropy.RetryPolicy{{}, {MaxAttempts: 1}, {MaxAttempts: 2}, {NoRetry: true}, {}, {}} {
		s, id := spec(), fmt.Sprint("j", i)
		if s.Name, s.Retry, s.Actor = strings.Repeat("ö", i), retry, i == 5; i >= 2 {
			s.Cwd = "/data"
		}
		traits := QueuedTraits{Name: s.Name, AllowsRetry: s.AllowsRetry()}
		if i == 0 {
			s.Array, traits.Array = &entropy.ArrayMember{Of: "a"}, "a"
		}
		must(t, j, newTracker(id).submit(t, s))
		want[entropy.JobID(id)] = traits
	}
	if got, err := j.QueuedTraits(bg); err != nil || !maps.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
}
