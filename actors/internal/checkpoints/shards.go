package checkpoints

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Each member of a multi-node job may save its own part of a checkpoint, called a shard, under a step number. When all
// members have saved the same step, this file joins their shards into one ordinary checkpoint. Only that checkpoint is
// journaled; all other state is in memory. A member keeps its shard and polls until the step is complete, so a
// restarted control plane rebuilds the state from those polls.

// shardsKept is how many shards (one member's part of a checkpoint) are kept per member until a checkpoint is complete.
// One is for the step that all members agreed to save. The other is for the last step that the member had ready when it
// ended.
const shardsKept = 2

// shardSet has the state of each member of one attempt, by rank. The job's lock in
// [jobLocks] guards it.
type shardSet []memberShards

// liveShards holds the shard sets of the live attempts whose members save shards.
type liveShards struct {
	mu   sync.Mutex
	sets map[entropy.AssignmentID]shardSet
}

// JobChanged is called on each commit, and keeps a shard set for as long as its attempt is live. before is nil
// for a new job, and for one that is recovered at startup.
func (s Manager) JobChanged(before, j *entropy.Job) {
	if p := j.Spec.Checkpoint; p == nil || !p.Shards || j.Spec.Nodes == nil {
		return
	}
	l := &s.shards
	l.mu.Lock()
	defer l.mu.Unlock()
	if before != nil && before.Lease != nil && (j.Lease == nil || j.Lease.AssignmentID != before.Lease.AssignmentID) {
		delete(l.sets, before.Lease.AssignmentID)
	}
	if j.Lease != nil && l.sets[j.Lease.AssignmentID] == nil {
		l.sets[j.Lease.AssignmentID] = make(shardSet, len(j.Members()))
	}
}

// of returns the shards of a job's live attempt, or nil.
func (l *liveShards) of(j *entropy.Job) shardSet {
	if j.Lease == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sets[j.Lease.AssignmentID]
}

type memberShards struct {
	asked  bool
	step   uint64                           // the last step that the member asked about
	stored map[uint64]jobs.CheckpointCommit // by step
}

// store notes a shard whose parts are durable.
func (m *memberShards) store(c *jobs.CheckpointCommit) {
	if m.stored == nil {
		m.stored = make(map[uint64]jobs.CheckpointCommit, shardsKept)
	}
	if _, again := m.stored[c.Seq]; !again && len(m.stored) == shardsKept {
		delete(m.stored, slices.Min(slices.Collect(maps.Keys(m.stored))))
	}
	m.stored[c.Seq] = *c
}

// lacking returns the ranks of the members that have not stored their shard of a step.
func (set shardSet) lacking(step uint64) (ranks []int) {
	for rank := range set {
		if _, ok := set[rank].stored[step]; !ok {
			ranks = append(ranks, rank)
		}
	}
	return ranks
}

// advise returns the reply to a member while some shards of a step are still missing. The reply says whether the
// member's shard is already stored, is wanted now, must wait for another member to reach the step, or is useless
// because another member has ended.
func (set shardSet) advise(members []jobs.JobMember, rank int, step uint64) *jobs.ShardAdvice {
	lacking := set.lacking(step)
	a := &jobs.ShardAdvice{State: jobs.ShardWanted, Member: lacking[0]}
	for i := range set {
		a.Step = max(a.Step, set[i].step)
	}
	for _, i := range lacking {
		switch {
		case members[i].End != "":
			return &jobs.ShardAdvice{State: jobs.ShardVoid, Member: i}
		case !set[i].asked || set[i].step != step:
			a.State, a.Member = jobs.ShardEarly, i
		}
	}
	if !slices.Contains(lacking, rank) {
		a.State = jobs.ShardStored
	}
	return a
}

// forget drops the shards of a step and of all steps before it.
func (set shardSet) forget(step uint64) {
	for i := range set {
		maps.DeleteFunc(set[i].stored, func(n uint64, _ jobs.CheckpointCommit) bool { return n <= step })
	}
}

// commitShard answers a member's poll about a step, or accepts its shard. The last shard of a step completes
// the checkpoint. The caller holds the job's lock, and must have read j under it.
func (s *Service) commitShard(ctx context.Context, j *entropy.Job, c *jobs.CheckpointCommit) (reply jobs.CheckpointReply, err error) {
	members, set := j.Members(), s.shards.of(j)
	if set == nil {
		return reply, entropy.Errorf(entropy.CodeSuperseded, "assignment %s of job %s has ended", c.AssignmentID, j.ID)
	}
	if n := len(j.Checkpoints); n > 0 && j.Checkpoints[n-1].AssignmentID == j.Lease.AssignmentID && j.Checkpoints[n-1].Seq >= c.Seq {
		return jobs.CheckpointReply{Repeat: true, Shard: &jobs.ShardAdvice{State: jobs.ShardWhole, Step: j.Checkpoints[n-1].Seq}}, nil
	}
	rank := slices.IndexFunc(members, func(m jobs.JobMember) bool { return m.AssignmentID == c.AssignmentID })
	set[rank].asked, set[rank].step = true, c.Seq
	if !c.Asks() {
		if _, reply.Missing, err = readManifest(s.cfg.Store, c); err != nil || len(reply.Missing) > 0 {
			return reply, err
		}
		set[rank].store(c)
	}
	if len(set.lacking(c.Seq)) > 0 {
		return jobs.CheckpointReply{Shard: set.advise(members, rank, c.Seq)}, nil
	}
	whole, m, err := s.joinShards(ctx, set, *c)
	if err == nil {
		reply, err = s.recordCheckpoint(ctx, &whole, m)
	}
	if err != nil {
		delete(set[rank].stored, c.Seq) // the member will resend its shard, or report that it was rejected
		return reply, err
	}
	reply.Shard = &jobs.ShardAdvice{State: jobs.ShardWhole, Step: c.Seq}
	return reply, nil
}

// joinShards stores one manifest for all shards of c's step, durably, and returns its commit.
func (s *Service) joinShards(ctx context.Context, set shardSet, c jobs.CheckpointCommit) (jobs.CheckpointCommit, *jobs.CheckpointManifest, error) {
	store, whole := s.cfg.Store, &jobs.CheckpointManifest{Format: jobs.CheckpointFormat}
	gone := entropy.Errorf(entropy.CodeUnavailable, "parts of step %d of job %s are missing", c.Seq, c.JobID).WithHint("try again")
	c.Uploaded = 0
	for rank := range set {
		shard := set[rank].stored[c.Seq]
		m, missing, err := readManifest(store, &shard)
		if err != nil || len(missing) > 0 {
			delete(set[rank].stored, c.Seq) // the member will be asked to send the shard again
			return c, nil, gone
		}
		whole.AddShard(rank, m)
		c.Uploaded += max(0, shard.Uploaded)
	}
	b, part, err := whole.Encode()
	if err == nil {
		err = store.PutCheckpoint(ctx, c.JobID, part, bytes.NewReader(b))
	}
	if err != nil {
		return c, nil, err
	}
	c.Manifest = part
	m, missing, err := readManifest(store, &c) // reading it back validates it and makes it durable
	if len(missing) > 0 {
		return c, nil, gone
	}
	return c, m, err
}
