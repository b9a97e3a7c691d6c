package harness

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (w *world) host(id entropy.WorkerID) *host {
	for _, h := range w.hosts {
		if h.id == id {
			return h
		}
	}
	return nil
}

// beats records the heartbeats that one run of the control plane has received from a worker.
type beats struct {
	arrived          map[uint64]uint64 // the newest sequence number that came, by incarnation
	incarnation, seq uint64            // identify the newest accepted heartbeat
	told             uint64            // the false sequence number used by the StaleHeartbeat mutant

	renewing map[entropy.AssignmentID][]*renewal // renewals that have not yet reached the job's actor
	promised map[uint64][]*renewal               // the renewals that each heartbeat made, keyed by number(incarnation, seq)
}

func (c *control) heard(id entropy.WorkerID) *beats {
	m := c.beats[id]
	if m == nil {
		m = &beats{arrived: make(map[uint64]uint64), renewing: make(map[entropy.AssignmentID][]*renewal), promised: make(map[uint64][]*renewal)}
		c.beats[id] = m
	}
	return m
}

// newest returns the highest heartbeat sequence number received from any incarnation. All incarnations count because a
// registration does not reset the number that the control plane reports.
func (m *beats) newest() (seq uint64) {
	for _, n := range m.arrived {
		seq = max(seq, n)
	}
	return seq
}

// heartbeat delivers a heartbeat, and checks that the control plane records none newer than those that were sent.
func (w *world) heartbeat(ctx context.Context, s *actors.System, h *host, b jobs.Heartbeat) (any, error) {
	c := w.ctl
	m := c.heard(h.id)
	m.arrived[b.Incarnation] = max(m.arrived[b.Incarnation], b.Seq)
	if w.mutant == StaleHeartbeat {
		m.told++
		b.Seq = m.told
	}
	nth := number(b.Incarnation, b.Seq)
	v, err := s.Heartbeat(ctx, b)
	if err != nil || w.ctl != c {
		return v, err
	}
	for _, r := range m.promised[nth] {
		r.promised, r.less = true, v.Deduct.D()
	}
	all, err := s.Workers(ctx)
	for _, info := range all {
		if info.ID == h.id && info.HeartbeatSeq > m.newest() {
			w.fail("INV-9", "%s: heartbeat %d counts, the newest that was sent is %d", h.id, info.HeartbeatSeq, m.newest())
		}
	}
	return v, err
}

// number combines an incarnation and a sequence number into a key for a heartbeat.
func number(incarnation, seq uint64) uint64 { return incarnation<<32 | seq }

// beat models how a worker's actor handles a heartbeat: only one that is newer than all earlier ones renews leases.
func (c *control) beat(id entropy.WorkerID, b *jobs.Heartbeat) {
	k, m := c.w.check, c.heard(id)
	if b.Incarnation != k.Worker(id).Incarnation {
		return
	}
	if b.Incarnation == m.incarnation && b.Seq <= m.seq {
		c.w.tally[tally.StaleBeatDropped]++
		return
	}
	m.incarnation, m.seq = b.Incarnation, b.Seq
	for _, held := range b.Held {
		if a := k.Assignment(held.JobID, held.AssignmentID); a != nil && a.Worker == id {
			r, nth := &renewal{at: c.w.now()}, number(b.Incarnation, b.Seq)
			m.renewing[a.ID] = append(m.renewing[a.ID], r)
			m.promised[nth] = append(m.promised[nth], r)
		}
	}
}

// renew models how a job's actor handles a renewal. If the actor has already ended the lease, the renewal is not
// recorded; the actor treats it as a request to reattach the attempt instead.
func (c *control) renew(r *job.Renew) {
	m, k := c.heard(r.WorkerID), c.w.check
	waiting := m.renewing[r.AssignmentID]
	if len(waiting) == 0 {
		return
	}
	m.renewing[r.AssignmentID] = waiting[1:]
	if live := k.Job(r.JobID).Live; live != nil && live.ID == r.AssignmentID {
		k.renewals[live] = append(k.renewals[live], waiting[0])
	}
}

