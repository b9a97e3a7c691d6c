package actors_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (l *lab) runningCrew() (entropy.JobID, [2]*node) {
	id, n := l.crew(entropy.JobSpec{})
	other := make(chan jobs.ItemResult)
	go func() { other <- n[1].join() }()
	n[0].join()
	<-other
	return id, n
}

// wantLostAfter checks that member 1 keeps its lease for d, but not much longer, while only member 0 sends heartbeats.
func (l *lab) wantLostAfter(id entropy.JobID, first *node, d time.Duration, explanation string) {
	l.t.Helper()
	first.live(d - 5*time.Second)
	x, err := l.sys.Explain(l.t.Context(), id)
	if err != nil || len(x.Causes) != 1 || !strings.HasPrefix(x.Summary, "member 1 on worker") || !strings.Contains(x.Summary, explanation) {
		l.t.Errorf("explain says %+v, want %q: %v", x, explanation, err)
	}
	first.live(15 * time.Second)
	if m := l.job(id).Members(); m[0].End != "" || m[1].End != entropy.EndLost {
		l.t.Errorf("after the lease, the members are %+v", m)
	}
}

// announceStop announces a stop of the control plane, and returns the lease extension that the last node receives.
func (l *lab) announceStop(nodes ...*node) (extension time.Duration) {
	done := make(chan struct{})
	go func() { l.sys.AnnounceStop(l.t.Context()); close(done) }()
	l.pass(time.Millisecond)
	for _, n := range nodes {
		n.beats++
		reply, err := l.sys.Heartbeat(n.ctx, jobs.Heartbeat{Incarnation: n.incarnation, Seq: n.beats, Held: n.held})
		if err != nil {
			l.t.Fatal(err)
		}
		extension = reply.Extend[n.held[0].AssignmentID].D()
	}
	<-done
	return extension
}

// proves J-16, L-3
func TestMultiNodeLease(t *testing.T) {
	for set, want := range map[time.Duration]time.Duration{0: time.Minute, 30 * time.Second: 30 * time.Second} {
		inLab(t, func(l *lab) {
			l.setPolicy(func(p *entropy.Policy) { p.MultiNodeLease = entropy.Duration(set) })
			id, n := l.runningCrew()
			l.setPolicy(func(p *entropy.Policy) { p.MultiNodeLease = entropy.Duration(time.Second) })
			l.wantLostAfter(id, n[0], want, "its lease of "+want.String())
		})
	}
}

// proves J-16, L-3: a member that does not give up its extension keeps it, also after later heartbeats and restarts.
func TestExtendedLeaseIsKept(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.runningCrew()
		if got := l.announceStop(n[:]...); got != 5*time.Minute {
			t.Fatalf("the extension is %s", got)
		}
		l.crash()
		l.stay(time.Minute, n[:]...)
		l.crash()
		l.wantLostAfter(id, n[0], 5*time.Minute, "extended for a restart")
	})
}

func TestExtensionEndsWhenGivenUp(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.runningCrew()
		giveUp := func(by *node) {
			by.beats++
			beat := jobs.Heartbeat{Incarnation: by.incarnation, Seq: by.beats, Held: by.held, Unextended: []entropy.AssignmentID{n[1].held[0].AssignmentID}}
			if _, err := l.sys.Heartbeat(by.ctx, beat); err != nil {
				t.Fatal(err)
			}
		}
		l.announceStop(n[:]...)
		giveUp(n[1]) // ignored: it may have been sent before the extension
		l.crash()
		giveUp(n[0]) // ignored: the extension belongs to the other worker
		n[0].live(2 * time.Minute)
		l.stay(10*time.Second, n[:]...)
		giveUp(n[1])
		l.wantLostAfter(id, n[0], time.Minute, "its lease of 1m")
	})
}

func TestSilentMemberGetsNoExtension(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.runningCrew()
		l.announceStop(n[0])
		l.crash()
		l.wantLostAfter(id, n[0], 55*time.Second, "its lease of 1m")
	})
}

func TestUnsavedExtensionIsNotTold(t *testing.T) {
	inLab(t, func(l *lab) {
		_, n := l.runningCrew()
		l.full(true)
		if got := l.announceStop(n[:]...); got != 0 {
			t.Errorf("the extension is %s", got)
		}
	})
}

func TestRestoredCopyAssumesAnExtension(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.runningCrew()
		l.configure = func(c *actors.Config) { c.TakenOver = map[entropy.AssignmentID]bool{n[1].held[0].AssignmentID: true} }
		l.crash()
		l.wantLostAfter(id, n[0], 6*time.Minute, "extended for a restart")
	})
}

// When a lease expires during a result's upload, the message gives the last heartbeat, not the end of the program.
func TestExpiryDuringAnUploadNamesTheLastHeartbeat(t *testing.T) {
	inLab(t, func(l *lab) {
		id, nodes := l.running(1)
		w := nodes[0]
		w.live(10 * time.Second)
		w.held[0].Spooled, w.held[0].Phase = true, jobs.PhaseSent
		w.live(time.Minute)
		w.beat()
		want := "no heartbeat from w since " + time.Now().UTC().Format(time.RFC3339)
		l.pass(time.Minute)
		if got := l.job(id).Attempts[0].Message; got != want {
			t.Errorf("the attempt ended with %q, want %q", got, want)
		}
	})
}
