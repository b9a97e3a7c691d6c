package jobs_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// several drives one multi-node job through mostly plausible commands, and tracks which members are running.
type several struct {
	*rand.Rand
	t       *testing.T
	now     time.Time
	job     *jobs.Job
	running map[core.AssignmentID]core.WorkerID // processes that may be alive
	seen    map[string]int
}

func newSeveral(t *testing.T, seed uint64, seen map[string]int) *several {
	r := &several{Rand: rand.New(rand.NewPCG(seed, 5)), t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), job: &jobs.Job{ID: "j"},
		running: make(map[core.AssignmentID]core.WorkerID), seen: seen}
	spec := jobs.JobSpec{Command: []string{"work"}, Nodes: &jobs.Nodes{Most: 3, Least: 2}, Preemptible: r.IntN(2) == 0,
		Disconnect: jobs.Disconnect{Worker: jobs.DisconnectStop}, Retry: jobs.RetryPolicy{MaxAttempts: 3, MaxLosses: 3}, Checkpoint: &jobs.CheckpointPolicy{}}
	if err := spec.Validate(); err != nil {
		t.Fatal(err)
	}
	r.do(jobs.Submit{Spec: spec, SpecHash: must(spec.SpecHash())})
	return r
}

// do carries out a command, and returns what was decided and whether it was refused.
func (r *several) do(cmd jobs.JobCommand) (jobs.Decision, error) {
	r.t.Helper()
	d, err := r.job.Decide(cmd, r.now)
	if err != nil {
		return d, err
	}
	for _, e := range d.Events {
		r.seen[e.Type]++
		if len(r.running) > 0 && (e.Type == jobs.JobLost || e.Type == jobs.JobAttemptFailed || e.Type == jobs.JobPreempted || e.Type == jobs.JobSucceeded) {
			r.t.Fatalf("%s while %v still run", e.Type, r.running)
		}
		env := must(e.Envelope())
		again := must(jobs.DecodeJobEvent(env))
		if err := r.job.Apply(again); err != nil {
			r.t.Fatal(err)
		}
		record, spec := must(r.job.EncodeRecord()), must(r.job.EncodeSpec())
		if r.job = must(jobs.DecodeJob(record, spec)); string(must(r.job.EncodeRecord())) != string(record) {
			r.t.Fatalf("after %s the record reads back otherwise", e.Type)
		}
	}
	return d, nil
}

// assign gives the job to as many workers as it needs.
func (r *several) assign() {
	id := core.AssignmentID(fmt.Sprint("a", r.job.Attempt+1))
	members := make([]jobs.JobMember, 2+r.IntN(2))
	for i := range members {
		members[i] = jobs.JobMember{AssignmentID: jobs.MemberAssignment(id, i), WorkerID: core.WorkerID(fmt.Sprint("w", i+r.IntN(2)*3)), Incarnation: 1}
	}
	r.do(jobs.Assign{AssignmentID: id, WorkerID: members[0].WorkerID, Incarnation: 1, TTL: 15 * time.Second, Members: members})
}

