package actors_test

import (
	"math"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves W-3, S-5 attack 25: duplicate heartbeats and those of an earlier agent process renew no lease. A heartbeat
// with an impossible sequence number is rejected, and does not make later ones look stale.
func TestImplausibleHeartbeats(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		w.held = []entropy.Held{w.run()}
		w.live(20 * time.Second)
		try := func(incarnation, seq uint64, want entropy.Code) {
			t.Helper()
			_, err := l.sys.Heartbeat(w.ctx, jobs.Heartbeat{Incarnation: incarnation, Seq: seq, Held: w.held})
			if entropy.ErrorCode(err) != want {
				t.Errorf("heartbeat %d of incarnation %d: %v, want %q", seq, incarnation, err, want)
			}
		}
		for _, seq := range []uint64{w.beats + 1<<21, math.MaxInt64, math.MaxUint64} {
			try(w.incarnation, seq, entropy.CodeStale)
		}
		w.live(60 * time.Second)
		l.want(id, entropy.Running)

		l.crash()
		try(w.incarnation, math.MaxUint64, entropy.CodeStale)
		w.beats += 5_000_000 // the worker kept counting while the control plane was down
		w.live(30 * time.Second)
		l.want(id, entropy.Running)

		old := w.incarnation
		w.register() // the machine is restored from a snapshot, so its agent registers with its old state
		try(old, w.beats+1, entropy.CodeStale)
		try(w.incarnation, 1, "")
		for range 12 {
			try(w.incarnation, 1, "")
			l.pass(5 * time.Second)
		}
		if j := l.job(id); j.State == entropy.Running {
			t.Error("repeated heartbeats kept the lease alive")
		}
	})
}