// claim has the control plane answer a claim, and checks the answer against those
// given before.
func (w *world) claim(ctx context.Context, s *actors.System, h *host, r jobs.ClaimRequest) (any, error) {
	c, asked := w.ctl, r.ClaimSeq
	if w.mutant == ClaimAgain {
		r.ClaimSeq = 1<<32 + uint64(w.con.turns) // increasing, unique, and above any number that a worker uses
	}
	v, err := s.Claim(ctx, r)
	if err != nil || w.ctl != c || len(v.Assignments) == 0 {
		return v, err
	}
	items := make([]entropy.Held, len(v.Assignments))
	for i, a := range v.Assignments {
		items[i] = entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}
	}
	slices.SortFunc(items, func(a, b entropy.Held) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) }) // a repeat may have another order
	if w.check.Claimed(h.id, r.Incarnation, asked, items) {
		w.tally[tally.ClaimReplayed]++
	}
	return v, nil
}

// complete sends completions to the control plane, and checks that a repeat gets the first answer.
func (w *world) complete(ctx context.Context, s *actors.System, h *host, r jobs.CompleteRequest) (any, error) {
	c := w.ctl
	if w.mutant == NoFencing {
		r = w.unfenced(r)
	}
	v, err := s.Complete(ctx, r)
	if err != nil || w.ctl != c {
		return v, err
	}
	for i, reply := range v {
		if reply.Verdict == jobs.VerdictAccepted {
			w.acceptedOutput(reply.AssignmentID)
		}
		if w.check.Completed(h.id, &r.Items[i], reply.Verdict) {
			w.tally[tally.FirstAnswerAgain]++
		}
	}
	return v, nil
}

// unfenced bypasses fencing by rewriting each completion to refer to its job's live assignment.
func (w *world) unfenced(r jobs.CompleteRequest) jobs.CompleteRequest {
	items := append([]jobs.Completion(nil), r.Items...)
	for i := range items {
		if live := w.check.Job(items[i].JobID).Live; live != nil && live.Acked {
			items[i].AssignmentID = live.ID
		}
	}
	r.Items = items
	return r
}

// registered checks that a confirmed registration is in the journal.
func (k *checker) registered(h *host, r *jobs.Registered) {
	k.Promised("the registration of "+string(h.id), k.Worker(h.id).Incarnation >= r.Incarnation)
}

// granted checks that an assignment that a worker received is in the journal, and that it requires an ACK.
func (k *checker) granted(a *jobs.Assignment) {
	if a.Grant.Slots > 0 {
		k.w.fail("INV-13", "%s is granted to a worker that takes no grants", a.JobID)
	}
	k.Promised("the grant of "+string(a.AssignmentID), k.Assignment(a.JobID, a.AssignmentID) != nil)
}

// acked checks that a confirmed ACK is in the journal.
func (k *checker) acked(a *jobs.Assignment) {
	m := k.Assignment(a.JobID, a.AssignmentID)
	k.Promised("the ACK of "+string(a.AssignmentID), m != nil && m.Acked)
}

// starts checks the start of a run.
func (k *checker) starts(h *host, a *jobs.Assignment, r *run) {
	k.Started(&invariant.Run{Assignment: a, Worker: h.id, Over: func() bool { return r.over }, Suspended: func() bool { return h.plane.paused }}, h.slots)
	if limit := k.w.shape.maxRunning; limit > 0 && len(k.Planned()) > limit {
		k.w.fail("J-9", "%s starts %s beyond the queue's limit of %d", h.id, a.JobID, limit)
	}
}

// atRest reports whether all activity in the history has finished.
func (k *checker) atRest() bool {
	if k.w.client.open > 0 || k.w.ctl == nil || k.w.ctl.sys == nil {
		return false
	}
	for _, j := range k.Jobs() {
		if j.Submitted && j.Ended == "" {
			return false
		}
	}
	for _, h := range k.w.hosts {
		if len(h.runs)+len(h.spool) > 0 {
			return false
		}
	}
	return true
}

