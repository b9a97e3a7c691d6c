package scheduler

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestAWorkerThatHasTheDataIsPreferred(t *testing.T) {
	reading := func(id, hash string) *entropy.Job {
		j := ready(id)
		j.Spec.Inputs = []entropy.Input{{Path: "data", SHA256: hash, Size: 1 << 30}}
		return j
	}
	for hash, want := range map[string]entropy.WorkerID{"same": "w2", "other": "w1"} {
		earlier := reading("earlier", "same")
		earlier.State, earlier.Lease = entropy.Running, &jobs.Lease{AssignmentID: "a", WorkerID: "w2"}
		o := &offers{load: []*entropy.Job{earlier}}
		inScheduler(t, o, func(ref es.Ref) {
			for _, w := range []entropy.WorkerID{"w1", "w2"} { // w1 has waited longer
				ref.Ask(context.Background(), &Claim{Worker: w, Want: 1, Wait: time.Minute})
			}
			ref.Ask(context.Background(), &Commit{Jobs: []*entropy.Job{reading("new", hash)}})
			synctest.Wait()
			if len(o.made) != 1 || o.made[0].Job.Lease.WorkerID != want {
				t.Errorf("%s data: %d offers, want one to %s", hash, len(o.made), want)
			}
		})
	}
}
