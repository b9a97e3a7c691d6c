package activity

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

// lab is a watcher with one running job and a manual clock.
type lab struct {
	*Watcher
	job    *entropy.Job
	at     time.Time
	seen   peers.Observation
	told   []string
	broken error
}

func (l *lab) Observe(_ entropy.JobID, _ entropy.AssignmentID, o peers.Observation) { l.seen = o }
func (l *lab) Stuck(entropy.JobID) string                                           { return "" }

func newLab(members int) *lab {
	l := &lab{at: time.Unix(1e9, 0), job: &entropy.Job{ID: "j", State: entropy.Running, Spec: entropy.JobSpec{Notify: "ops"},
		Lease: &jobs.Lease{AssignmentID: "a", WorkerID: "w", TTL: entropy.Duration(time.Minute)}, Attempts: []entropy.Attempt{{AssignmentID: "a"}}}}
	for rank := range members {
		l.job.Spec.Nodes = new(entropy.Nodes)
		l.job.Attempts[0].Members = append(l.job.Attempts[0].Members, jobs.JobMember{AssignmentID: jobs.MemberAssignment("a", rank), WorkerID: "w"})
	}
	l.Watcher = newWatcher(func() time.Time { return l.at })
	l.Connect(Config{Healer: l, Logger: slog.New(slog.DiscardHandler), Policy: func(context.Context) (entropy.Policy, error) { return entropy.Policy{}, nil },
		Notify: func(_ context.Context, _ *entropy.Job, n jobs.JobNotice) error {
			if l.broken == nil {
				l.told = append(l.told, n.Kind)
			}
			return l.broken
		}})
	l.followJob(l.job)
	return l
}

// beat advances the clock by five seconds and sends a heartbeat in which held[i] describes the job's member of rank i.
// It returns the assignments that may now proceed from their setup to their command.
func (l *lab) beat(held ...entropy.Held) []entropy.AssignmentID {
	l.at = l.at.Add(5 * time.Second)
	for rank := range held {
		held[rank].JobID, held[rank].AssignmentID = "j", jobs.MemberAssignment("a", rank)
	}
	proceed := l.Heard("w", held)
	l.review(context.Background())
	l.send(context.Background())
	return proceed
}

func quietFor(d time.Duration, phase jobs.Phase) entropy.Held {
	return entropy.Held{Phase: phase, Sample: &jobs.Sample{Quiet: new(entropy.Duration(d)), CPUs: new(1.0), Output: new(int64)}}
}

func TestProgress(t *testing.T) {
	says := func(format string, n int) entropy.Held {
		return entropy.Held{Progress: jobs.ParseProgress(fmt.Sprintf(format, n))}
	}
	for name, c := range map[string]struct {
		held  func(i int) entropy.Held
		moves bool
	}{
		"count":         {func(i int) entropy.Held { return says("%d/500", i) }, true},
		"note":          {func(i int) entropy.Held { return says("epoch %d", i) }, true},
		"starting over": {func(i int) entropy.Held { return says("%d/3", i%3) }, true},
		"seldom":        {func(i int) entropy.Held { return says("%d/9", i/25) }, true},
		"decimal": {func(i int) entropy.Held {
			return entropy.Held{Progress: says("12.%02d%%", i).Progress, Sample: &jobs.Sample{Reports: int64(i)}}
		}, true},
		"repeated":     {func(i int) entropy.Held { return []entropy.Held{says("%d/9", 3), {}}[i%2] }, false},
		"busy loop":    {func(int) entropy.Held { return quietFor(0, "") }, false},
		"active setup": {func(int) entropy.Held { return quietFor(time.Minute, jobs.PhaseSetup) }, true},
		"download": {func(i int) entropy.Held {
			return entropy.Held{Phase: jobs.PhaseInputs, Sample: &jobs.Sample{Read: new(int64(i))}}
		}, true},
		"hung download": {func(int) entropy.Held {
			return entropy.Held{Phase: jobs.PhaseInputs, Sample: &jobs.Sample{Read: new(int64(1))}}
		}, false},
		"hung setup": {func(int) entropy.Held { return quietFor(time.Hour, jobs.PhaseSetup) }, false},
	} {
		l := newLab(0)
		for i := range 100 {
			l.beat(c.held(i))
		}
		if !l.seen.Fresh || (l.seen.Stalled == 0) != c.moves {
			t.Errorf("%s: %+v", name, l.seen)
		}
	}
}

func TestPhasesOutsideTheCommand(t *testing.T) {
	l := newLab(0)
	for _, h := range []entropy.Held{{Phase: jobs.PhaseInputs}, {Phase: jobs.PhaseSetup}, {Phase: jobs.PhaseFiles}, {Spooled: true}} {
		if l.beat(h); !l.seen.OutsideCommand {
			t.Errorf("after %+v: %+v", h, l.seen)
		}
	}
	if l.beat(entropy.Held{}); l.seen.OutsideCommand {
		t.Errorf("a running command: %+v", l.seen)
	}
	l = newLab(2)
	if l.beat(entropy.Held{}, entropy.Held{Spooled: true}); l.seen.OutsideCommand {
		t.Errorf("one of two members still runs: %+v", l.seen)
	}
}

