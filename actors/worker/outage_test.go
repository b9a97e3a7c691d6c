package worker

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-11, L-2, W-3, W-5: the supervisor follows the agent's leases and directives. It kills a command that must not
// outlive its lease, even one that ignores TERM. Another command outlasts an outage and a new registration, until it is
// canceled.
func TestCommandsDuringOutage(t *testing.T) {
	t.Parallel()
	f := newFabric(t)
	n := f.startNode(Config{Exec: true})
	continues, pidFile := f.submit("continues", script("sleep 600")), t.TempDir()+"/pid"
	stops := f.submitEdited("stops", stopping(script(`trap "" TERM; echo $$ >`+pidFile+`; sleep 600`)), func(a *jobs.Assignment) { a.TTL = entropy.Duration(2 * time.Second) })
	f.await(t, "both jobs in a heartbeat", func() bool { return len(f.lastHeld) == 2 || stops.verdict != "" })
	f.cut()
	f.await(t, "the end of a job", func() bool { return n.Stats().Spooled == 1 || stops.verdict != "" })
	if pid, _ := os.ReadFile(pidFile); len(pid) > 0 && unix.Access("/proc/"+strings.TrimSpace(string(pid)), unix.F_OK) == nil {
		t.Errorf("the job is reported as ended, but process %s is running", pid)
	}
	f.do(func() { f.down, f.fault = false, f.endFirstSession })
	f.wantStopped(t, stops, entropy.ReasonContract)
	f.await(t, "a new registration", func() bool { return f.incarnation > 1 && continues.acked })
	f.cancel(continues)
	f.wantStopped(t, continues, entropy.ReasonCancel)
}

// proves L-6: heartbeats stop while the executor hangs, and resume when it recovers.
func TestWedgedSupervisorMeansNoHeartbeat(t *testing.T) {
	f := newFabric(t)
	n := f.startNode(Config{Exec: true})
	f.await(t, "a heartbeat", func() bool { return f.beats > 2 })
	pid := supervisorPID(t, n.conf.DataDir)
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer unix.Kill(pid, unix.SIGCONT)
	var before int
	withheld := n.Stats().Withheld
	eventually(t, "a heartbeat withheld", func() bool { return n.Stats().Withheld > withheld })
	f.do(func() { before = f.beats }) // a heartbeat may have been in flight when the supervisor stopped
	eventually(t, "another heartbeat withheld", func() bool { return n.Stats().Withheld > withheld+1 })
	f.do(func() {
		if f.beats != before {
			t.Errorf("%d heartbeats from a stopped executor", f.beats-before)
		}
	})
	if err := unix.Kill(pid, unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	f.await(t, "heartbeats again", func() bool { return f.beats > before })
}

// proves W-8: if the supervisor is killed, a new one ends the running job and reports a worker error. The node keeps working.
func TestSupervisorKilled(t *testing.T) {
	f := newFabric(t)
	n := f.startNode(Config{Exec: true})
	dir := t.TempDir()
	a := f.submit("a", script(fmt.Sprintf(`setsid sh -c 'echo $$ > %s/pid; exec sleep 600' & sleep 600`, dir)))
	pid := awaitLine(t, dir+"/pid")
	f.await(t, "the running job", func() bool { return len(f.lastHeld) == 1 })
	if err := unix.Kill(supervisorPID(t, n.conf.DataDir), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, a)
	f.do(func() {
		if a.completion == nil || a.completion.Outcome != jobs.OutcomeFailed || a.completion.Reason != entropy.ReasonWorkerError {
			t.Errorf("%s %+v", a.verdict, a.completion)
		}
	})
	if b, err := os.ReadFile("/proc/" + pid + "/stat"); err == nil && !strings.Contains(string(b), ") Z ") {
		t.Error("its process is alive")
	}
	f.awaitDone(t, f.submit("b", script("true")))
}

// proves W-8: a second worker on the same data directory is refused with an explanation.
func TestSecondAgentIsRefused(t *testing.T) {
	f := newFabric(t)
	n := f.startNode(Config{Exec: true})
	f.await(t, "a heartbeat", func() bool { return f.beats > 0 })
	second, err := New(n.conf)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Run(t.Context()); entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(err.Error(), "choose another --data") {
		t.Fatalf("second agent: %v", err)
	}
}

// proves H-3 (worker's side): a worker whose disk is full claims no jobs, and returns any that it has just received
// without counting a failure.
func TestFullDiskTakesNoWork(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startNode(Config{MinFree: 1 << 60, Handlers: map[string]Handler{"h": func(context.Context, *Run) (any, error) { return nil, nil }}})
		j := f.submit("a", entropy.JobSpec{Handler: "h"})
		f.await(t, "heartbeats", func() bool { return f.beats > 3 })
		f.do(func() {
			if f.calls["claim"] != 0 || j.id != "" {
				t.Errorf("%d claims with a full disk", f.calls["claim"])
			}
		})
		a := jobs.Assignment{JobID: j.job, AssignmentID: "a", Spec: f.job(j).Spec}
		if err := n.preflight(&a, n.fit()); entropy.ErrorCode(err) != entropy.CodeUnavailable || !strings.Contains(err.Error(), "disk is full") {
			t.Errorf("preflight: %v", err)
		}
	})
}

// proves J-11: if both the supervisor and the agent are killed, a job with the disconnect policy "stop" ends at once,
// because nothing would enforce its deadline.
func TestContractDiesWithSupervisor(t *testing.T) {
	f := newFabric(t)
	n := f.startNode(Config{Exec: true})
	dir := t.TempDir()
	spec := entropy.JobSpec{Command: []string{"/bin/sh", "-c", fmt.Sprintf("echo $$ > %s/pid; exec sleep 600", dir)}, Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}
	f.submit("a", spec)
	pid := awaitLine(t, dir+"/pid")
	fd, err := pidfd(pid)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	supervisor := supervisorPID(t, n.conf.DataDir)
	if err := n.stop(); err != nil { // so that the agent does not start another supervisor
		t.Fatal(err)
	}
	if err := unix.Kill(supervisor, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end of the job", func() bool {
		k, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return k == 1
	})
}

func pidfd(pid string) (int, error) {
	n, err := strconv.Atoi(pid)
	if err != nil {
		return 0, err
	}
	return unix.PidfdOpen(n, 0)
}
