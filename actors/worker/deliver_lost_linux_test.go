package worker

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/project"
)

// awaitRecovered blocks until the files of a lost attempt have arrived.
func (f *fabric) awaitRecovered(t *testing.T, a *attempt) {
	t.Helper()
	await.Until(t, "the files are recovered", func() bool {
		return slices.ContainsFunc(f.job(a).Deliveries(), func(d jobs.FileDelivery) bool { return d.Recovered && d.Changes != nil })
	})
}

// Without its overlay, a shipped file that the job has only renamed would read as zeros.
func TestRecoveredFilesOfAMountedProject(t *testing.T) {
	needMounts(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	f, out := newFabric(t), t.TempDir()
	n := f.startNode(Config{Exec: true, RunAs: RunAsJob})
	spec := script(`set -e; test $(stat -f -c %T .) = overlayfs; umask 077
		printf new >made; printf + >>d/1; mv d/2 moved; touch d/3; rm d/4; echo ready; exec sleep 1000`)
	spec.Project, spec.Retry.NoRetry = f.storeProject(), true
	a := f.submit("j", spec)
	await.Until(t, "the job has written its files", func() (printed bool) {
		f.do(func() { printed = f.output(a, "stdout") != "" })
		return printed
	})
	f.must(syscall.Kill(supervisorPID(t, n.given.DataDir), syscall.SIGKILL))
	f.awaitRecovered(t, a)
	_, _, err := project.Fetch(t.Context(), f.sys, a.job, out)
	got := f.contents(fmt.Sprintf("%s/job-%s.attempt-1.files", out, shipped.Name(f.job(a))))
	maps.DeleteFunc(got, func(name, text string) bool { return name == ".gitignore" || name == "d/3" && text == "old" }) // touch may copy it
	if err != nil || !maps.Equal(got, map[string]string{"made": "new", "d/1": "old+"}) {
		t.Errorf("fetched %q, %v", got, err)
	}
}

func TestRecoveredFilesLeaveARebootALoss(t *testing.T) {
	testenv.Integration(t)
	f, state := newFabric(t), t.TempDir()
	spec := script("true")
	spec.Project = f.storeProject()
	a := f.submit("j", spec)
	f.fault = f.loseAcks // so the first agent starts nothing
	first := f.startNode(Config{Exec: true, DataDir: state, bootID: "earlier"})
	f.await(t, "the ACK", func() bool { return a.acked })
	pid := supervisorPID(t, state)
	f.must(first.stop())
	eventually(t, "the supervisor's exit", func() bool { return syscall.Kill(pid, 0) != nil })
	work, err := workspace.OpenRoot(state)
	f.must(err)
	s, err := spool.Open(spool.Config{Path: state + "/spool.log"})
	f.must(err)
	dir := work.Dir(a.id)
	_, err = s.Start([]spool.Start{{JobID: "j", AssignmentID: a.id, BootID: "earlier"}})
	f.must(errors.Join(err, dir.Remove(), dir.Make(), undeclared.MarkStart(dir, "j"), os.WriteFile(dir.Scratch()+"/model", []byte("half"), 0o600),
		s.Sync(t.Context()), s.Close()))
	f.do(func() { f.fault = nil })
	f.startNode(Config{Exec: true, DataDir: state})
	f.awaitRecovered(t, a)
	if got := f.job(a).Attempts[0]; got.End != entropy.EndLost || got.Answer != "" || got.Deliveries[0].Changes.Size != 4 {
		t.Errorf("%+v", got)
	}
}

// Recovered files wait for disk space. When the wait expires, those that fit arrive without the others.
func TestRecoveredFilesWaitForRoom(t *testing.T) {
	testenv.Integration(t)
	f := newFabric(t)
	store := f.fillDisk(1 << 20)
	n := f.startNode(Config{Exec: true, Slots: 2})
	spec := script("head -c 2000000 /dev/urandom >model; echo 1 >log; echo ready; exec sleep 1000")
	spec.Project, spec.Retry.NoRetry = f.storeProject(), true
	arrives, expires := f.submit("arrives", spec), f.submit("expires", spec)
	await.Until(t, "the jobs have written their files", func() (printed bool) {
		f.do(func() { printed = f.output(arrives, "stdout") != "" && f.output(expires, "stdout") != "" })
		return printed
	})
	f.must(syscall.Kill(supervisorPID(t, n.given.DataDir), syscall.SIGKILL))
	f.awaitRefusal(t, arrives)
	f.awaitRefusal(t, expires)
	for _, lost := range undeclared.FindLost(n.exec.root) {
		if lost.Job == expires.job {
			f.must(os.Chtimes(filepath.Dir(lost.Files), time.Time{}, time.Now().Add(time.Hour-shipped.KeptDays*24*time.Hour)))
		}
	}
	f.awaitRecovered(t, expires)
	store.full.Store(false)
	f.awaitRecovered(t, arrives)
	all, part := f.job(arrives).Deliveries()[0], f.job(expires).Deliveries()[0]
	if all.Problem != "" || all.Changes.Size < 2_000_000 || part.Problem == "" || part.Changes.Size > store.fits {
		t.Errorf("with room: %+v; expired: %+v", all, part)
	}
}
