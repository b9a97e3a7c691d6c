package worker

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/internal/unknown"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A worker takes a job only if its files fit on the disk, for which the cache evicts what no job uses. Those files are the
// job's downloads, its copies of them, and a result as large as the unsent ones of jobs with the same owner and name.
// The cache keeps the books; see [cache.Cache.Reserve].

// roomPause is how long a slot stays unused after a refusal for lack of room, so that a sweep is not refused all at once.
const roomPause = time.Second

// checkResultRoom returns a transient error if the results of a job and of the running jobs like it would not fit.
func (n *Node) checkResultRoom(a *jobs.Assignment) error {
	owner := unknown.OwnerOf(a)
	each := n.out.largest(func(r *result) bool { return r.exit.Owner == owner })
	if each > 0 {
		release, err := n.reserve(each * int64(1+n.slots.admitted(owner)))
		if err != nil {
			return entropy.Errorf(entropy.CodeUnavailable, "%s of up to %s each", reasons.ResultsWait, human.Size(each))
		}
		release()
	}
	n.slots.admit(a.AssignmentID, owner)
	return nil
}

// sizeOf returns the bytes that a result keeps on the disk until it is sent, with the job's last checkpoint.
func (n *Node) sizeOf(r *result) int64 {
	if !r.exit.Checkpoint {
		return r.exit.Size()
	}
	return r.exit.Size() + checkpoint.At(n.workspaceOf(r).Path()).PendingSize()
}

// cramped reports whether the disk could not hold a result from each slot, if all were as large as the largest unsent one.
// The worker then holds no grants, because those start without another check.
func (n *Node) cramped() bool {
	each := n.out.largest(func(*result) bool { return true })
	return each > 0 && !n.cache.HasRoom(each*int64(n.conf.Slots))
}

// reserve sets space aside for files in a workspace, unless the workspaces are on another disk than the cache.
func (n *Node) reserve(size int64) (release func(), err error) {
	if size < largeResult || datadir.Apart(n.conf.DataDir, n.guards.Jobs) {
		return func() {}, nil
	}
	return n.cache.Reserve(size)
}

// reserveCopies sets space aside for the copies of a job's project and inputs, unless they are mounted.
func (n *Node) reserveCopies(spec *entropy.JobSpec) (release func(), err error) {
	_, size := inputTotals(spec)
	if n.mounts(spec) && spec.Checkpoint == nil {
		size = 0
	}
	return n.reserve(size)
}

// pauseForRoom waits for roomPause if any of the refusals is for lack of room.
func pauseForRoom(ctx context.Context, items []jobs.Refusal) {
	for _, r := range items {
		if reasons.NoRoom.In(r.Message) || reasons.ResultsWait.In(r.Message) {
			_ = retry.Sleep(ctx, roomPause) // the session may end meanwhile
			return
		}
	}
}

// largest returns the size of the largest unsent result that matches, or 0 if all are small.
func (o *outbox) largest(matches func(*result) bool) (size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, r := range o.large {
		if matches(r) && o.parked[id] == nil { // a parked one may stay for days
			size = max(size, r.size)
		}
	}
	return size
}

// admit notes the owner of an assignment that has passed checkResultRoom.
func (s *slots) admit(id entropy.AssignmentID, owner unknown.Owner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil {
		h.owner = owner
	}
}

// admitted counts the assignments in slots that were admitted for an owner.
func (s *slots) admitted(owner unknown.Owner) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.held {
		if h.owner == owner {
			n++
		}
	}
	return n
}