// gather ACKs the members' assignments in random order, and starts the members once all have ACKed.
func (r *several) gather() {
	members := r.job.Members()
	var g jobs.Gathering
	for n, i := range r.Perm(len(members)) {
		m := members[i]
		places := g.Add(members, m.AssignmentID, jobs.MemberPlace{Address: string(m.WorkerID), Port: 7000 + i})
		_, err := r.do(jobs.Ack{AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, Places: places})
		if last := n == len(members)-1; last != (err == nil) || !last && core.ErrorCode(err) != core.CodeUnavailable {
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

// end ends one of the running members.
func (r *several) end() {
	ids := make([]core.AssignmentID, 0, len(r.running))
	for id := range r.running {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	id := ids[r.IntN(len(ids))]
	w := r.running[id]
	delete(r.running, id)
	if r.IntN(4) == 0 {
		cause := []jobs.Cause{jobs.CauseLeaseExpired, jobs.CauseRebooted}[r.IntN(2)]
		r.do(jobs.EndLease{AssignmentID: id, Cause: cause, Eligible: 5})
		return
	}
	c := jobs.Completion{JobID: "j", AssignmentID: id, SpoolID: "s-" + string(w), Outcome: jobs.OutcomeSucceeded}
	switch r.IntN(6) {
	case 0:
		code := 3
		c.Outcome, c.Reason, c.ExitCode = jobs.OutcomeFailed, jobs.ReasonExit, &code
	case 1:
		c.Outcome, c.Reason = jobs.OutcomeStopped, jobs.ReasonMember
	case 2:
		c.Outcome, c.Reason = jobs.OutcomeStopped, jobs.ReasonContract
	}
	d, err := r.do(jobs.Complete{Completion: c, WorkerID: w, Eligible: 5})
	if err != nil || d.Verdict != jobs.VerdictAccepted {
		r.t.Fatalf("the end of %s is answered %q, %v", id, d.Verdict, err)
	}
	if d, _ = r.do(jobs.Complete{Completion: c, WorkerID: w}); !d.Repeat || d.Verdict != jobs.VerdictAccepted {
		r.t.Fatalf("its repeat is answered %+v", d)
	}
}

// proves J-16: the members of a multi-node job always start and end together, an attempt counts as at most one failure
// or loss, and no attempt starts while a process of the previous one may be alive.
func TestMembersProperties(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	seen := make(map[string]int)
	for seed := range uint64(300) {
		r := newSeveral(t, seed, seen)
		for step := 0; step < 400 && !r.job.State.Terminal(); step++ {
			r.now = r.now.Add(time.Second)
			spent := r.job.Failures + r.job.Losses
			switch j := r.job; {
			case r.IntN(40) == 0:
				r.do(jobs.Cancel{})
			case j.State == jobs.Pending:
				r.assign()
			case j.State == jobs.Assigned && r.IntN(5) == 0:
				m := j.Members()[len(j.Members())-1]
				r.do(jobs.GiveBack{AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, Cause: jobs.CauseTransient})
			case j.State == jobs.Assigned:
				r.gather()
			case j.State == jobs.Running && r.IntN(12) == 0:
				r.do(jobs.Preempt{AssignmentID: j.Lease.AssignmentID, Grow: r.IntN(2) == 0})
			case j.State == jobs.Running:
				r.end()
			default:
				r.do(jobs.Wake{})
			}
			if now := r.job.Failures + r.job.Losses; now > spent+1 {
				t.Fatalf("seed %d: one attempt spent %d of the budgets", seed, now-spent)
			}
		}
		if !r.job.State.Terminal() {
			t.Errorf("seed %d: the job is %s after 400 steps", seed, r.job.State)
		}
	}
	for _, typ := range []string{jobs.JobMemberEnded, jobs.JobSucceeded, jobs.JobAttemptFailed, jobs.JobLost, jobs.JobPreempted, jobs.JobFailed, jobs.JobCanceled, jobs.JobReleased} {
		if seen[typ] < 20 {
			t.Errorf("%s happened %d times", typ, seen[typ])
		}
	}
}

// When a host dies, the members on the other hosts fail too. This counts as one loss on the dead host, not as a failure
// of the job.
func TestMembersLossExplainsFailures(t *testing.T) {
	r := newSeveral(t, 1, make(map[string]int))
	r.assign()
	r.gather()
	m := r.job.Members()
	code := 1
	d, err := r.do(jobs.Complete{WorkerID: m[0].WorkerID, JobID: "j", AssignmentID: m[0].AssignmentID,
		Outcome: jobs.OutcomeFailed, Reason: jobs.ReasonExit, ExitCode: &code, Message: "connection reset",
		Artifacts: []jobs.Artifact{{Name: "log", SHA256: strings.Repeat("0", 64)}}})
	if err != nil || d.Stop != jobs.ReasonMember {
		t.Fatalf("after the first end the others are stopped for %q, %v", d.Stop, err)
	}
	for _, x := range m[1 : len(m)-1] {
		r.do(jobs.Complete{WorkerID: x.WorkerID, JobID: "j", AssignmentID: x.AssignmentID, Outcome: jobs.OutcomeStopped, Reason: jobs.ReasonMember})
	}
	clear(r.running)
	last := m[len(m)-1]
	r.do(jobs.EndLease{AssignmentID: last.AssignmentID, Cause: jobs.CauseLeaseExpired, Eligible: 5, Message: "no heartbeat"})
	j := r.job
	if j.State != jobs.Retrying || j.Losses != 1 || j.Failures != 0 || !slices.Equal(j.LossOn, []core.WorkerID{last.WorkerID}) {
		t.Errorf("the job is %s with %d losses on %v and %d failures", j.State, j.Losses, j.LossOn, j.Failures)
	}
	if a := j.LastAttempt(); a.End != jobs.EndLost || !strings.Contains(a.Message, "member "+fmt.Sprint(len(m)-1)+" on "+string(last.WorkerID)) || len(a.Artifacts) != 1 || len(a.Members[0].Artifacts) != 0 {
		t.Errorf("its attempt ended %s: %q, with %d files", a.End, a.Message, len(a.Artifacts))
	}
}

func TestParseNodes(t *testing.T) {
	for text, want := range map[string]jobs.Nodes{"4": {Most: 4}, "2-4": {Most: 4, Least: 2}, " 3 - 3 ": {Most: 3}} {
		if n, err := jobs.ParseNodes(text); err != nil || !reflect.DeepEqual(*n, want) {
			t.Errorf("%q: %+v, %v", text, n, err)
		}
	}
	for _, text := range []string{"", "0", "4-2", "many", "1-", "-3", "257", "2-4-6"} {
		if n, err := jobs.ParseNodes(text); err == nil {
			t.Errorf("%q is taken for %+v", text, n)
		}
	}
}

// A broken worker is excluded from the job only if enough workers remain for all members, regardless of which member ended last.
func TestMembersNeedTheirHosts(t *testing.T) {
	for fleet, excluded := range map[int]int{3: 0, 4: 1} {
		workers := func(yield func(*jobs.Worker) bool) {
			for i := range fleet {
				w := &jobs.Worker{ID: core.WorkerID(fmt.Sprint("w", i)), Slots: 1}
				if !yield(w) {
					return
				}
			}
		}
		r := newSeveral(t, 1, make(map[string]int))
		r.job.Spec.Nodes = &jobs.Nodes{Most: 3}
		members := make([]jobs.JobMember, 3)
		for i := range members {
			members[i] = jobs.JobMember{AssignmentID: jobs.MemberAssignment("a", i), WorkerID: core.WorkerID(fmt.Sprint("w", i))}
		}
		r.do(jobs.Assign{AssignmentID: "a", WorkerID: "w0", TTL: 15 * time.Second, Members: members})
		r.gather()
		clear(r.running)
		for _, i := range []int{1, 2, 0} {
			c := jobs.Completion{JobID: "j", AssignmentID: members[i].AssignmentID, Outcome: jobs.OutcomeStopped, Reason: jobs.ReasonMember}
			if i == 1 {
				c.Outcome, c.Reason = jobs.OutcomeFailed, jobs.ReasonWorkerError
			}
			r.do(jobs.Complete{Completion: c, WorkerID: members[i].WorkerID, Eligible: fleet, Needed: r.job.Needed(workers)})
		}
		if r.job.State != jobs.Retrying || len(r.job.Excluded) != excluded {
			t.Errorf("with %d workers the job is %s and excludes %v", fleet, r.job.State, r.job.Excluded)
		}
	}
}

func TestPlaces(t *testing.T) {
	w := &jobs.Worker{ID: "w", Slots: 6, Resources: jobs.Resources{jobs.ResourceCPU: 4000, jobs.ResourceGPU: 2000}}
	for _, c := range []struct {
		ask   jobs.Resources
		share bool
		want  int
	}{
		{nil, false, 1}, {nil, true, 5}, {jobs.Resources{jobs.ResourceCPU: 1500}, true, 2}, {jobs.Resources{jobs.ResourceCPU: 5000}, true, 0},
		{jobs.Resources{jobs.ResourceGPU: 600}, true, 2}, {jobs.Resources{jobs.ResourceGPU: 500}, true, 4},
	} {
		if n := w.Places(&jobs.JobSpec{Nodes: &jobs.Nodes{Most: 5, Share: c.share}, Resources: c.ask}); n != c.want {
			t.Errorf("%d members with %s, shared %t, fit on the worker, not %d", n, c.ask, c.share, c.want)
		}
	}
}

// With LaunchFirst, the other members are stopped when member 0 ends. Member 0 determines the job's outcome, even if
// another host is lost afterward.
func TestFirstMemberDecides(t *testing.T) {
	r := newSeveral(t, 1, make(map[string]int))
	r.job.Spec.Nodes.Launch = jobs.LaunchFirst
	r.assign()
	r.gather()
	m := r.job.Members()
	d, err := r.do(jobs.Complete{WorkerID: m[0].WorkerID, JobID: "j", AssignmentID: m[0].AssignmentID, Outcome: jobs.OutcomeSucceeded})
	if err != nil || d.Stop != jobs.ReasonMember || r.job.State != jobs.Running {
		t.Fatalf("after the end of member 0 the job is %s, and the others are stopped for %q, %v", r.job.State, d.Stop, err)
	}
	clear(r.running)
	r.do(jobs.EndLease{AssignmentID: m[1].AssignmentID, Cause: jobs.CauseLeaseExpired, Eligible: 5})
	for _, x := range m[2:] {
		r.do(jobs.Complete{WorkerID: x.WorkerID, JobID: "j", AssignmentID: x.AssignmentID, Outcome: jobs.OutcomeStopped, Reason: jobs.ReasonMember})
	}
	if j := r.job; j.State != jobs.Succeeded || j.Losses != 0 {
		t.Errorf("the job is %s with %d losses", j.State, j.Losses)
	}
}

// A multi-node batch script that requeues itself at its time limit runs again, even though the other nodes report a timeout.
func TestRequeueOutweighsTimeLimit(t *testing.T) {
	r := newSeveral(t, 1, make(map[string]int))
	r.job.Spec.Nodes.Launch, r.job.Spec.Batch = jobs.LaunchFirst, new(jobs.Batch)
	r.assign()
	r.gather()
	clear(r.running)
	for rank, m := range r.job.Members() {
		c := jobs.Completion{JobID: "j", AssignmentID: m.AssignmentID, Outcome: jobs.OutcomeFailed, Reason: jobs.ReasonTimeout}
		if rank == 0 {
			c.Outcome, c.Reason = jobs.OutcomeStopped, jobs.ReasonPreempt
		}
		r.do(jobs.Complete{WorkerID: m.WorkerID, Completion: c})
	}
	if j := r.job; j.State != jobs.Pending || j.Failures != 0 {
		t.Errorf("the job is %s with %d failures", j.State, j.Failures)
	}
}