// progress checks, once faults have stopped, that every job advances within two lease TTLs and three heartbeat
// intervals of becoming able to.
func (k *checker) progress() {
	s := &k.w.shape
	if k.w.now() > k.w.healed+k.w.patience() {
		k.stuck()
	}
	if k.w.ctl == nil || k.w.ctl.plane.paused || k.w.shape.steps > 0 {
		return // after the wall clock jumps, the control plane may delay timers for a minute
	}
	bound := 2*s.ttl + 3*s.heartbeat + 10*time.Second // the extra time covers 5 s pauses after rejected writes
	if k.w.forest != nil {
		k.w.forest.checkDescendants(bound)
	}
	for _, j := range k.Jobs() {
		if j.Submitted && j.Ended == "" && !k.waits(j) && k.w.now()-k.due(j) > bound {
			k.w.fail("LIV-1", "%s is %s and has not moved since %s; it could since %s (version %d)", j.ID, j.Fold.State, k.notesOf(j.ID).moved, k.due(j), j.Version)
		}
	}
}

// stuck reports the activity that has not finished.
func (k *checker) stuck() {
	var jobs, spools []string
	for _, j := range k.Jobs() {
		if j.Submitted && j.Ended == "" {
			jobs = append(jobs, fmt.Sprintf("%s (%s, blocked %t, held %t, excluded %v, parent %q)", j.ID, j.Fold.State, j.Fold.Blocked, j.Fold.Held, j.Fold.Excluded, j.Fold.Parent()))
		}
	}
	for _, h := range k.w.hosts {
		if len(h.spool) > 0 {
			spools = append(spools, string(h.id))
		}
	}
	switch {
	case len(jobs) > 0:
		k.w.fail("LIV-1", "long after the healing these jobs have not ended: %s", strings.Join(jobs, "; "))
	case len(spools) > 0:
		k.w.fail("LIV-2", "long after the healing the spools of %q are not empty", spools)
	default:
		k.w.fail("LIV-1", "long after the healing %d calls of clients are not answered", k.w.client.open)
	}
}

// due returns the time from which an otherwise unblocked job is expected to make progress.
func (k *checker) due(j *invariant.Job) time.Duration {
	notes := k.notesOf(j.ID)
	at := max(notes.moved, k.w.healed, k.trouble)
	later := func(t *time.Time) {
		if t != nil {
			at = max(at, t.Sub(k.w.began))
		}
	}
	switch j.Fold.State {
	case entropy.Scheduled:
		later(j.Spec.NotBefore)
	case entropy.Retrying:
		later(j.Fold.RetryAt)
	case entropy.Lost:
		if later(j.Fold.RetryAt); j.Fold.RetryAt == nil {
			at += j.Spec.Retry.LostTimeout.D()
		}
	case entropy.Running:
		at += max(k.w.shape.longestRun, longest*k.w.shape.ttl)
	case entropy.Assigned:
		at += j.Spec.AckTimeoutOrDefault()
	case entropy.Pending:
		if len(j.Fold.FailedOn()) > 0 {
			at += planner.RetryWait // a retry may leave a slot free while it waits for another worker
		}
		if !k.room(j) {
			at = k.w.now()
			notes.moved = max(notes.moved, at) // its wait begins when there is room
		}
	}
	return at
}

// room reports whether a worker that may run the job has a free slot.
func (k *checker) room(j *invariant.Job) bool {
	for _, h := range k.w.hosts {
		if h.agent != nil && j.Spec.Matches(h.labels) && len(h.runs)+len(h.agent.claimed) < h.slots && !j.Fold.Excludes(h.id) && !h.agent.drain {
			return true
		}
	}
	return false
}

// patience returns how long the system may take to finish once faults have stopped. It allows for every job to use all
// its attempts in sequence, plus the longest backoff and lost timeout.
func (w *world) patience() time.Duration {
	slots := 0
	for _, h := range w.hosts {
		slots += h.slots
	}
	attempts := 6*(w.shape.jobs+4)/slots + 6
	if w.forest != nil { // the policy for job trees may let only one job run at a time
		attempts = 6 * len(w.check.Jobs())
	}
	return 5*time.Minute + time.Duration(attempts)*(max(w.shape.longestRun, longest*w.shape.ttl)+10*time.Second)
}
