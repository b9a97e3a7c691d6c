package entropy_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// several lives one job on several hosts through commands that are mostly plausible, and
// knows which of its members run.
type several struct {
	*rand.Rand
	t       *testing.T
	now     time.Time
	job     *entropy.Job
	running map[entropy.AssignmentID]entropy.WorkerID // processes that may be alive
	seen    map[string]int
}

func newSeveral(t *testing.T, seed uint64, seen map[string]int) *several {
	r := &several{Rand: rand.New(rand.NewPCG(seed, 5)), t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), job: &entropy.Job{ID: "j"},
		running: make(map[entropy.AssignmentID]entropy.WorkerID), seen: seen}
	spec := entropy.JobSpec{Command: []string{"work"}, Nodes: &entropy.Nodes{Most: 3, Least: 2}, Preemptible: r.IntN(2) == 0,
		Disconnect: entropy.Disconnect{Worker: entropy.DisconnectStop}, Retry: entropy.RetryPolicy{MaxAttempts: 3, MaxLosses: 3}, Checkpoint: &entropy.CheckpointPolicy{}}
	if err := spec.Validate(); err != nil {
		t.Fatal(err)
	}
	r.do(entropy.Submit{Spec: spec, SpecHash: must(spec.SpecHash())})
	return r
}

// do carries out a command, and returns what was decided and whether it was refused.
func (r *several) do(cmd entropy.JobCommand) (entropy.Decision, error) {
	r.t.Helper()
	d, err := r.job.Decide(cmd, r.now)
	if err != nil {
		return d, err
	}
	for _, e := range d.Events {
		r.seen[e.Type]++
		if len(r.running) > 0 && (e.Type == entropy.JobLost || e.Type == entropy.JobAttemptFailed || e.Type == entropy.JobPreempted || e.Type == entropy.JobSucceeded) {
			r.t.Fatalf("%s while %v still run", e.Type, r.running)
		}
		env := must(e.Envelope())
		again := must(entropy.DecodeJobEvent(env))
		if err := r.job.Apply(again); err != nil {
			r.t.Fatal(err)
		}
		record, spec := must(r.job.EncodeRecord()), must(r.job.EncodeSpec())
		if r.job = must(entropy.DecodeJob(record, spec)); string(must(r.job.EncodeRecord())) != string(record) {
			r.t.Fatalf("after %s the record reads back otherwise", e.Type)
		}
	}
	return d, nil
}

// assign gives the job to as many workers as it needs.
func (r *several) assign() {
	id := entropy.AssignmentID(fmt.Sprint("a", r.job.Attempt+1))
	members := make([]entropy.JobMember, 2+r.IntN(2))
	for i := range members {
		members[i] = entropy.JobMember{AssignmentID: entropy.MemberAssignment(id, i), WorkerID: entropy.WorkerID(fmt.Sprint("w", i+r.IntN(2)*3)), Incarnation: 1}
	}
	r.do(entropy.Assign{AssignmentID: id, WorkerID: members[0].WorkerID, Incarnation: 1, TTL: 15 * time.Second, Members: members})
}

// gather has the members accept, in any order, and starts them once all have.
func (r *several) gather() {
	members := r.job.Members()
	var g entropy.Gathering
	for n, i := range r.Perm(len(members)) {
		m := members[i]
		places := g.Add(members, m.AssignmentID, entropy.MemberPlace{Address: string(m.WorkerID), Port: 7000 + i})
		_, err := r.do(entropy.Ack{AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, Places: places})
		if last := n == len(members)-1; last != (err == nil) || !last && entropy.ErrorCode(err) != entropy.CodeUnavailable {
			r.t.Fatalf("the ACK of member %d, number %d of %d: %v", i, n+1, len(members), err)
		}
	}
	for i, m := range r.job.Members() {
		if m.Endpoint() != fmt.Sprintf("%s:%d", members[i].WorkerID, 7000+i) {
			r.t.Fatalf("member %d is at %s", i, m.Endpoint())
		}
		r.running[m.AssignmentID] = m.WorkerID
	}
}

