package supervisor

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// BenchmarkShortJobs runs an array on four slots, and reports the CPU time that each process uses per job.
func BenchmarkShortJobs(b *testing.B) {
	for name, command := range map[string][]string{
		"true": {"/bin/true"},
		"echo": {"/bin/echo", "1"},
		"tree": {"/bin/sh", "-c", "mkdir o; head -c 7200000 /dev/urandom | split -b 8000 -a 3 - o/"},
	} {
		b.Run(name, func(b *testing.B) {
			it := sh("", "")
			it.Assignment.Spec = entropy.JobSpec{Command: command, Array: &entropy.ArrayMember{Of: "array"}}
			if name == "tree" {
				it.Assignment.Spec.Artifacts = []string{"o/*"}
			}
			it.As.Own, it.SpoolsOutput, it.Limits, it.Inherits = runas.CanChange(), true, Limits{Tame: true, Processes: 4096}, inheritanceOf(os.Getpid())
			e := benchEngine(b)
			before := cpuTime(os.Getpid())
			programs := runArray(b, e, it)
			report := func(d time.Duration, of string) { b.ReportMetric(float64(d.Microseconds())/float64(b.N), of+"-µs/op") }
			report(cpuTime(os.Getpid())-before, "supervisor")
			report(programs, "program")
			if h := e.parent.now; h != nil {
				report(cpuTime(h.pid), "launcher")
			}
		})
	}
}

func benchEngine(b *testing.B) *Engine {
	state := b.TempDir()
	if runas.CanChange() {
		jobs, err := workspace.MakeShared(state)
		if err == nil {
			b.Cleanup(func() { os.RemoveAll(jobs) })
			err = guards.Guards{Jobs: jobs}.Save(state)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	e, err := OpenEngine(state, slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { e.Close() })
	for _, guard := range childPIDs() { // keep the test's cleanup process (package leftovers) from counting as an orphan
		e.children.leaders[guard] = true
	}
	e.parent.command = []string{os.Args[0], "supervisor"}
	return e
}

// runArray runs b.N copies of a job, records their verdicts in batches, and returns the CPU time of their processes.
func runArray(b *testing.B, e *Engine, it StartItem) (cpu time.Duration) {
	const slots, batch = 4, 200
	var started, ended, decided uint64
	for n := uint64(b.N); decided < n; {
		var err error
		for ; started < min(n, ended+slots) && err == nil; started++ {
			it.Assignment.AssignmentID = entropy.AssignmentID(fmt.Sprint("a", started))
			_, err = e.Start([]StartItem{it})
		}
		if err == nil && ended < n {
			_, ended, err = e.spool.Ends(b.Context(), ended)
		}
		var exits []spool.Exit
		if err == nil && ended >= min(n, decided+batch) {
			exits, err = e.spool.Exits(b.Context(), decided, batch)
		}
		var ds []spool.Decision
		for _, x := range exits {
			if x.Completion.Outcome != jobs.OutcomeSucceeded {
				b.Fatalf("%+v", x.Completion)
			}
			cpu += x.Completion.Usage.UserCPU.D() + x.Completion.Usage.SystemCPU.D()
			ds, decided = append(ds, spool.Decision{AssignmentID: x.ID(), Verdict: jobs.VerdictAccepted}), decided+1
		}
		if err == nil {
			err = e.Decide(ds)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	return cpu
}

// cpuTime reads the CPU clock of a process; see clock_getcpuclockid(3).
func cpuTime(pid int) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|2), &t)
	return time.Duration(t.Nano())
}
