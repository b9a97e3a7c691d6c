package fabric_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// loadedTTL is the lease TTL in TestNoFalseLoss. It is the default TTL, because a loaded machine can stall for longer
// than a short lease. The test's CPU load lasts longer than one lease.
const loadedTTL = 15 * time.Second

// Settings of the tests that take minutes; "make soak" raises them.
var (
	loaded = flag.Duration("loaded", loadedTTL+time.Second, "how long TestNoFalseLoss keeps every processor busy")
	cutFor = flag.Duration("cut", 0, "how long the cuts of TestLongCuts last; 0 leaves them out, `make soak` has minutes of them")
)

// proves L-4: a slow worker is not declared lost. The CPUs are oversubscribed twofold for longer than a lease. Even
// with the fastest gossip profile, no worker becomes LOST, and each keeps running its job.
func TestNoFalseLoss(t *testing.T) {
	testenv.Release(t, "storms")
	l := newLab(t, loadedTTL, "PROFILE="+*profile)
	var workers []*labWorker
	for i := range 3 {
		workers = append(workers, l.worker(fmt.Sprintf("w%d", i), 1))
	}
	var ids []entropy.JobID
	for _, w := range workers {
		eventually(t, 30*time.Second, func() bool { return l.member(w.name, auth.MemberAlive) }, func() string { return w.name + " is no member" })
		id := l.submit(l.client(), entropy.JobSpec{Command: []string{"sleep", "3600"}, Require: map[string]string{"host": w.name}})
		l.untilState(l.client(), id, entropy.Running)
		ids = append(ids, id)
	}
	start := l.newest()
	burning := l.start("burn")
	flaps, end := 0, time.NewTimer(*loaded)
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for busy := true; busy; {
		select {
		case <-end.C:
			busy = false
		case <-tick.C:
			for _, w := range workers {
				if l.member(w.name, auth.MemberFailed) {
					flaps++
				}
			}
		}
	}
	burning.Kill()
	page, err := l.client().Events(context.Background(), entropy.EventFilter{After: start, Type: string(jobs.WorkerWentLost)})
	if err != nil || len(page.Events) > 0 {
		t.Errorf("%d workers were lost: %+v %v", len(page.Events), page.Events, err)
	}
	for _, id := range ids {
		if j, err := l.client().Job(context.Background(), id); err != nil || j.State != entropy.Running || j.Attempt != 1 {
			t.Errorf("job %+v, %v", j, err)
		}
	}
	t.Logf("%s of full load by profile %s: nobody lost; gossip itself called one failed at %d of %d looks", *loaded, *profile, flaps,
		3*int(*loaded/(200*time.Millisecond)))
}

// newest returns the journal's latest position.
func (l *lab) newest() entropy.Position {
	l.t.Helper()
	page, err := l.client().Events(context.Background(), entropy.EventFilter{Latest: true})
	if err != nil {
		l.t.Fatal(err)
	}
	return page.Next
}

// proves C-4, C-2, H-1: three hosts have network faults for minutes, at the same time: one is disconnected, one can
// send but not receive, and one has a flapping link. Unreachable workers are declared lost, and all rejoin by
// themselves afterward. Every job succeeds. Either its worker delivers the result that it saved during the outage, or
// the job was reassigned before that and succeeds in a second attempt.
func TestLongCuts(t *testing.T) {
	if *cutFor == 0 {
		testenv.Soak(t) // TestSeveralHosts has cuts of seconds
		t.Skip("it needs -cut")
	}
	h := newHosts(t, "PROFILE="+*profile)
	h.host("ctl", "br0 10.77.0.1/24")
	h.control()
	names := []string{"w1", "w2", "w3"}
	ids := map[string]entropy.JobID{}
	for i, name := range names {
		h.host(name, fmt.Sprintf("br0 10.77.0.1%d/24", i))
		h.workerOn(name)
	}
	for _, name := range names {
		h.await(30*time.Second, name+" is not there", func() bool { return h.seen(name) })
		ids[name] = h.submit(h.client(), entropy.JobSpec{Command: []string{"sleep", fmt.Sprintf("%.0f", cutFor.Seconds()/2)},
			Require: map[string]string{"host": name}})
		h.await(30*time.Second, "the job does not run", func() bool { return h.job(ids[name]).State == entropy.Running })
	}
	var cuts sync.WaitGroup
	over := make(chan struct{})
	cuts.Go(func() { h.loose("w3", over) })
	h.all["w1"].Cut()
	h.all["w2"].Drop(`iifname "eth0"`)
	for _, name := range names[:2] {
		took := h.await(40*time.Second, name+" is not lost", func() bool { return h.state(name) == jobs.WorkerLost })
		t.Logf("%s: LOST after %s", name, took)
	}
	await.Elapse(*cutFor)
	close(over)
	cuts.Wait()
	h.all["w1"].Heal()
	h.all["w2"].Heal()
	for _, name := range names {
		back := h.await(time.Minute, name+" is not back", func() bool { return h.seen(name) })
		result := h.await(time.Minute, "its result did not arrive", func() bool { return h.job(ids[name]).State == entropy.Succeeded })
		t.Logf("%s: member again after %s, its result there %s later, of attempt %d", name, back, result, h.job(ids[name]).Attempt)
	}
}

// loose disconnects and reconnects a host at random, until the channel is closed.
func (h *hosts) loose(name string, over <-chan struct{}) {
	defer h.all[name].Heal()
	for change, next := h.all[name].Cut, h.all[name].Heal; ; change, next = next, change {
		change()
		pause := time.NewTimer(100*time.Millisecond + rand.N(4*time.Second))
		select {
		case <-over:
			pause.Stop()
			return
		case <-pause.C:
		}
	}
}