func TestAllMembersCount(t *testing.T) {
	l, hung := newLab(2), quietFor(time.Hour, "")
	l.beat(hung, entropy.Held{})
	if a := l.Describe(l.job).Activity; a.Total.CPUs != nil || len(a.Notices) > 0 || l.Stats().Unmeasured != 1 {
		t.Errorf("with an unmeasured member: %+v", a)
	}
	l.beat(hung, quietFor(0, ""))
	if a := l.Describe(l.job).Activity; *a.Total.CPUs != 2 || len(a.Notices) > 0 {
		t.Errorf("with an active member: %+v", a)
	}
	l.beat(entropy.Held{Phase: jobs.PhaseReady}, quietFor(time.Hour, jobs.PhaseSetup))
	if notes := l.Notes("j"); len(notes) != 1 || !strings.HasPrefix(notes[0], "its setup has been quiet for 1h") {
		t.Errorf("with a hung setup: %q", notes)
	}
	l.at = l.at.Add(time.Hour)
	l.beat()
	if a := l.Describe(l.job).Activity; a != nil && (a.Total != nil || len(a.Members) > 0 || len(a.Notices) > 0) {
		t.Error("a silent worker's samples are still shown")
	}
}

func TestMembersWaitForEachSetup(t *testing.T) {
	l, ready := newLab(2), entropy.Held{Phase: jobs.PhaseReady}
	if early := slices.Concat(l.beat(ready), l.beat(ready, entropy.Held{Phase: jobs.PhaseSetup}), l.beat(ready, entropy.Held{Spooled: true})); len(early) > 0 {
		t.Errorf("released early: %v", early)
	}
	if got := slices.Concat(l.beat(ready, ready), l.beat(ready, entropy.Held{})); !slices.Equal(got, []entropy.AssignmentID{"a-m1", "a"}) {
		t.Errorf("released: %v", got)
	}
}

func TestEachNoticeIsSentOnce(t *testing.T) {
	l := newLab(0)
	l.broken = errors.New("the disk is full")
	for i := range 1000 {
		h := quietFor(time.Duration(i%40)*time.Minute, "")
		h.Sample.GPUs = []jobs.GPUSample{{Busy: new(0.0), Idle: *h.Sample.Quiet}}
		if l.beat(h); len(l.Notes("j")) != i%40/15 {
			t.Fatalf("after %v: %q", h.Sample.Quiet, l.Notes("j"))
		}
	}
	l.job.PreemptRequested, l.job.Attempts[0].Stuck, l.broken = true, true, nil
	l.followJob(l.job)
	if n := len(l.Series("j").Points); n < maxPoints/2 || n > maxPoints {
		t.Errorf("%d points", n)
	}
	l.followJob(&entropy.Job{ID: "j", State: entropy.Pending})
	l.beat()
	if l.beat(); !slices.Equal(l.told, []string{kindQuiet, kindIdleGPU, kindStuck}) {
		t.Errorf("sent: %v", l.told)
	}
}

func TestSizing(t *testing.T) {
	hour := entropy.Duration(time.Hour)
	a := entropy.Attempt{Resources: entropy.Resources{"cpu": 8 * entropy.Unit, "mem": 64e9 * entropy.Unit},
		Usage: &jobs.Usage{UserCPU: hour, Wall: hour, MaxMemory: 2e9, Sampled: &jobs.Sample{Memory: new(int64(2e9))}}}
	if got := sizing(&a); len(got) != 2 || !strings.HasSuffix(got[0].Text, "--cpus 1") || !strings.HasSuffix(got[1].Text, "--mem 3000M") {
		t.Errorf("hints: %v", got)
	}
	if a.Usage.MaxMemory = 40e9; memoryHint(&a) != "" {
		t.Errorf("with a peak that the samples missed: %s", memoryHint(&a))
	}
	if a.Usage.MaxMemory = 0; !strings.Contains(memoryHint(&a), "samples miss") || strings.Contains(memoryHint(&a), "--mem") {
		t.Errorf("with samples only: %s", memoryHint(&a))
	}
	if a.Resources = (entropy.Resources{"cpu": entropy.Unit, "mem": 3e9 * entropy.Unit}); len(sizing(&a)) > 0 {
		t.Errorf("after following the hints: %v", sizing(&a))
	}
}

func TestOnlyHeartbeatsShowAStall(t *testing.T) {
	l, h := newLab(2), entropy.Held{}
	check := func(when string, fresh bool, seconds int) {
		t.Helper()
		if l.seen.Fresh != fresh || l.seen.Stalled != time.Duration(seconds)*time.Second {
			t.Errorf("%s: %+v", when, l.seen)
		}
	}
	l.beat(h, h)
	l.beat(h, h)
	check("after two heartbeats", true, 10)
	l.beat(h)
	l.beat(h)
	check("with a silent member", false, 0)
	for _, away := range []time.Duration{30 * time.Second, time.Hour} {
		l.at = l.at.Add(away)
		l.beat(h, h)
		check("after a suspension", true, 10)
	}
	l.job.Checkpoints = []jobs.Checkpoint{{At: l.at}}
	l.beat(h, h)
	check("after a checkpoint", true, 0)
	l.followJob(&entropy.Job{ID: "j"})
	l.followJob(l.job)
	l.beat()
	check("after a reattachment", false, 0)
	for range 20 {
		l.at = l.at.Add(55 * time.Second)
		l.beat(h, h)
	}
	check("with a heartbeat every minute", true, 14*60)
	l.beat(entropy.Held{Spooled: true}, entropy.Held{Spooled: true})
	check("with its result on the way", false, 0)
}

func TestSeldomReportsAreNeverGroundsForARestart(t *testing.T) {
	l := newLab(0)
	l.job.Attempts[0].StartedAt = new(l.at)
	for i := range int64(1000) {
		if i == 450 { // simulate a failover, which loses the watcher's state
			clear(l.runs)
			l.followJob(l.job)
		}
		n := 1 + i/100
		l.beat(entropy.Held{Progress: &jobs.Progress{Done: n, Total: 20}, Sample: &jobs.Sample{Reports: n}})
		if l.seen.NoRhythm != (n < 3) || n > 1 && l.seen.Stalled > 0 {
			t.Fatalf("heartbeat %d: %+v", i, l.seen)
		}
	}
}
