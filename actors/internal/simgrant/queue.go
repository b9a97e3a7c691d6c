// Package simgrant implements the grant queue of a simulated worker, for the simulator and the harness. A grant is an
// assignment that the worker queues locally and may start without an ACK.
//
// It follows only the rules of [jobs.Grant]. A real worker also returns grants early and counts its own
// slots, which would hide bugs in the control plane.
package simgrant

import (
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Queue holds a worker's grants. The zero value is empty. A queue survives a restart of the worker's agent process, but
// not a reboot.
type Queue struct {
	waiting []grant
	slots   map[uint32]int // how many grants may run at once, by Grant.Pool
	started []*jobs.Assignment
}

type grant struct {
	*jobs.Assignment
	claim   uint64
	startBy time.Duration
}

// Add takes the assignments that answered a claim (request for jobs). It queues those that are grants and returns the
// rest. The sent argument is when the claim was first sent.
func (q *Queue) Add(as []jobs.Assignment, claim uint64, sent time.Duration) (others []jobs.Assignment) {
	slots := map[uint32]int{}
	for _, a := range as {
		if a.Grant.Slots == 0 {
			others = append(others, a)
			continue
		}
		slots[a.Grant.Pool] = max(slots[a.Grant.Pool], a.Grant.Slots)
		q.waiting = append(q.waiting, grant{&a, claim, sent + a.AckTimeout.D() - time.Second})
	}
	if q.slots == nil {
		q.slots = map[uint32]int{}
	}
	maps.Copy(q.slots, slots)
	return others
}

// Advance dequeues the grants to start now and the grants to give back. A grant is given back if it is overdue or its
// claim number is less than or equal to the recalled argument.
func (q *Queue) Advance(now time.Duration, recalled uint64, runs func(entropy.AssignmentID) bool) (start, back []*jobs.Assignment) {
	q.started = slices.DeleteFunc(q.started, func(a *jobs.Assignment) bool { return !runs(a.AssignmentID) })
	taken := map[uint32]int{}
	for _, a := range q.started {
		taken[a.Grant.Pool]++
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(g grant) bool {
		switch pool := g.Grant.Pool; {
		case now >= g.startBy || g.claim <= recalled:
			back = append(back, g.Assignment)
		case taken[pool] < q.slots[pool]:
			taken[pool]++
			start = append(start, g.Assignment)
		default:
			return false
		}
		return true
	})
	q.started = append(q.started, start...)
	return start, back
}

// Running returns how many grants ran after the last [Queue.Advance].
func (q *Queue) Running() int { return len(q.started) }
