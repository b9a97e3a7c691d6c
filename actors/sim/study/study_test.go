package study

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/actors/sim"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func s(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

func mustRun(t *testing.T, jobs Workload, cfg Config) ([]Result, Summary) {
	t.Helper()
	results, sum, err := Run(jobs, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return results, sum
}

// Each policy schedules five jobs on one slot as a manual calculation predicts.
func TestByHand(t *testing.T) {
	jobs := Workload{
		{ID: "a", Submit: 0, Runtime: s(10), Estimate: s(10)},
		{ID: "b", Submit: s(1), Runtime: s(8), Estimate: s(8)},
		{ID: "c", Submit: s(2), Runtime: s(1), Estimate: s(1)},
		{ID: "d", Submit: s(3), Runtime: s(4), Estimate: s(4), Priority: 1},
		{ID: "e", Submit: s(3), Runtime: s(2), Estimate: s(2), After: 3, Think: s(5)},
	}
	for _, c := range []struct {
		policy string
		starts []float64
		wait   float64 // mean
	}{
		{"fifo", []float64{0, 10, 18, 19, 24}, (0 + 9 + 16 + 16 + 0) / 5.},
		{"priority", []float64{0, 14, 22, 10, 28}, (0 + 13 + 20 + 7 + 0) / 5.},
		{"sjf", []float64{0, 17, 10, 11, 15 + 1}, 0},
		{"fabric", []float64{0, 14, 22, 10, 28}, (0 + 13 + 20 + 7 + 0) / 5.},
	} {
		results, sum := mustRun(t, jobs, Config{Workers: 1, Policy: c.policy})
		var starts []float64
		for _, r := range results {
			starts = append(starts, r.Start.Seconds())
		}
		if c.policy == "sjf" { // c ends at 11, so e is submitted at 16, when d has ended and b has begun
			c.starts = []float64{0, 15, 10, 11, 23}
			c.wait = (0 + 14 + 8 + 8 + 7) / 5.
		}
		if !slices.Equal(starts, c.starts) || (sum.MeanWait-s(c.wait)).Abs() > time.Millisecond {
			t.Errorf("%s: started at %v, mean wait %s; want %v, %s", c.policy, starts, sum.MeanWait, c.starts, s(c.wait))
		}
		if sum.Succeeded != 5 || sum.Attempts != 5 || sum.MaxWait < sum.P95Wait || sum.P95Wait < sum.MedianWait {
			t.Errorf("%s: %+v", c.policy, sum)
		}
	}
}

// Under FCFS, no job overtakes the head of the queue. Under FIFO, a job that fits may overtake it.
func TestStrict(t *testing.T) {
	jobs := Workload{
		{ID: "a", Runtime: s(10), CPUs: 3 * entropy.Unit},
		{ID: "wide", Submit: s(1), Runtime: s(10), CPUs: 4 * entropy.Unit},
		{ID: "small", Submit: s(2), Runtime: s(1), CPUs: entropy.Unit},
		{ID: "never", Submit: s(2), Runtime: s(1), CPUs: 5 * entropy.Unit},
	}
	for policy, want := range map[string]time.Duration{"fifo": s(2), "fcfs": s(20)} {
		results, sum := mustRun(t, jobs, Config{Workers: 1, Slots: 4, Policy: policy})
		if results[2].Start != want || results[1].Start != s(10) || sum.Never != 1 || results[3].State != entropy.Failed {
			t.Errorf("%s: %+v", policy, results)
		}
	}
}

// proves J-9 in the study: under every policy, no worker is overcommitted (Run itself checks this), every job ends, and
// equal seeds give equal results.
func TestEveryPolicy(t *testing.T) {
	// The quick tier scales down the jobs, the arrival rate and the workers by the same factor. The load and the
	// duration thus stay the same, and the outages below still occur while jobs run.
	n, workers := testenv.Count(210, 700), testenv.Count(9, 30)
	jobs := Synthetic{Jobs: n, Seed: 3, Rate: float64(n) / 175, Spread: 1, CPUs: 4, Priorities: 5, Tenants: 3}.Draw()
	for i := range jobs {
		jobs[i].GPUs = []entropy.Amount{0, 0, 500, entropy.Unit}[i%4]
	}
	urgent := 4
	outages := append(Rates{MTBF: 10 * time.Minute, MTTR: time.Minute, Shape: .7, Seed: 4}.Draw(workers, time.Hour), Outage{s(100), s(30), AllWorkers, ""}, Outage{s(200), s(60), ControlPlane, ""}, Outage{s(300), s(10), "w3", Stop}, Outage{s(300), s(10), "w4", Slow})
	for name := range policies {
		cfg := Config{Workers: workers, Slots: 4, CPUs: 8 * entropy.Unit, GPUs: 2 * entropy.Unit, Fail: .1, Seed: 5, Grace: s(2), Policy: name,
			Scheduling: entropy.Policy{PreemptPriority: &urgent}, Outages: outages, Checkpoint: s(20), CheckpointCost: s(.1)}
		results, sum := mustRun(t, jobs, cfg)
		again, _ := mustRun(t, jobs, cfg)
		if !slices.Equal(results, again) {
			t.Errorf("%s: the same seed gives other results", name)
		}
		ended := 0
		for i, r := range results {
			if r.State.Terminal() && r.Start >= r.Submitted && r.End-r.Start >= 0 && (r.State != entropy.Succeeded || r.End-r.Start >= jobs[i].Runtime) {
				ended++
			}
		}
		if ended != len(jobs) || sum.Succeeded < n*650/700 || sum.Attempts <= len(jobs) || sum.Utilization <= 0 || sum.Utilization+sum.Wasted > 1 || (name == "fabric") != (sum.Preemptions > 0) ||
			sum.Struck == 0 || sum.MeanRecovery < s(1) || sum.Available >= 1 || sum.GPUUtilization <= 0 {
			t.Errorf("%s: %d ended, %+v", name, ended, sum)
		}
	}
}

// row returns a test job. Its times are in seconds.
func row(id string, submit, runtime, cpus float64) Job {
	return Job{ID: id, Submit: s(submit), Runtime: s(runtime), Estimate: s(runtime), CPUs: entropy.Amount(cpus * 1000)}
}

// Four small traces give the results that a manual calculation predicts.
func TestSmallTraces(t *testing.T) {
	strict := Workload{row("long", 0, 1000, 3), row("four", 10, 100, 4), row("one", 10, 10, 1)}
	if results, _ := mustRun(t, strict, Config{Workers: 2, Slots: 4, Policy: "fcfs"}); results[1].Start != s(10) || results[2].Start != s(10) {
		t.Errorf("two workers have room, and a job waits: %+v", results)
	}
	urgent := 80
	pre := Workload{row("victim", 0, 1000, 0), row("urgent1", 900, 1000, 0), row("urgent2", 1800, 1000, 0)}
	pre[1].Priority, pre[2].Priority = 90, 90
	results, sum := mustRun(t, pre, Config{Workers: 1, Scheduling: entropy.Policy{PreemptPriority: &urgent}, Grace: s(5)})
	if results[0].End != s(3905) || results[0].Lost != s(905) || math.Abs(sum.Utilization-3000./3905) > 1e-9 ||
		math.Abs(sum.Wasted-905./3905) > 1e-9 || sum.MeanSlowdown < (3.905+1.005+1.1)/3-1e-3 {
		t.Errorf("preempted: %+v %+v", results[0], sum)
	}
	_, sum = mustRun(t, pre, Config{Workers: 1, Scheduling: entropy.Policy{PreemptPriority: &urgent}, Grace: s(5), Checkpoint: s(100)})
	if sum.LostTime != s(5) {
		t.Errorf("with checkpoints %s are lost", sum.LostTime)
	}
	a, b, c := row("a", 0, 100, 0), row("b", 0, 100, 4), row("c", 0, 100, 4)
	for _, jobs := range []Workload{{a, b, c}, {b, c, a}} {
		if _, sum := mustRun(t, jobs, Config{Workers: 1, Slots: 4}); sum.Utilization != 1 {
			t.Errorf("%s first: a utilization of %v", jobs[0].ID, sum.Utilization)
		}
	}
}

// reference implements FCFS or EASY as published, independently of the policies under test. For simplicity, it counts
// whole seconds and processors, and picks the first host that has room.
func reference(jobs Workload, hosts, size int, easy bool) []int {
	type task struct{ submit, run, estimate, procs, start, host int }
	all := make([]task, len(jobs))
	for i, j := range jobs {
		all[i] = task{int(j.Submit.Seconds()), int(j.Runtime.Seconds()), int(j.Estimate.Seconds()), int(j.CPUs / entropy.Unit), -1, -1}
	}
	free := func(host, at, now int, known bool) int { // free processors at a future time; if known is set, it uses the estimated run times
		n := size
		for _, x := range all {
			end := x.start + x.estimate
			if !known {
				end = x.start + x.run
			}
			if x.host == host && x.start <= now && x.start+x.run > now && end > at {
				n -= x.procs
			}
		}
		return n
	}
	for now, left := 0, len(all); left > 0; now++ {
		var head *task
		var where, when, extra int
		for i := range all {
			x := &all[i]
			if x.submit > now || x.start >= 0 {
				continue
			}
			for h := range hosts {
				late := head != nil && h == where && now+x.estimate > when
				if x.start < 0 && free(h, now, now, false) >= x.procs && (!late || x.procs <= extra) {
					x.start, x.host = now, h
					left--
					if late {
						extra -= x.procs
					}
				}
			}
			if x.start >= 0 || head != nil {
				continue
			}
			if !easy {
				break
			}
			head, when = x, 1<<60
			for h := range hosts {
				for at := now; at < when; at++ {
					if free(h, at, now, true) >= x.procs {
						where, when, extra = h, at, free(h, at, now, true)-x.procs
						break
					}
				}
			}
		}
	}
	starts := make([]int, len(all))
	for i := range all {
		starts[i] = all[i].start
	}
	return starts
}

// proves that FCFS and EASY match the published algorithms, on one pool of processors and on many workers.
func TestAgainstAReference(t *testing.T) {
	for seed := range testenv.Count[uint64](1, 6) {
		jobs := Synthetic{Jobs: 120, Seed: seed, Rate: .05, Runtime: 40 * time.Second, Spread: 1, CPUs: 8}.Draw()
		for i := range jobs {
			j := &jobs[i]
			j.Submit, j.Runtime, j.Estimate = j.Submit.Truncate(time.Second), j.Runtime.Truncate(time.Second)+time.Second, j.Estimate.Truncate(time.Second)+time.Second
		}
		for _, fleet := range []struct{ hosts, size int }{{1, 16}, {4, 8}} {
			for policy, easy := range map[string]bool{"fcfs": false, "easy": true} {
				results, _ := mustRun(t, jobs, Config{Workers: fleet.hosts, Slots: fleet.size, Policy: policy})
				want := reference(jobs, fleet.hosts, fleet.size, easy)
				for i, r := range results {
					if r.Start != s(float64(want[i])) {
						t.Errorf("%s, seed %d, %d hosts of %d: job %d starts at %s, the reference says %d s", policy, seed, fleet.hosts, fleet.size, i+1, r.Start, want[i])
						break
					}
				}
			}
		}
		spread, _ := mustRun(t, jobs, Config{Workers: 20, Slots: 1, Spread: true, Policy: "easy"})
		pool, _ := mustRun(t, jobs, Config{Workers: 1, Slots: 20, Policy: "easy"})
		if !slices.Equal(spread, pool) {
			t.Error("jobs that may lie on several workers fare otherwise than on one pool")
		}
	}
}

// Run rejects a custom policy that allocates more resources than are free.
func TestOvercommit(t *testing.T) {
	jobs := Workload{row("a", 0, 10, 1), row("b", 0, 10, 1)}
	_, _, err := Run(jobs, Config{Workers: 1, Policy: "generous", Planner: func(time.Time) sim.Planner { return generous{} }})
	if entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), "the policy generous gives away what is not there: job b") {
		t.Error(err)
	}
}

