package journeys

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
)

// userBench is a cluster, and a client with the role user.
type userBench struct {
	*entropy.Client
	bed     *testbed.Bed
	control *testbed.Process
}

func newUserBench(b *testing.B) userBench {
	b.Helper()
	bed := testbed.New(b)
	control := bed.Up("--slots 8 --no-analyzer --run-as worker")
	bed.Until("entropy workers | grep alive")
	bed.Sh("umask 077; entropy user add ann > ann")
	bed.Env = append(bed.Env, "ENTROPY_TOKEN_FILE="+bed.Dir+"/ann")
	client, err := entropy.NewClient(entropy.ClientConfig{Server: control.URL(), Token: strings.TrimSpace(bed.Read("ann"))})
	if err != nil {
		b.Fatal(err)
	}
	return userBench{client, bed, control}
}

// measure waits until the control plane is idle, and then reports its CPU time for a request that returns some rows.
func (u userBench) measure(b *testing.B, name string, want int, request func() (rows int, err error)) {
	b.Helper()
	for busy := true; busy; {
		before := cpuTime(b, u.control.Pid())
		await.Elapse(time.Second)
		busy = cpuTime(b, u.control.Pid())-before > 30*time.Millisecond
	}
	b.Run(name, func(b *testing.B) {
		before := cpuTime(b, u.control.Pid())
		for b.Loop() {
			if rows, err := request(); err != nil || rows != want {
				b.Fatalf("%d rows, want %d: %v", rows, want, err)
			}
		}
		b.ReportMetric(1000*(cpuTime(b, u.control.Pid())-before).Seconds()/float64(b.N), "cpu-ms/op")
	})
}

// BenchmarkTable measures a page of 100 rows, for finished sweeps of two sizes.
func BenchmarkTable(b *testing.B) {
	u := newUserBench(b)
	for _, members := range []int{1000, 10_000} {
		id := entropy.JobID(fmt.Sprint("sweep-", members))
		u.bed.Sh(`entropy submit --id %s --wait --param lr=0.1,0.01 --param seed=1..%d -- echo '{"acc": 0.{seed}, "loss": {lr}}'`, id, members/2)
		for _, order := range []string{"member", "-member", "-acc"} {
			u.measure(b, fmt.Sprintf("members=%d/sort=%s", members, order), 100, func() (int, error) {
				table, err := u.ArrayTable(b.Context(), id, service.TableQuery{Sort: order})
				return len(table.Rows), err
			})
		}
	}
}

// BenchmarkPoolRow measures the console's job list for 100 jobs and a newer pool with 100,000 waiting calls.
func BenchmarkPoolRow(b *testing.B) {
	u, pool := newUserBench(b), map[string]string{"entropy.pool": "p"}
	submit := func(n int, spec entropy.JobSpec) {
		subs := make([]entropy.Submission, n)
		for i := range subs {
			subs[i] = entropy.Submission{Hold: true, Spec: spec}
		}
		if results, err := u.Submit(b.Context(), subs); err != nil || results[n-1].Error != nil {
			b.Fatal(err, results)
		}
	}
	list := func(name string, want int, f entropy.JobFilter) {
		f.Collapse, f.Group, f.OmitEnv = true, true, true
		u.measure(b, name, want, func() (int, error) {
			page, err := u.Jobs(b.Context(), f)
			return len(page.Jobs), err
		})
	}
	submit(100, entropy.JobSpec{Name: "other", Command: []string{"true"}})
	list("before", 100, entropy.JobFilter{})
	for range 100 {
		submit(1000, entropy.JobSpec{Name: "call", Command: []string{"true"}, Labels: pool})
	}
	first, err := u.Jobs(b.Context(), entropy.JobFilter{Collapse: true, Group: true})
	if err != nil {
		b.Fatal(err)
	}
	list("all", 100, entropy.JobFilter{})
	list("next", 1, entropy.JobFilter{Cursor: first.Next})
	list("pending", 100, entropy.JobFilter{States: []entropy.State{entropy.Pending}})
	list("failed", 0, entropy.JobFilter{States: []entropy.State{entropy.Failed}})
	list("search", 100, entropy.JobFilter{Search: "other"})
	list("calls", 100, entropy.JobFilter{Labels: pool})
}
