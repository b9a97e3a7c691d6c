package journeys

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
)

// BenchmarkSqueue reports the CPU time of client and control plane together for listing an array
// of 10,000 held members with 20 KB of variables.
func BenchmarkSqueue(b *testing.B) {
	bed := testbed.New(b)
	control := bed.Up("")
	bed.Until("entropy workers | grep alive")
	for i := range 100 {
		bed.Env = append(bed.Env, fmt.Sprintf("MODULE_%d=%s", i, strings.Repeat(rand.Text(), 8)))
	}
	bed.Sh("entropy slurm install --force bin && mkdir here && cd here && sbatch --hold --array=1-10000 --wrap true")
	for busy := true; busy; { // wait until the control plane has processed the submission's events and is idle
		before := cpuTime(b, control.Pid())
		await.Elapse(time.Second)
		busy = cpuTime(b, control.Pid())-before > 30*time.Millisecond
	}
	for _, command := range []string{"squeue", "squeue -r"} {
		b.Run(command, func(b *testing.B) {
			used := -cpuTime(b, control.Pid())
			for b.Loop() {
				client := bed.Command(command)
				if out, err := client.CombinedOutput(); err != nil || !strings.Contains(string(out), "10000") {
					b.Fatalf("%v: %.500s", err, out)
				}
				used += client.ProcessState.UserTime() + client.ProcessState.SystemTime()
			}
			b.ReportMetric((used+cpuTime(b, control.Pid())).Seconds()/float64(b.N), "cpu-s/op")
		})
	}
}

// cpuTime returns the user and system time of a running process; see proc_pid_stat(5).
func cpuTime(b *testing.B, pid int) time.Duration {
	b.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		b.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	var user, system int64
	if _, err := fmt.Sscan(strings.Join(strings.Fields(rest)[11:13], " "), &user, &system); err != nil {
		b.Fatal(err)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}
