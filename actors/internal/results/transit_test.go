package results

import (
	"cmp"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestADependentFailsIfFilesNeverArrive(t *testing.T) {
	ended := time.Unix(1000, 0)
	up := &entropy.Job{State: entropy.Succeeded, Spec: entropy.JobSpec{Here: new(entropy.Here)}, Attempts: []entropy.Attempt{{
		AssignmentID: "a", End: entropy.EndSucceeded, EndedAt: &ended, Deliveries: []jobs.FileDelivery{{AssignmentID: "a", Pending: true}}}}}
	for _, c := range []struct {
		after          time.Duration
		sending, fails bool
	}{{senderGrace, false, false}, {successGrace, true, false}, {successGrace, false, true}} {
		d := directory{Service: New(nil, nil, Cluster{
			Now: func() time.Time { return ended.Add(c.after) },
			Worker: func(entropy.WorkerID) (w entropy.WorkerInfo, ok bool) {
				w.State, w.Spooled = jobs.WorkerAlive, 1
				return w, c.sending
			},
		})}
		if err := cmp.Or(d.checkArrived(up), checkComplete(up)); err == nil || (entropy.ErrorCode(err) == entropy.CodeInvalid) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