// end ends one of the members that run.
func (r *several) end() {
	ids := make([]entropy.AssignmentID, 0, len(r.running))
	for id := range r.running {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	id := ids[r.IntN(len(ids))]
	w := r.running[id]
	delete(r.running, id)
	if r.IntN(4) == 0 {
		cause := []entropy.Cause{entropy.CauseLeaseExpired, entropy.CauseRebooted}[r.IntN(2)]
		r.do(entropy.EndLease{AssignmentID: id, Cause: cause, Eligible: 5})
		return
	}
	c := entropy.Completion{JobID: "j", AssignmentID: id, SpoolID: "s-" + string(w), Outcome: entropy.OutcomeSucceeded}
	switch r.IntN(6) {
	case 0:
		code := 3
		c.Outcome, c.Reason, c.ExitCode = entropy.OutcomeFailed, entropy.ReasonExit, &code
	case 1:
		c.Outcome, c.Reason = entropy.OutcomeStopped, entropy.ReasonMember
	case 2:
		c.Outcome, c.Reason = entropy.OutcomeStopped, entropy.ReasonContract
	}
	d, err := r.do(entropy.Complete{Completion: c, WorkerID: w, Eligible: 5})
	if err != nil || d.Verdict != entropy.VerdictAccepted {
		r.t.Fatalf("the end of %s is answered %q, %v", id, d.Verdict, err)
	}
	if d, _ = r.do(entropy.Complete{Completion: c, WorkerID: w}); !d.Repeat || d.Verdict != entropy.VerdictAccepted {
		r.t.Fatalf("its repeat is answered %+v", d)
	}
}

// proves J-16: whatever happens to the members of a job on several hosts, they begin and end as one, the
// job costs one failure or one loss at a time, and no attempt follows while a process of the
// one before may be alive.
func TestMembersProperties(t *testing.T) {
	alone(t)
	seen := make(map[string]int)
	for seed := range uint64(300) {
		r := newSeveral(t, seed, seen)
		for step := 0; step < 400 && !r.job.State.Terminal(); step++ {
			r.now = r.now.Add(time.Second)
			spent := r.job.Failures + r.job.Losses
			switch j := r.job; {
			case r.IntN(40) == 0:
				r.do(entropy.Cancel{})
			case j.State == entropy.Pending:
				r.assign()
			case j.State == entropy.Assigned && r.IntN(5) == 0:
				m := j.Members()[len(j.Members())-1]
				r.do(entropy.GiveBack{AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, Cause: entropy.CauseTransient})
			case j.State == entropy.Assigned:
				r.gather()
			case j.State == entropy.Running && r.IntN(12) == 0:
				r.do(entropy.Preempt{AssignmentID: j.Lease.AssignmentID, Grow: r.IntN(2) == 0})
			case j.State == entropy.Running:
				r.end()
			default:
				r.do(entropy.Wake{})
			}
			if now := r.job.Failures + r.job.Losses; now > spent+1 {
				t.Fatalf("seed %d: one attempt spent %d of the budgets", seed, now-spent)
			}
		}
		if !r.job.State.Terminal() {
			t.Errorf("seed %d: the job is %s after 400 steps", seed, r.job.State)
		}
	}
	for _, typ := range []string{entropy.JobMemberEnded, entropy.JobSucceeded, entropy.JobAttemptFailed, entropy.JobLost, entropy.JobPreempted, entropy.JobFailed, entropy.JobCanceled, entropy.JobReleased} {
		if seen[typ] < 20 {
			t.Errorf("%s happened %d times", typ, seen[typ])
		}
	}
}

// A host that dies takes the programs of the others with it: that is one loss, blamed on that
// host, and no failure of the job.
func TestMembersLossExplainsFailures(t *testing.T) {
	r := newSeveral(t, 1, make(map[string]int))
	r.assign()
	r.gather()
	m := r.job.Members()
	code := 1
	d, err := r.do(entropy.Complete{WorkerID: m[0].WorkerID, Completion: entropy.Completion{JobID: "j", AssignmentID: m[0].AssignmentID,
		Outcome: entropy.OutcomeFailed, Reason: entropy.ReasonExit, ExitCode: &code, Message: "connection reset",
		Artifacts: []entropy.Artifact{{Name: "log", SHA256: strings.Repeat("0", 64)}}}})
	if err != nil || d.Stop != entropy.ReasonMember {
		t.Fatalf("after the first end the others are stopped for %q, %v", d.Stop, err)
	}
	for _, x := range m[1 : len(m)-1] {
		r.do(entropy.Complete{WorkerID: x.WorkerID, Completion: entropy.Completion{JobID: "j", AssignmentID: x.AssignmentID, Outcome: entropy.OutcomeStopped, Reason: entropy.ReasonMember}})
	}
	clear(r.running)
	last := m[len(m)-1]
	r.do(entropy.EndLease{AssignmentID: last.AssignmentID, Cause: entropy.CauseLeaseExpired, Eligible: 5, Message: "no heartbeat"})
	j := r.job
	if j.State != entropy.Retrying || j.Losses != 1 || j.Failures != 0 || !slices.Equal(j.LossOn, []entropy.WorkerID{last.WorkerID}) {
		t.Errorf("the job is %s with %d losses on %v and %d failures", j.State, j.Losses, j.LossOn, j.Failures)
	}
	if a := j.LastAttempt(); a.End != entropy.EndLost || !strings.Contains(a.Message, "member "+fmt.Sprint(len(m)-1)+" on "+string(last.WorkerID)) || len(a.Artifacts) != 1 || len(a.Members[0].Artifacts) != 0 {
		t.Errorf("its attempt ended %s: %q, with %d files", a.End, a.Message, len(a.Artifacts))
	}
}

func TestParseNodes(t *testing.T) {
	for text, want := range map[string]entropy.Nodes{"4": {Most: 4}, "2-4": {Most: 4, Least: 2}, " 3 - 3 ": {Most: 3}} {
		if n, err := entropy.ParseNodes(text); err != nil || !reflect.DeepEqual(*n, want) {
			t.Errorf("%q: %+v, %v", text, n, err)
		}
	}
	for _, text := range []string{"", "0", "4-2", "many", "1-", "-3", "257", "2-4-6"} {
		if n, err := entropy.ParseNodes(text); err == nil {
			t.Errorf("%q is taken for %+v", text, n)
		}
	}
}

// A worker that broke is excluded from the job only if enough others are left for all members,
// whoever was the last to end.
func TestMembersNeedTheirHosts(t *testing.T) {
	for fleet, excluded := range map[int]int{3: 0, 4: 1} {
		workers := func(yield func(*entropy.Worker) bool) {
			for i := range fleet {
				w := &entropy.Worker{ID: entropy.WorkerID(fmt.Sprint("w", i)), Slots: 1, Labels: map[string]string{entropy.LabelNodes: "yes"}}
				if !yield(w) {
					return
				}
			}
		}
		r := newSeveral(t, 1, make(map[string]int))
		r.job.Spec.Nodes = &entropy.Nodes{Most: 3}
		members := make([]entropy.JobMember, 3)
		for i := range members {
			members[i] = entropy.JobMember{AssignmentID: entropy.MemberAssignment("a", i), WorkerID: entropy.WorkerID(fmt.Sprint("w", i))}
		}
		r.do(entropy.Assign{AssignmentID: "a", WorkerID: "w0", TTL: 15 * time.Second, Members: members})
		r.gather()
		clear(r.running)
		for _, i := range []int{1, 2, 0} {
			c := entropy.Completion{JobID: "j", AssignmentID: members[i].AssignmentID, Outcome: entropy.OutcomeStopped, Reason: entropy.ReasonMember}
			if i == 1 {
				c.Outcome, c.Reason = entropy.OutcomeFailed, entropy.ReasonWorkerError
			}
			r.do(entropy.Complete{Completion: c, WorkerID: members[i].WorkerID, Eligible: fleet, Needed: r.job.Needed(workers)})
		}
		if r.job.State != entropy.Retrying || len(r.job.Excluded) != excluded {
			t.Errorf("with %d workers the job is %s and excludes %v", fleet, r.job.State, r.job.Excluded)
		}
	}
}

func TestPlaces(t *testing.T) {
	w := &entropy.Worker{ID: "w", Slots: 6, Labels: map[string]string{entropy.LabelNodes: "yes"}, Resources: entropy.Resources{entropy.ResourceCPU: 4000, entropy.ResourceGPU: 2000}}
	for _, c := range []struct {
		ask   entropy.Resources
		share bool
		want  int
	}{
		{nil, false, 1}, {nil, true, 5}, {entropy.Resources{entropy.ResourceCPU: 1500}, true, 2}, {entropy.Resources{entropy.ResourceCPU: 5000}, true, 0},
		{entropy.Resources{entropy.ResourceGPU: 600}, true, 2}, {entropy.Resources{entropy.ResourceGPU: 500}, true, 4},
	} {
		if n := w.Places(&entropy.JobSpec{Nodes: &entropy.Nodes{Most: 5, Share: c.share}, Resources: c.ask}); n != c.want {
			t.Errorf("%d members with %s, shared %t, fit on the worker, not %d", n, c.ask, c.share, c.want)
		}
	}
}

// Where member 0 starts the others, they end with it. Its end is that of the job, whatever
// becomes of a host that has no work any more.
func TestFirstMemberDecides(t *testing.T) {
	r := newSeveral(t, 1, make(map[string]int))
	r.job.Spec.Nodes.Launch = entropy.LaunchFirst
	r.assign()
	r.gather()
	m := r.job.Members()
	d, err := r.do(entropy.Complete{WorkerID: m[0].WorkerID, Completion: entropy.Completion{JobID: "j", AssignmentID: m[0].AssignmentID, Outcome: entropy.OutcomeSucceeded}})
	if err != nil || d.Stop != entropy.ReasonMember || r.job.State != entropy.Running {
		t.Fatalf("after the end of member 0 the job is %s, and the others are stopped for %q, %v", r.job.State, d.Stop, err)
	}
	clear(r.running)
	r.do(entropy.EndLease{AssignmentID: m[1].AssignmentID, Cause: entropy.CauseLeaseExpired, Eligible: 5})
	for _, x := range m[2:] {
		r.do(entropy.Complete{WorkerID: x.WorkerID, Completion: entropy.Completion{JobID: "j", AssignmentID: x.AssignmentID, Outcome: entropy.OutcomeStopped, Reason: entropy.ReasonMember}})
	}
	if j := r.job; j.State != entropy.Succeeded || j.Losses != 0 {
		t.Errorf("the job is %s with %d losses", j.State, j.Losses)
	}
}
