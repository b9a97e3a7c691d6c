package supervisor

import (
	"flag"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// awaitRest returns a sample that shows the assignment "a" as idle, and that was taken entirely after the call.
func awaitRest(t *testing.T, e *Engine) *jobs.Sample {
	t.Helper()
	h, seen := entropy.Held{AssignmentID: "a"}, map[entropy.Duration]bool{}
	await.Until(t, "the job is quiet", func() bool {
		if e.addSample(&h); h.Sample == nil || h.Sample.Quiet == nil {
			return false
		}
		seen[*h.Sample.Quiet] = true
		return len(seen) >= 3
	})
	return h.Sample
}

// workload is a Python program that uses CPU time in short-lived children, an orphan, a daemon that exits, a daemon
// that stays, and a child that nobody waits for. Each appends its own CPU time to the file "cpu". The main process also
// shares 200 MB of memory with two forks.
const workload = `
import os, signal, sys, time
os.chdir(sys.argv[1])
def note(name, value):
    with open(name, "a") as f: f.write(f"{value}\n")
def burn(seconds):
    while time.process_time() < seconds: pass
    note("cpu", time.process_time())
def child(f):
    pid = os.fork()
    if pid == 0: f(); os._exit(0)
    return pid
def until_sampled(): burn(.4); os.close(w); os.read(gate, 1)
def daemon(): os.setsid(); burn(.4); os.close(w); signal.pause()
def careless(): signal.signal(signal.SIGCHLD, signal.SIG_IGN); child(until_sampled); burn(0); os.close(w); signal.pause()
gate = os.open("gate", os.O_RDWR)
r, w = os.pipe()
for _ in range(5): os.waitpid(child(lambda: burn(.1)), 0)
for f in (lambda: burn(.4)), (lambda: (os.setsid(), until_sampled())), daemon:
    os.waitpid(child(lambda: (child(f), burn(0))), 0)
child(careless)
os.close(w); os.read(r, 1)
shared = b"x" * 200_000_000
for _ in range(2): child(signal.pause)
burn(1.5)
note("ready", int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE"))
signal.pause()
`

func TestSamplesAgreeWithTheKernel(t *testing.T) {
	python := testenv.Program(t, "python3")
	// RUSAGE_CHILDREN would include other tests' child processes, so rerun this test alone in a new process.
	if alone := "^" + t.Name() + "$"; flag.Lookup("test.run").Value.String() != alone {
		out, err := exec.CommandContext(t.Context(), first(os.Executable()), "-test.v", "-test.run="+alone).CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Fatal(err)
		}
		return
	}
	e, dir, it := testEngine(t, t.TempDir()), t.TempDir(), sh("a", "")
	e.slots.cgroups, it.Assignment.Spec.Command = nil, []string{python, "-c", workload, dir}
	if err := unix.Mkfifo(dir+"/gate", 0o600); err != nil {
		t.Fatal(err)
	}
	total := func(file string) (sum float64) {
		for _, word := range strings.Fields(awaitFile(t, dir+"/"+file)) {
			sum += first(strconv.ParseFloat(word, 64))
		}
		return sum
	}
	near := func(what string, got, want float64) {
		if t.Logf("%s: %.4g, the kernel has %.4g (%+.1f %%)", what, got, want, 100*(got/want-1)); math.Abs(got/want-1) > 0.05 {
			t.Fail()
		}
	}
	before := cpuSeconds(unix.RUSAGE_CHILDREN)
	begin(t, e, it)
	memory, cpu := total("ready"), total("cpu")
	awaitRest(t, e)
	if err := os.WriteFile(dir+"/gate", []byte("go"), 0); err != nil {
		t.Fatal(err)
	}
	s := awaitRest(t, e)
	near("memory", float64(*s.Memory), memory)
	e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
	u := nextExit(t, e, 0).Completion.Usage
	// The times that the processes recorded omit the cost of exiting. RUSAGE_CHILDREN includes it, but omits the child that was never waited for.
	final, running := cpuSeconds(unix.RUSAGE_CHILDREN)-before+0.4, s.CPUTime.D().Seconds()
	near("running CPU time", running, min(max(running, cpu), final))
	near("final CPU time", (u.UserCPU + u.SystemCPU).D().Seconds(), final)
}

func cpuSeconds(who int) float64 {
	var u unix.Rusage
	unix.Getrusage(who, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}

func TestAContainerIsSampledWithoutItsClient(t *testing.T) {
	testenv.Release(t, "containers")
	onEach(t, func(t *testing.T, e *Engine, rt *container.Runtime) {
		begin(t, e, boxed(rt, "a", "wait"))
		if s := awaitRest(t, e); s.Memory == nil || s.Read == nil {
			t.Errorf("sample: %+v", s)
		}
		tree := first(e.programs.Load(entropy.AssignmentID("a"))).(*measured).tree
		if _, inside := tree.processes(); e.sampler.Owner(inside) == nil || e.sampler.Owner(tree.leader) != nil {
			t.Error("the wrong processes are sampled")
		}
		e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
		if u := nextExit(t, e, 0).Completion.Usage; u.Sampled == nil || u.Sampled.Memory == nil {
			t.Errorf("usage: %+v", u)
		}
	})
}

// BenchmarkSampling reports all the CPU time of a supervisor that runs 100 jobs, whose processes keep changing.
func BenchmarkSampling(b *testing.B) {
	e, err := OpenEngine(b.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	defer e.Close()
	defer e.StopAll(b.Context())
	for i := range 100 {
		if _, err := e.Start([]StartItem{sh(fmt.Sprint("a", i), "while sleep 4; do :; done")}); err != nil {
			b.Fatal(err)
		}
	}
	await.Elapse(3 * time.Second)
	before := cpuSeconds(unix.RUSAGE_SELF)
	for b.Loop() {
		for range 6 {
			await.Elapse(5 * time.Second)
			e.Held(b.Context()) // the agent makes this call for every heartbeat
		}
	}
	b.ReportMetric(100*(cpuSeconds(unix.RUSAGE_SELF)-before)/b.Elapsed().Seconds(), "%core")
}

func TestPeakMemoryIsNotTheSupervisors(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		if u := run1(t, e, sh("a", "true")).Completion.Usage; u.MaxRSS > 8<<20 {
			t.Errorf("a shell peaked at %d bytes", u.MaxRSS)
		}
	})
	if got := maxMemory(&unix.Rusage{Maxrss: 1 << 30}); got != 1<<40 {
		t.Errorf("a peak of 1 TiB is given as %d bytes", got)
	}
}
