package fabric_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The number of kills and the gossip profile in TestKillIsWitnessed. "make bench" runs 20 kills with each profile.
var (
	deaths  = flag.Int("deaths", testenv.Count(1, 3), "workers that TestKillIsWitnessed kills")
	labs    = flag.Int("labs", 1, "labs in which TestKillIsWitnessed kills, side by side")
	profile = flag.String("profile", "fast", "gossip profile of TestKillIsWitnessed: fast, lan or wan")
)

// member reports whether the control plane sees the named worker as a gossip member in state s.
func (l *lab) member(name string, s auth.MemberState) bool {
	all, err := l.client().Members(context.Background())
	return err == nil && slices.ContainsFunc(all.Members, func(m auth.Member) bool { return m.Name == name && m.State == s })
}

func (l *lab) workerState(name string) jobs.WorkerState {
	all, err := l.client().Workers(context.Background())
	if err != nil {
		return ""
	}
	for _, w := range all {
		if string(w.ID) == name {
			return w.State
		}
	}
	return ""
}

// proves C-1: a worker rejoins gossip after the control plane restarts with a different gossip port. This holds even if
// the worker has no free slots, and therefore never asks for work.
func TestFullWorkerFollowsGossip(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second, "PROFILE=fast")
	l.worker("full", 1)
	id := l.submit(l.client(), entropy.JobSpec{Command: []string{"sleep", "3600"}})
	eventually(t, 20*time.Second, func() bool {
		j, err := l.client().Job(context.Background(), id)
		return err == nil && j.State == entropy.Running && l.member("full", auth.MemberAlive)
	}, func() string { return "the worker does not run the job as a member" })
	l.ctl.Kill()
	l.env = append(l.env, "GOSSIP="+testenv.FreeAddress(t))
	l.startControl()
	eventually(t, 20*time.Second, func() bool { return l.member("full", auth.MemberAlive) }, func() string { return "the worker is no member any more" })
	l.cancel(id)
}

// detection holds the times from a kill until the worker was lost and until its job ran elsewhere.
type detection struct{ lost, moved time.Duration }

// detections collects the measurements of several labs.
type detections struct {
	mu  sync.Mutex
	all []detection
}

func (d *detections) add(x detection) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, x)
}

// times formats the minimum, median and maximum of the duration that the given function selects from each detection.
func (d *detections) times(of func(detection) time.Duration) string {
	var sorted []time.Duration
	for _, x := range d.all {
		sorted = append(sorted, of(x))
	}
	slices.Sort(sorted)
	ms := func(i int) time.Duration { return sorted[i].Round(time.Millisecond) }
	return fmt.Sprintf("min %s, median %s, max %s", ms(0), ms(len(sorted)/2), ms(len(sorted)-1))
}

// proves L-4, C-2: gossip detects a killed machine, so its worker is LOST and its job runs elsewhere long before the
// lease expires. The lease is 15 s, or two minutes with the slower "wan" profile.
func TestKillIsWitnessed(t *testing.T) {
	testenv.Integration(t) // this test is slow
	t.Parallel()
	ttl, env := 15*time.Second, []string{"PROFILE=" + *profile}
	if *profile == "wan" {
		ttl, env = 2*time.Minute, append(env, "HEARTBEAT=5s")
	}
	var found detections
	t.Run("labs", func(t *testing.T) {
		for n := range *labs {
			t.Run(strconv.Itoa(n), func(t *testing.T) {
				t.Parallel()
				l := newLab(t, ttl, env...)
				spare := l.worker("spare", 4)
				for i := n; i < *deaths; i += *labs {
					found.add(l.witness(spare, i))
				}
			})
		}
	})
	if len(found.all) < *deaths {
		return // the test has already failed
	}
	t.Logf("%s, %d kills: kill to LOST %s; to running elsewhere %s", *profile, *deaths,
		found.times(func(d detection) time.Duration { return d.lost }), found.times(func(d detection) time.Duration { return d.moved }))
}

// witness starts a worker, runs a job on it, and kills the worker. It measures how long it takes until the worker is
// LOST, and until the job runs on the spare worker.
func (l *lab) witness(spare *labWorker, i int) detection {
	l.t.Helper()
	early := l.ttl - time.Second
	victim := l.worker(fmt.Sprintf("victim-%d", i), 1)
	id := entropy.JobID(fmt.Sprintf("job-%d", i))
	eventually(l.t, 40*time.Second, func() bool {
		return l.member(victim.name, auth.MemberAlive) && l.member(spare.name, auth.MemberAlive)
	}, func() string { return "the workers are not members" })
	spec := entropy.JobSpec{Command: []string{"sleep", "60"}, Retry: entropy.RetryPolicy{Backoff: entropy.Duration(time.Millisecond)}}
	l.drain("spare", jobs.WorkerDrain)
	if r, err := l.client().Submit(context.Background(), []entropy.Submission{{ID: id, Spec: spec}}); err != nil || r[0].Error != nil {
		l.t.Fatal(err, r)
	}
	runsAt := func(name string) bool {
		j, err := l.client().Job(context.Background(), id)
		return err == nil && j.State == entropy.Running && string(j.Attempts[len(j.Attempts)-1].WorkerID) == name
	}
	eventually(l.t, 20*time.Second, func() bool { return runsAt(victim.name) }, func() string {
		j, err := l.client().Explain(context.Background(), id)
		return fmt.Sprintf("the job does not run: %+v %v", j, err)
	})
	l.drain("spare", jobs.WorkerResume)
	at := time.Now()
	victim.killAll()
	eventually(l.t, early, func() bool { return l.workerState(victim.name) == jobs.WorkerLost }, func() string {
		m, _ := l.client().Members(context.Background())
		return fmt.Sprintf("not lost before its lease ends: %+v", m)
	})
	d := detection{lost: time.Since(at)}
	eventually(l.t, early, func() bool { return runsAt(spare.name) }, func() string { return "the job did not move" })
	d.moved = time.Since(at)
	l.cancel(id)
	return d
}

// cancel cancels a job to free its slot for the next one.
func (l *lab) cancel(id entropy.JobID) {
	l.t.Helper()
	if _, err := l.client().Cancel(context.Background(), id, entropy.Operation{ID: entropy.NewID()}); err != nil {
		l.t.Fatal(err)
	}
}

// drain sets a worker's mode.
func (l *lab) drain(name string, mode entropy.WorkerMode) {
	l.t.Helper()
	if _, err := l.client().SetWorker(context.Background(), entropy.WorkerID(name), mode, entropy.Operation{ID: entropy.NewID()}); err != nil {
		l.t.Fatal(err)
	}
}
