package fabric

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// overviewLab is a control plane without workers. Its jobs fail by their queue timeout.
type overviewLab struct {
	*Control
	t *testing.T
}

func newOverviewLab(t *testing.T) overviewLab {
	t.Helper()
	c, err := OpenControl(t.Context(), ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", NoDiscovery: true,
		Gossip: GossipConfig{Off: true}, Bus: BusConfig{Off: true}, Analyzer: AnalyzerConfig{Off: true}})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return overviewLab{c, t}
}

// as returns a context for calls by the given user, whose tenant has the same name as the user.
func (l overviewLab) as(user string) context.Context {
	return core.WithPrincipal(l.t.Context(), core.Principal{Role: core.RolePerson, Level: core.RoleUser, Name: user, Tenant: user})
}

// submit submits a job, or an array if members > 0. If fails is set, it waits until the job has failed by its queue
// timeout. Otherwise the job is submitted on hold.
func (l overviewLab) submit(user string, id entropy.JobID, name string, members int, fails bool) {
	l.t.Helper()
	sub := entropy.Submission{ID: id, Hold: !fails, Spec: entropy.JobSpec{Name: name, Tenant: user, Command: []string{"echo", "item-{}"}}}
	if fails {
		sub.Spec.QueueTimeout = entropy.Duration(time.Millisecond)
	}
	if members > 0 {
		sub.Array = &entropy.ArraySpec{Last: members - 1}
	}
	if res, err := l.Service().Submit(l.as(user), []entropy.Submission{sub}); err != nil || res[0].Error != nil {
		l.t.Fatal(res, err)
	}
	if fails {
		if done, err := l.Service().Wait(l.t.Context(), []entropy.JobID{id}, await.Within(20*time.Second)); err != nil || len(done) != 1 || done[0].State != entropy.Failed {
			l.t.Fatalf("%s has not failed: %v %v", id, done, err)
		}
	}
}

// proves O-2: the job list shows an array as one row if any of its members matches the filter. This holds for every
// page size and sort order.
func TestArraysAreOneRow(t *testing.T) {
	t.Parallel()
	l := newOverviewLab(t)
	l.submit("bob", "a", "zeta", 0, false)
	l.submit("ann", "grid", "Beta", 120, false)
	l.submit("bob", "v1.2", "alpha", 0, true) // its ID only looks like a member's
	l.submit("ann", "c", "gamma", 3, true)
	if _, err := l.Service().Cancel(l.as("ann"), "grid.77", entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	grid, err := l.Service().Job(t.Context(), "grid")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		filter      entropy.JobFilter
		order, want string
	}{
		{want: "c v1.2 grid a"},
		{order: "number", want: "a grid v1.2 c"},
		{order: "name", want: "v1.2 grid c a"},
		{order: "-owner", want: "v1.2 a c grid"},
		{filter: entropy.JobFilter{States: []entropy.State{entropy.Canceled}}, want: "grid"},
		{filter: entropy.JobFilter{States: []entropy.State{entropy.Failed, entropy.Canceled}}, want: "c v1.2 grid"},
		{filter: entropy.JobFilter{States: []entropy.State{entropy.Running}}},
		{filter: entropy.JobFilter{User: "ann"}, want: "c grid"},
		{filter: entropy.JobFilter{Tenant: "bob"}, want: "v1.2 a"},
		{filter: entropy.JobFilter{Search: "item-119"}, want: "grid"},
		{filter: entropy.JobFilter{Number: grid.Number}, want: "grid"},
		{filter: entropy.JobFilter{Number: grid.Number, Tenant: "bob"}},
		{filter: entropy.JobFilter{Array: "c"}, order: "number", want: "c.0 c.1 c.2"},
		{filter: entropy.JobFilter{Until: grid.CreatedAt.Add(-time.Hour)}},
		{filter: entropy.JobFilter{Until: grid.CreatedAt.Add(time.Hour), Name: "Beta"}, want: "grid"},
	} {
		for _, limit := range []int{1, 3, 100} {
			var got []string
			f := c.filter
			for f.Limit = limit; len(got) == 0 || f.Cursor != ""; {
				page, err := l.overview().Jobs(t.Context(), f, c.order, true)
				if err != nil {
					t.Fatal(err)
				}
				for _, j := range page.Jobs {
					got = append(got, string(j.ID))
				}
				if f.Cursor = page.Next; page.Next == "" {
					break
				}
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("%+v by %q in pages of %d: %v, want %s", c.filter, c.order, limit, got, c.want)
			}
		}
	}
	if _, err := l.overview().Jobs(t.Context(), entropy.JobFilter{}, "color", true); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("an unknown order: %v", err)
	}
}

// proves O-2, S-1: a failed job stays on the list of problems that need attention until it is dismissed. Users can see
// and dismiss only the failures of their own tenant.
func TestAttentionToFailures(t *testing.T) {
	t.Parallel()
	l := newOverviewLab(t)
	l.submit("ann", "sweep", "sweep", 3, true)
	l.submit("ann", "fit-1", "fit", 0, true)
	l.submit("bob", "fit-2", "fit", 0, true)
	check := func(ctx context.Context, want ...string) map[string]service.Dismissal {
		t.Helper()
		a, keys := l.overview().Attention(ctx, &entropy.Status{}), map[string]service.Dismissal{}
		var got []string
		for _, c := range a.Concerns {
			text := fmt.Sprintf("%s: %s", c.Job.TenantName(), c.Title)
			got, keys[text] = append(got, text), service.Dismissal{Key: c.Key, At: *c.At}
		}
		if slices.Sort(got); !slices.Equal(got, want) || len(a.Unchecked) > 0 {
			t.Fatalf("%q, want %q; unchecked: %q", got, want, a.Unchecked)
		}
		return keys
	}
	const sweep = "ann: sweep: 3 of 3 members failed"
	keys := check(t.Context(), "ann: fit failed", sweep, "bob: fit failed")
	check(l.as("bob"), "bob: fit failed")
	for _, text := range []string{sweep, "bob: fit failed"} {
		if err := l.overview().Dismiss(l.as("bob"), keys[text]); err != nil {
			t.Fatal(err)
		}
	}
	check(t.Context(), "ann: fit failed", sweep)
	l.submit("bob", "fit-3", "fit", 0, true)
	check(l.as("bob"), "bob: fit failed 2 times")
}

// proves O-2, S-1: users see their own jobs that can never run, and no others
func TestAttentionToNever(t *testing.T) {
	t.Parallel()
	l := newOverviewLab(t)
	for _, user := range []string{"bob", "ann"} {
		sub := entropy.Submission{ID: entropy.JobID(user), Spec: entropy.JobSpec{Name: user, Tenant: user, Command: []string{"true"}}}
		if res, err := l.Service().Submit(l.as(user), []entropy.Submission{sub}); err != nil || res[0].Error != nil {
			t.Fatal(res, err)
		}
	}
	for user, want := range map[string]int{"ann": 1, "bob": 1, "eve": 0} {
		a := l.overview().Attention(l.as(user), &entropy.Status{})
		if len(a.Unchecked) > 0 || len(a.Concerns) != want || want == 1 && a.Concerns[0].Title != user+" can never run" {
			t.Errorf("%s sees %+v", user, a)
		}
	}
}
