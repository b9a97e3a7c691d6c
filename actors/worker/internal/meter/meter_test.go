package meter

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

type fakeJob struct{ output int64 }

func (*fakeJob) AsOwner(f func() error) error { return f() }
func (j *fakeJob) Output() int64              { return j.output }
func (*fakeJob) Report() string               { return "" }

var start = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func TestActivity(t *testing.T) {
	for name, c := range map[string]struct {
		each, helpers counters // resource use per second: of the whole job, and of helpers such as srun
		output        int64
		gpu           float64
		quiet         bool
	}{
		"deadlock":      {quiet: true},
		"light polling": {each: counters{user: 2 * tick, read: 50_000, written: 80}, quiet: true},
		"polling srun":  {each: counters{user: 20 * tick, read: 1e6}, helpers: counters{user: 20 * tick, read: 1e6}, quiet: true},
		"computing":     {each: counters{user: 5 * tick}},
		"reading":       {each: counters{read: 1e6}},
		"writing":       {each: counters{written: 1000}},
		"printing":      {output: 1},
		"on a GPU":      {gpu: 0.2},
	} {
		m, job, r, now := new(Meter), new(fakeJob), reading{helpers: c.helpers}, start
		m.Attach(job, []jobs.GPUShare{{UUID: "a"}}, now)
		for range 100 {
			now, job.output = now.Add(time.Second), job.output+c.output
			r.add(c.each)
			m.SeeGPUs(map[string]jobs.GPUSample{"a": {Busy: &c.gpu}}, now)
			m.SeeReport("", now)
			m.SeeReport("3/10", now)
			m.record(job, r, now)
		}
		if s := m.Sample(now); c.quiet && s.Quiet.D() != 99*time.Second || !c.quiet && s.Quiet.D() > 5*time.Second || s.Reports != 1 {
			t.Errorf("%s: quiet for %v, %d reports", name, s.Quiet, s.Reports)
		}
		if s := m.Sample(now.Add(staleAfter)); s.CPUs != nil || s.Quiet != nil || s.GPUs[0].Busy != nil {
			t.Errorf("%s: a stale sample has figures: %+v", name, s)
		}
	}
}

func TestAGPUIsIdleOnlyWhileItIsSeenIdle(t *testing.T) {
	g := gpu{since: start}
	idle, busy := new(0.0), new(0.7)
	for i, step := range []struct {
		busy    *float64
		seconds float64
	}{{idle, 0}, {idle, 10}, {nil, 10}, {idle, 10}, {idle, 20}, {busy, 0}, {idle, 0}, {idle, 10}} {
		if g.record(jobs.GPUSample{Busy: step.busy}, start.Add(time.Duration(i)*10*time.Second)); g.last.Idle.D().Seconds() != step.seconds {
			t.Errorf("step %d: idle for %v", i, g.last.Idle)
		}
	}
	if s := g.summary(g.at); *s.Busy != *busy/7 || s.Memory != nil {
		t.Errorf("summary: %v, %v", *s.Busy, s.Memory)
	}
	// The mean must be unknown if there are no readings for most of the run, as when the agent was stopped.
	end := start.Add(5 * time.Minute)
	before := g.summary(end)
	if g.record(jobs.GPUSample{Busy: idle}, end); before.Busy != nil || g.summary(end).Busy != nil {
		t.Error("the mean is known")
	}
}

func TestAShortJobIsNotSampled(t *testing.T) {
	var m Meter
	var u jobs.Usage
	m.Attach(new(fakeJob), nil, start)
	now := start.Add(MinAge - 1)
	new(Sampler).Round([]*Meter{&m}, func(int, int) *Meter { t.Fatal("the processes were read"); return nil }, now)
	if m.Summarize(&u, now); m.Sample(now) != nil || u != (jobs.Usage{}) {
		t.Errorf("usage: %+v", u)
	}
}

func TestParseStat(t *testing.T) {
	const rest = ") S 7 9 9 0 -1 4194304 100 0 2 0 11 12 13 14 20 0 1 0 555 5586944 200 18446744073709551615 1 1 1 0 0 0 0 65536 0 0 0 0 17 1\n"
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		name := strings.Map(func(rune) rune { return rune("() 1\nS"[random.IntN(6)]) }, "any name")
		p, ok := parseStat(9, []byte("9 ("+name+rest))
		if !ok || p.parent != 7 || p.started != 555 || p.user != 24*tick || p.system != 26*tick || p.own != 23*tick || p.helper {
			t.Fatalf("%q: %+v", name, p)
		}
		if _, ok := parseStat(9, []byte("9 ("+name+rest[:random.IntN(90)])); ok {
			t.Fatal("a truncated line was accepted")
		}
	}
	if p, _ := parseStat(9, []byte("9 (srun"+rest)); !p.helper {
		t.Error("srun is no helper")
	}
}
