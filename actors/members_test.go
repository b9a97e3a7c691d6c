package actors_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// crew starts a job on two hosts, and returns the two fake workers.
func (l *lab) crew(spec entropy.JobSpec) (id entropy.JobID, nodes [2]*node) {
	l.t.Helper()
	spec.Nodes, spec.Disconnect.Worker = &entropy.Nodes{Most: 2}, jobs.DisconnectStop
	id = l.submit(spec)
	got := make(chan []jobs.Assignment)
	for i, name := range []string{"w1", "w2"} {
		n := l.worker(name)
		n.register()
		nodes[i] = n
		go func() { got <- n.claim(1) }()
	}
	for range nodes {
		if a := <-got; len(a) != 1 || a[0].Members != 2 {
			l.t.Fatalf("a claim was given %+v", a)
		}
	}
	members := l.job(id).Members()
	if string(members[0].WorkerID) != nodes[0].reg.Hostname {
		nodes[0], nodes[1] = nodes[1], nodes[0]
	}
	for i, n := range nodes {
		n.held = []entropy.Held{{JobID: id, AssignmentID: members[i].AssignmentID}}
	}
	return id, nodes
}

// join accepts a member's assignment. It returns the reply, which arrives once all members have accepted.
func (n *node) join() jobs.ItemResult { return n.joinFrom("") }

// joinFrom is join for a member that has restored a checkpoint.
func (n *node) joinFrom(restored string) jobs.ItemResult {
	n.l.t.Helper()
	h := n.held[0]
	h.Place = &jobs.MemberPlace{Address: n.reg.Hostname, Port: 7000, Restored: restored}
	r, err := n.l.sys.Ack(n.ctx, jobs.AckRequest{Incarnation: n.incarnation, Items: []entropy.Held{h}})
	if err != nil {
		n.l.t.Fatal(err)
	}
	return r[0]
}

// proves J-16, L-3: if the reply to a member's ACK is lost, the member sends the ACK again and measures its lease from
// then. The control plane must measure it the same way.
func TestMemberAcceptsAgain(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.crew(entropy.JobSpec{})
		other := make(chan jobs.ItemResult)
		go func() { other <- n[1].join() }()
		if r := n[0].join(); len(r.Places) != 2 || r.Places[1].Address != n[1].reg.Hostname {
			t.Fatalf("the first learns %+v", r)
		}
		<-other // discard the reply, as if it were lost
		n[0].live(55 * time.Second)
		l.pass(3 * time.Second)
		if r := n[1].join(); len(r.Places) != 2 {
			t.Fatalf("the second learns %+v", r)
		}
		n[0].live(55 * time.Second)
		l.pass(3 * time.Second)
		for _, m := range l.want(id, entropy.Running).Members() {
			if m.End != "" {
				t.Errorf("the lease of member %s ended while it trusts it", m.AssignmentID)
			}
		}
	})
}

// proves J-16: a member of a multi-node job may not start after its lease has expired, even if the others are still
// running. The job's next attempt could otherwise begin while that member runs.
func TestMemberAcceptsTooLate(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.crew(entropy.JobSpec{})
		other := make(chan jobs.ItemResult)
		go func() { other <- n[1].join() }()
		n[0].join()
		<-other
		n[0].live(65 * time.Second)
		if m := l.want(id, entropy.Running).Members(); m[0].End != "" || m[1].End != entropy.EndLost || m[1].SilentSince == nil {
			t.Fatalf("the members are %+v", m)
		}
		if r := n[1].join(); entropy.ErrorCode(r.Err()) != entropy.CodeSuperseded || len(r.Places) > 0 {
			t.Errorf("a member that has ended learns %+v", r)
		}
	})
}

// If an attempt does not start in time, it reports which member it was waiting for.
func TestMemberNeverAccepts(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.crew(entropy.JobSpec{AckTimeout: entropy.Duration(3 * time.Second)})
		n[0].join()
		if j := l.want(id, entropy.Pending); !strings.HasPrefix(j.Message, "no ACK from "+n[1].reg.Hostname) {
			t.Errorf("its message is %q", j.Message)
		}
	})
}

// The default ACK timeout ends an attempt only once the missing member's download has stopped making progress.
func TestMemberDownloadsForLong(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.crew(entropy.JobSpec{})
		live := func(d time.Duration, rate int64) {
			for end := time.Now().Add(d); time.Now().Before(end); l.pass(5 * time.Second) {
				for _, member := range n {
					member.held[0].Sample = &jobs.Sample{Read: new(rate * time.Now().Unix())}
					member.beat()
				}
			}
		}
		live(3*jobs.DefaultJoinTimeout, 1)
		l.want(id, entropy.Assigned)
		live(jobs.DefaultJoinTimeout+time.Minute, 0)
		l.want(id, entropy.Pending)
	})
}
