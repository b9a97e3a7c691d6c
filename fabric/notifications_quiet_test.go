package fabric_test

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestAQuietJobIsReportedOnceAcrossARestart(t *testing.T) {
	if testenv.Integration(t); runtime.GOOS != "linux" {
		t.Skip("sampling needs /proc")
	}
	t.Parallel()
	l := newNoticeLab(t, true)
	runWorkerWith(t, fabric.WorkerConfig{Name: "w", Server: l.c.URL(), TokenFile: l.cfg.DataDir + "/worker.token"})
	dir, err := os.MkdirTemp("", "hung") // unlike t.TempDir, this is visible to jobs that run as other OS users
	l.must(nil, err)
	command := []string{"sh", "-c", `while [ -d "$0" ]; do sleep 2; done`, dir}
	defer os.Remove(dir) // ends the jobs; otherwise the worker would wait for them when it stops
	l.must(l.c.Service().SetPolicy(t.Context(), entropy.Policy{QuietAfter: entropy.Duration(time.Second)}, entropy.Operation{}))
	hang := func(name string) {
		l.must(nil, l.submit(entropy.Submission{ID: entropy.JobID(name), Spec: entropy.JobSpec{Name: name, Command: command, Notify: "ops"}}))
		l.expect("(" + name + "): it has been quiet for")
	}
	hang("first")
	await.Until(t, "the delivery is recorded", func() bool { return l.actions()[0].State.Terminal() })
	l.stop()
	l.c, l.stop = runBusControl(t, l.cfg)
	await.Until(t, "the job is quiet again", func() bool {
		j, err := l.c.Service().Job(t.Context(), "first")
		return err == nil && j.Activity != nil && len(j.Activity.Notices) > 0
	})
	hang("second") // notifications are requested in order, so a duplicate for "first" would come before this one
	if n := len(l.actions()); n != 2 {
		t.Errorf("%d messages, want 2", n)
	}
	for _, id := range []entropy.JobID{"first", "second"} {
		l.must(l.c.Service().Cancel(t.Context(), id, entropy.Operation{}))
		l.expect("was canceled")
	}
}
