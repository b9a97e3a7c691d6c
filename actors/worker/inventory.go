package worker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxInventoryAge is how long heartbeats continue while the executors cannot list their assignments.
const maxInventoryAge = 30 * time.Second

// inventoryRecord is the result of a successful call to Node.inventory.
type inventoryRecord struct {
	held []entropy.Held
	at   time.Duration // on the boot clock
}

// inventory returns all assignments that the node holds, by querying its executors.
func (n *Node) inventory(ctx context.Context) ([]entropy.Held, error) {
	all := n.slots.waiting()
	for _, ex := range n.executors() {
		expected, asked := n.slots.runningOn(ex), boottime.Now()
		held, err := ex.held(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, held...)
		n.reconcile(expected, held)
		n.slots.reconcileGrants(ex, held, asked)
	}
	n.lastInventory.Store(&inventoryRecord{slices.Clone(all), boottime.Now()})
	return all, nil
}

// reconcile frees the slots of expected assignments that the executor no longer reports as running.
func (n *Node) reconcile(expected map[entropy.AssignmentID]entropy.JobID, held []entropy.Held) {
	running := make(map[entropy.AssignmentID]bool, len(held))
	for _, h := range held {
		running[h.AssignmentID] = !h.Spooled
	}
	for id := range expected {
		if !running[id] {
			n.slots.release(id)
		}
	}
}

// heartbeatInventory returns the assignments whose leases a heartbeat renews. A stalled disk blocks the executors' lists
// but not their jobs. So if a list takes longer than wait, and the executors still respond, it returns an estimate.
func (s *session) heartbeatInventory(ctx context.Context, wait time.Duration) ([]entropy.Held, error) {
	last := s.n.lastInventory.Load()
	if last == nil || boottime.Now()-last.at > maxInventoryAge {
		return s.n.inventory(ctx)
	}
	var held []entropy.Held
	done := make(chan error, 1)
	go func() { // may outlast this heartbeat, because a late result still updates lastInventory
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		defer cancel()
		var err error
		held, err = s.n.inventory(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		return held, err
	case <-time.After(wait):
	}
	for _, ex := range s.n.executors() {
		if err := ex.renew(ctx, nil, 0); err != nil { // an empty renewal does not use the disk
			return nil, err
		}
	}
	return s.n.estimateInventory(last.held), nil
}

// estimateInventory updates an earlier inventory from the node's slots. An open grant, or an assignment that has left
// its slot, counts as spooled. That renews its lease without claiming that it is running.
func (n *Node) estimateInventory(earlier []entropy.Held) []entropy.Held {
	all := make(map[entropy.AssignmentID]entropy.Held, len(earlier))
	for _, h := range slices.Concat(n.slots.listGrants(), n.out.list(), earlier) {
		h.Spooled = true
		all[h.AssignmentID] = h
	}
	for _, h := range n.slots.waiting() {
		all[h.AssignmentID] = h
	}
	for _, ex := range n.executors() {
		for id, job := range n.slots.runningOn(ex) {
			h, listed := all[id]
			if !listed {
				h = entropy.Held{JobID: job, AssignmentID: id, Phase: jobs.PhaseInputs} // its setup may not have finished
			}
			h.Spooled = false
			all[id] = h
		}
	}
	return slices.Collect(maps.Values(all))
}
