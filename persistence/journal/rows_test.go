package journal

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves O-2: Rows skips arrays that do not match the tenant or state filter, without reading their members.
func TestRowsSkipArrays(t *testing.T) {
	t.Parallel()
	j, s := open(t, Config{}), spec()
	for _, tenant := range []string{"idle", "busy"} {
		s.Tenant = tenant
		changes, members := layOut(t, entropy.JobID(tenant), 3, s)
		must(t, j, changes...)
		if tenant == "busy" {
			must(t, j, members[0].assign(t, "w1", 1), members[0].ack(t), members[2].change(t, jobs.Cancel{}))
		}
	}
	for _, c := range []struct {
		filter entropy.JobFilter
		want   string
	}{
		{want: "busy idle"},
		{entropy.JobFilter{Tenant: "idle"}, "idle"},
		{entropy.JobFilter{States: []entropy.State{entropy.Running}}, "busy"},
		{entropy.JobFilter{States: []entropy.State{entropy.Failed, entropy.Canceled}}, "busy"},
		{entropy.JobFilter{States: []entropy.State{entropy.Assigned, entropy.Failed}}, ""},
		{entropy.JobFilter{Tenant: "idle", States: []entropy.State{entropy.Running}}, ""},
	} {
		c.filter.Limit = 10
		rows, err := j.Rows(bg, RowQuery{Filter: c.filter, Collapse: true})
		var got []string
		for _, row := range rows {
			got = append(got, string(row.Array))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %v, %v; want %s", c.filter, got, err, c.want)
		}
	}
}

// proves O-2: recent failures are found without reading all old failures or all recent successes
func TestFailuresReadTheShorterIndex(t *testing.T) {
	t.Parallel()
	j, s := open(t, Config{}), spec()
	s.After = []entropy.Dependency{{Job: "up"}}
	since := epoch0.Add(time.Hour)
	end := func(prefix string, n int, at time.Time, cmd jobs.JobCommand) {
		var changes []core.Change
		for i := range n {
			k, first := newTracker(name("%s-%d", prefix, i)), submitCmd(s)
			k.now, first.Blocked = at, true
			changes = append(changes, k.change(t, first), k.change(t, cmd))
		}
		must(t, j, changes...)
	}
	check := func(want string) {
		t.Helper()
		var index string
		if err := j.with(bg, func(c *conn) (err error) { index, err = failureIndex(bg, c, since); return err }); err != nil || index != want {
			t.Errorf("index %s, %v; want %s", index, err, want)
		}
		if got, err := j.Failures(bg, "", since, nil); err != nil || len(got) != 1 || got[0].Count != 20 {
			t.Errorf("by %s: %+v, %v", want, got, err)
		}
	}
	end("old", 20, epoch0, jobs.Settle{Broken: "up failed"})
	end("new", 20, since, jobs.Settle{Broken: "up failed"})
	check("job_finished")
	end("canceled", 30, since, jobs.Cancel{})
	check("job_state")

	// The retry of a pruned job does not hide the failure of a later job that reuses its ID.
	retried := map[entropy.JobID]time.Time{"new-0": since.Add(time.Hour), "new-1": since.Add(-time.Second)}
	if got, err := j.UnretriedFailures(bg, "", since, retried); err != nil || len(got) != 1 || got[0].Count != 19 {
		t.Errorf("with one retried job and one reused ID: %+v, %v", got, err)
	}
}
