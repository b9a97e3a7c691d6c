package actors_test

import (
	"context"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

func TestHeldJobIsNotAcknowledged(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		id := l.submit(entropy.JobSpec{})
		a := w.claim(1)[0]
		_, err := l.sys.Hold(context.Background(), id, entropy.Operation{})
		l.wantCode(err, "")
		l.wantCode(w.ack(entropy.Held{JobID: id, AssignmentID: a.AssignmentID}), entropy.CodeConflict)
		if j := l.want(id, entropy.Pending); j.Attempt != 0 {
			t.Errorf("it has spent attempt %d", j.Attempt)
		}
	})
}

func TestGossipRespectsReassignAfter(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.actorWorker(1)
		id := l.submit(entropy.JobSpec{Disconnect: entropy.Disconnect{ReassignAfter: entropy.Duration(time.Hour)}})
		w.run()
		w.beat()
		for range 200 { // gossip takes effect before the registry counts the heartbeat as overdue
			l.pass(100 * time.Millisecond)
			l.sys.Witness("w", false)
			l.sys.Witness("w", true)
		}
		l.want(id, entropy.Lost)
	})
}
