// Package simgrant is the queue of grants of a model worker in the simulator and the harness.
//
// It keeps only the rules of [entropy.Grant]. A real worker also returns grants early and counts
// its own slots, which would hide the mistakes of a control plane.
package simgrant

import (
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Queue holds a worker's grants. The zero value is empty. It survives the agent, but not a reboot.
type Queue struct {
	waiting []grant
	slots   map[uint32]int // by pool
	started []*entropy.Assignment
}

type grant struct {
	*entropy.Assignment
	claim   uint64
	startBy time.Duration
}

// Add queues the grants of a claim that was first sent at a time, and returns its other assignments.
func (q *Queue) Add(as []entropy.Assignment, claim uint64, sent time.Duration) (others []entropy.Assignment) {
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

// Advance removes the grants that start now, and those that are overdue or belong to a claim up to recalled.
func (q *Queue) Advance(now time.Duration, recalled uint64, runs func(entropy.AssignmentID) bool) (start, back []*entropy.Assignment) {
	q.started = slices.DeleteFunc(q.started, func(a *entropy.Assignment) bool { return !runs(a.AssignmentID) })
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
