package actors_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// patient is the spec of a job that is reassigned only after its worker has been silent for ten minutes.
var patient = entropy.JobSpec{Disconnect: entropy.Disconnect{ReassignAfter: entropy.Duration(10 * time.Minute)}}

// proves J-11, H-1, L-3: a silent worker keeps its job for the time that the spec allows, and then the job is
// reassigned. The wait survives a restart of the control plane, and the downtime does not count.
func TestSilentWorkerKeepsItsJob(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(patient)
		w1, w2 := l.worker("w1"), l.worker("w2")
		w1.run()
		l.sys.Witness("w1", true)
		l.stay(9*time.Minute, w2)
		l.want(id, entropy.Lost)
		l.explain(id, jobs.HurdleLost)
		w1.beat()
		if j := l.want(id, entropy.Running); j.Losses != 0 || j.RetryAt != nil {
			t.Errorf("reattached with %d losses, retry at %v", j.Losses, j.RetryAt)
		}

		l.stay(5*time.Minute, w2)
		l.want(id, entropy.Lost)
		l.sys.Close()
		l.pass(time.Hour)
		l.journal = l.journal.restart()
		l.start()
		l.stay(4*time.Minute, w2)
		l.want(id, entropy.Lost)
		x, err := l.sys.Explain(context.Background(), id)
		_, text, _ := strings.Cut(x.Summary, "reassigned at ")
		text, _, _ = strings.Cut(text, ",")
		at, bad := time.Parse(time.RFC3339, text)
		if left := time.Until(at); err != nil || bad != nil || left < 50*time.Second || left > 70*time.Second {
			t.Errorf("another is to get it in %s, explained as %q (%v)", left, x.Summary, err)
		}
		l.stay(2*time.Minute, w2)
		if h := w2.run(); h.JobID != id {
			t.Errorf("%+v", h)
		}
	})
}

// proves J-11, L-5: a job stops waiting for its worker once the loss is certain, because the host has rebooted or its
// new agent does not have the job. A user can also end the wait.
func TestCertainLossDoesNotWait(t *testing.T) {
	for what, gone := range map[string]func(l *lab, w *node, id entropy.JobID){
		"reboot":    func(_ *lab, w *node, _ entropy.JobID) { w.reg.BootID, w.held = "boot-2", nil; w.register() },
		"new agent": func(_ *lab, w *node, _ entropy.JobID) { w.held = nil; w.register() },
		"by hand": func(l *lab, _ *node, id entropy.JobID) {
			for range 2 { // the second call is a duplicate
				if _, err := l.sys.Retry(context.Background(), id, entropy.Operation{ID: "now"}); err != nil {
					l.t.Fatal(err)
				}
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			inLab(t, func(l *lab) {
				id := l.submit(entropy.JobSpec{Queue: "training"})
				l.setPolicy(func(p *entropy.Policy) {
					p.Queues = map[string]service.QueuePolicy{"training": {ReassignAfter: entropy.Duration(time.Hour)}}
				})
				w := l.worker("w1")
				w.run()
				l.pass(10 * time.Minute)
				l.want(id, entropy.Lost)
				l.crash()
				gone(l, w, id)
				l.pass(2 * time.Second)
				l.want(id, entropy.Pending)
			})
		})
	}
}