// generous is a planner that starts jobs regardless of the free resources.
type generous struct{}

func (generous) SetPolicy(*entropy.Policy, time.Time)       {}
func (generous) SetWorker(*jobs.Worker)                     {}
func (generous) Sync(*entropy.Job, time.Time)               {}
func (generous) Undo(entropy.JobID, time.Time)              {}
func (generous) Reserve(time.Time)                          {}
func (generous) Preemptions(time.Time) []planner.Preemption { return nil }
func (generous) Pick(entropy.WorkerID, int, time.Time) []planner.Choice {
	return []planner.Choice{{ID: "0"}, {ID: "1"}}
}

// An outage costs the work done since the last checkpoint, plus the time until the outage is detected.
func TestOutages(t *testing.T) {
	jobs := Workload{row("a", 0, 1000, 1), row("b", 0, 100, 1)}
	outages, err := ReadOutages(strings.NewReader("# from a log\nat,for,what\n500,1h,w1\n600,10,control\n"))
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Workers: 2, Outages: outages, Policy: "fifo"}
	results, sum := mustRun(t, jobs, cfg)
	again := results[0].Last // the retry starts after the lease has expired and the backoff has passed
	if again < s(515) || again > s(530) || results[0].End != again+s(1000) || results[0].Lost != s(500) || results[0].Worker != 2 || sum.Struck != 1 || sum.MeanRecovery != again-s(500) {
		t.Errorf("%+v %+v", results[0], sum)
	}
	if v := sum.Savings[1]; v != (Saving{5 * time.Minute, s(300), s(500)}) {
		t.Errorf("%+v", sum.Savings)
	}
	cfg.Checkpoint = s(60)
	if results, _ := mustRun(t, jobs, cfg); results[0].Lost != s(20) || results[0].End != again+s(520) {
		t.Errorf("with checkpoints: %+v", results[0])
	}
	cfg.Outages = []Outage{{s(50), s(100), ControlPlane, ""}}
	if results, _ := mustRun(t, jobs, cfg); results[1].End != s(150) || results[1].Lost != 0 {
		t.Errorf("a result waits for the control plane: %+v", results[1])
	}
	cfg.Outages = []Outage{{s(50), s(10), AllWorkers, Stop}, {s(80), s(5), AllWorkers, Cut}}
	if results, sum := mustRun(t, jobs, cfg); results[1].End != s(110) || sum.Struck > 0 {
		t.Errorf("a short stop costs its time, and no more: %+v", results[1])
	}
	cfg.Outages = []Outage{{0, s(1), "w9", ""}}
	if _, _, err := Run(jobs, cfg); err == nil || !strings.Contains(err.Error(), "w9") {
		t.Error(err)
	}
	for _, bad := range []string{"", "at,what\n", "at,for,what\n1,soon,w1\n", "at,for,what\n1,2\n", "at,for,what\n1,2,\n", "at,for,what,how\n1,2,w1,burn\n"} {
		if _, err := ReadOutages(strings.NewReader(bad)); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// Randomly generated outages have the configured mean.
func TestRates(t *testing.T) {
	for _, shape := range []float64{0, .7, 2} {
		var up, down time.Duration
		all := Rates{MTBF: 10 * time.Hour, MTTR: time.Hour, Shape: shape, Seed: 3}.Draw(testenv.Count(40, 200), 10_000*time.Hour)
		last := map[string]time.Duration{}
		for _, o := range all {
			up, down = up+o.At-last[o.What], down+o.For
			last[o.What] = o.At + o.For
		}
		n := time.Duration(len(all))
		if between, length := up/n, down/n; between < 9*time.Hour+30*time.Minute || between > 10*time.Hour+30*time.Minute || length < 57*time.Minute || length > 63*time.Minute {
			t.Errorf("shape %v: %s between, %s long", shape, between, length)
		}
	}
}

func TestEstimates(t *testing.T) {
	runs := []Summary{{Attempts: 1, MeanWait: s(1)}, {Attempts: 1, MeanWait: s(2)}, {Attempts: 1, MeanWait: s(3)}}
	all := Estimates(runs)
	i := slices.IndexFunc(all, func(e Estimate) bool { return e.Name == "wait_mean" })
	if e := all[i]; e.Mean != 2 || e.Half < 2.48 || e.Half > 2.49 { // 4.303 / √3
		t.Errorf("%+v", e)
	}
}

// proves that a run without a value for a figure does not count as 0, while a real 0 does
func TestEstimatesSkipRunsWithoutAValue(t *testing.T) {
	runs := []Summary{
		{}, // no job started
		{Attempts: 1, Struck: 1, Makespan: s(9), Available: .5}, // its job waited 0 s and never ran again
		{Attempts: 2, Succeeded: 1, Struck: 1, Makespan: s(9), Available: 1, Utilization: .5, MeanWait: s(4), MeanSlowdown: 3, Fairness: 1,
			MeanRecovery: s(15), P95Recovery: s(15), recoveries: []time.Duration{s(15)}},
	}
	all := Estimates(runs)
	for _, want := range []Estimate{
		{Name: "attempts", Mean: 1, Runs: 3}, {Name: "wait_mean", Mean: 2, Runs: 2}, {Name: "slowdown_mean", Mean: 3, Runs: 1}, {Name: "fairness", Mean: 1, Runs: 1},
		{Name: "utilization", Mean: .25, Runs: 2}, {Name: "available", Mean: .75, Runs: 2}, {Name: "recovery_mean", Mean: 15, Runs: 1}, {Name: "recovery_p95", Mean: 15, Runs: 1},
	} {
		got := all[slices.IndexFunc(all, func(e Estimate) bool { return e.Name == want.Name })]
		if got.Mean != want.Mean || got.Runs != want.Runs {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if got := Table("fifo", len(runs), all); !strings.Contains(got, "recovery_mean          15.00 (1 of 3 runs)\n") {
		t.Errorf("table:\n%s", got)
	}
	if got := Table("fifo", 1, Estimates(runs[:1])); strings.Count(got, "\n") != 1 {
		t.Errorf("table of a run without values:\n%s", got)
	}
}

// proves that results are written in formats that other tools can read.
func TestOutputs(t *testing.T) {
	jobs := Workload{row("a", 0, 10, 2), row("b", 0, 5, 1), row("c", 1, 5, 1)}
	cfg := Config{Workers: 2, Slots: 2, Policy: "fifo"}
	results, sum := mustRun(t, jobs, cfg)
	var b strings.Builder
	if err := WriteBatsim(&b, jobs, results, cfg); err != nil {
		t.Fatal(err)
	}
	want := "a,w0,0,2,10,1,0,10,10,0,10,1,0-1\nb,w0,0,1,5,1,0,5,5,0,5,1,2\nc,w0,1,1,5,1,1,5,6,0,5,1,3\n"
	if _, rows, _ := strings.Cut(b.String(), "\n"); rows != want {
		t.Errorf("%s", b.String())
	}
	b.Reset()
	if err := Plot(&b, []Summary{sum}); err != nil || xml.Unmarshal([]byte(b.String()), new(struct{})) != nil || !strings.Contains(b.String(), ">fifo</text>") {
		t.Errorf("%v %s", err, b.String())
	}
	fleet, err := ParseFleet("4x slots=8 cpus=16 mem=64Gi gpus=2 rack=a; 16 slots=4")
	if err != nil || !slices.Equal(fleet, []Kind{{4, 8, 16000, 2000, 64 << 30 * 1000, "a", ""}, {Count: 16, Slots: 4, CPUs: 4000}}) {
		t.Error(fleet, err)
	}
	if again, err := ParseFleet(FleetText(fleet)); err != nil || !slices.Equal(again, fleet) {
		t.Error(FleetText(fleet), err)
	}
	for _, bad := range []string{"x", "4 slots=a", "4 wheels=3"} {
		if _, err := ParseFleet(bad); err == nil {
			t.Errorf("%q is a fleet", bad)
		}
	}
}

// A custom queue order preserves every invariant in simulations with injected faults.
func TestOrdersInHistories(t *testing.T) {
	for name, p := range map[string]Policy{"sjf": policies["sjf"], "fcfs": Ordered(true, byArrival)} {
		if s := sim.Many(t.Context(), sim.Config{Seed: 11, Planner: p}, testenv.Count(15, 60), 1, nil); s.Violations > 0 {
			t.Errorf("%s: %v", name, s.First)
		}
	}
}

// proves that a trace can be written and read back in both CSV and SWF.
func TestTraces(t *testing.T) {
	jobs := Synthetic{Jobs: 300, Seed: 9, Rate: 1, Spread: 1, CPUs: 8, Priorities: 3, Tenants: 3}.Draw()
	jobs[7].After, jobs[9].After, jobs[9].Think = 3, 8, 0
	var b bytes.Buffer
	if err := WriteCSV(&b, jobs); err != nil {
		t.Fatal(err)
	}
	back, err := ReadCSV(&b)
	if err != nil || !slices.Equal(back, jobs) {
		t.Fatalf("CSV: %v\n%+v\n%+v", err, back[:10], jobs[:10])
	}
	results, _ := mustRun(t, jobs, Config{Workers: 4, Slots: 8})
	b.Reset()
	if err := WriteSWF(&b, jobs, results); err != nil {
		t.Fatal(err)
	}
	trace, err := ReadSWF(&b)
	swf := trace.Jobs
	if err != nil || len(swf) != len(jobs) {
		t.Fatalf("SWF: %d jobs, %v", len(swf), err)
	}
	for i := range swf {
		a, b := swf[i], jobs[i]
		if a.CPUs != b.CPUs || (a.Submit-b.Submit).Abs() > s(1) || (a.Runtime-b.Runtime).Abs() > s(1) || a.After != b.After {
			t.Fatalf("job %d: %+v is read back as %+v", i, b, a)
		}
	}
	var rows bytes.Buffer
	if err := WriteResults(&rows, jobs, results); err != nil || strings.Count(rows.String(), "\n") != len(jobs)+1 {
		t.Errorf("results: %v\n%.300s", err, rows.String())
	}
}

// ReadSWF accepts the format of a real archive, including comments and a job that never ran.
func TestReadSWF(t *testing.T) {
	trace, err := ReadSWF(strings.NewReader("; Computer: x\n; MaxProcs: 128\n;\nrubbish\n 1 0 5 100 4 -1 -1 4 200 -1 1 7 1 -1 2 -1 -1 -1\n2 10 -1 -1 -1 -1 -1 4 200 -1 5 7 1 -1 2 -1 -1 -1\n3 20 1 30.5 -1 -1 -1 2 -1 -1 1 8 1 -1 -1 -1 1 60\n"))
	want := Workload{
		{ID: "1", Runtime: s(100), Estimate: s(200), CPUs: 4 * entropy.Unit, Tenant: "u7", Queue: "q2"},
		{ID: "3", Submit: s(20), Runtime: s(30.5), CPUs: 2 * entropy.Unit, Tenant: "u8", After: 1, Think: s(60)},
	}
	if err != nil || !slices.Equal(trace.Jobs, want) || trace.Processors != 128 || trace.Odd != 1 || trace.Idle != 1 || trace.First[0] != "line 4: it has 1 fields" {
		t.Errorf("%v\n%+v", err, trace)
	}
}

func TestBadTraces(t *testing.T) {
	for _, c := range []struct{ swf, csv, want string }{
		{swf: "1 0 5\n", want: "line 1: it has 3 fields"},
		{swf: "; x\n1 0 5 x 4 -1 -1 4 200 -1 1 7 1 -1 2 -1 -1 -1\n", want: `line 2: field 4 is "x"`},
		{swf: "1 0 5 NaN 4 -1 -1 4 200 -1 1 7 1 -1 2 -1 -1 -1\n", want: "field 4"},
		{swf: "1 0 5 1e11 4 -1 -1 4 200 -1 1 7 1 -1 2 -1 -1 -1\n", want: "hundred years"},
		{csv: "", want: "no header"},
		{csv: "id,submit,frobs\n", want: `"frobs"`},
		{csv: "id,submit\n", want: `no column "runtime"`},
		{csv: "id,submit,runtime,runtime\n", want: "there twice"},
		{csv: "id,submit,runtime\na,0,1\na,0,1\n", want: "line 3: job a is there already"},
		{csv: "id,submit,runtime\na,0,-1\n", want: `line 2: runtime is "-1"`},
		{csv: "id,submit,runtime\na,0,1e300\n", want: "runtime is"},
		{csv: "id,submit,runtime\na,5,1\nb,0,1\n", want: "submitted before"},
		{csv: "id,submit,runtime,after\na,0,1,b\n", want: `waits for "b"`},
		{csv: "id,submit,runtime,priority\na,0,1,1000\n", want: "priority 1000"},
		{csv: "id,submit,runtime\na,0\n", want: "wrong number of fields"},
		{csv: "id,submit,runtime\n,0,1\n", want: "no ID"},
	} {
		var err error
		if c.swf != "" {
			_, err = ReadSWF(strings.NewReader(c.swf))
		} else {
			_, err = ReadCSV(strings.NewReader(c.csv))
		}
		if entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v", c.swf+c.csv, err)
		}
	}
}

func TestBadConfig(t *testing.T) {
	for _, cfg := range []Config{{Workers: -1}, {Slots: 2_000_000}, {GPUs: 500}, {Fleet: []Kind{{Count: 0}}}, {Fail: 1}, {Policy: "lottery"}, {Grace: -1}, {CPUs: -1},
		{Scheduling: entropy.Policy{AgingStep: -1}}} {
		if _, _, err := Run(nil, cfg); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
	if r, sum, err := Run(nil, Config{}); err != nil || len(r) != 0 || sum.Jobs != 0 {
		t.Errorf("nothing to do: %v, %+v", err, sum)
	}
}

// A custom policy needs only a sort key for the queue.
func ExampleOrdered() {
	widest := Ordered(false, func(_ *entropy.Policy, j *entropy.Job) float64 {
		return -float64(j.Spec.Resources[entropy.ResourceCPU])
	})
	jobs := Workload{{ID: "first", Runtime: s(5), CPUs: 1000}, {ID: "narrow", Runtime: s(5), CPUs: 1000}, {ID: "wide", Runtime: s(5), CPUs: 4000}}
	results, _, _ := Run(jobs, Config{Workers: 1, Slots: 1, CPUs: 4000, Planner: widest, Policy: "widest"})
	fmt.Println(results[0].Start, results[1].Start, results[2].Start)
	// Output: 5s 10s 0s
}

// BenchmarkMillion simulates a million jobs on ten thousand workers, using the real planner, Decide and Apply.
func BenchmarkMillion(b *testing.B) {
	jobs := Synthetic{Jobs: 1_000_000, Seed: 1, Spread: 1}.Draw()
	for b.Loop() {
		_, sum, err := Run(jobs, Config{Workers: 10_000})
		if err != nil || sum.Succeeded != len(jobs) {
			b.Fatal(err, sum.Succeeded)
		}
		b.ReportMetric(float64(sum.Decisions)/sum.Deciding.Seconds(), "decisions/s")
		b.ReportMetric(float64(sum.Memory>>20), "MiB")
	}
}

// proves that Past converts a cluster's job history into a workload and its results.
func TestPast(t *testing.T) {
	at := func(n float64) *time.Time { x := epoch.Add(s(n)); return &x }
	list := []*entropy.Job{
		{ID: "b", State: entropy.Succeeded, CreatedAt: *at(5), FinishedAt: at(130), Spec: entropy.JobSpec{Tenant: "x", After: []entropy.Dependency{{Job: "a"}}, Resources: entropy.Resources{"cpu": 2000}, RunTimeout: entropy.Duration(s(200))},
			Attempts: []entropy.Attempt{{WorkerID: "lab-1", StartedAt: at(10), EndedAt: at(45), SilentSince: at(30), End: entropy.EndLost}, {WorkerID: "lab-2", StartedAt: at(50), EndedAt: at(130), End: entropy.EndSucceeded}}},
		{ID: "a", State: entropy.Succeeded, CreatedAt: *at(0), FinishedAt: at(4), Attempts: []entropy.Attempt{{WorkerID: "lab-2", StartedAt: at(1), EndedAt: at(4), End: entropy.EndSucceeded}}},
		{ID: "c", State: entropy.Running, CreatedAt: *at(6)},
	}
	w, results, sum := Past(list, epoch)
	if len(w) != 2 || w[1].After != 1 || w[1].Runtime != s(80) || w[1].Estimate != s(200) || w[1].CPUs != 2000 || results[1].Lost != s(20) || sum.Struck != 1 || sum.MeanRecovery != s(20) || sum.Notice != s(15) ||
		sum.MeanWait != s(3) {
		t.Errorf("%+v\n%+v\n%+v", w, results, sum)
	}
	events := []entropy.Event{{Type: jobs.WorkerWentLost, EntityID: "worker:lab-1", TS: *at(45)}, {Type: jobs.WorkerReturned, EntityID: "worker:lab-1", TS: *at(100)}, {Type: jobs.WorkerWentLost, EntityID: "worker:lab-2", TS: *at(110)}}
	if all := Outages(events, epoch, *at(200), s(15)); !slices.Equal(all, []Outage{{s(30), s(70), "lab-1", ""}, {s(95), s(105), "lab-2", ""}}) {
		t.Errorf("%+v", all)
	}
}
