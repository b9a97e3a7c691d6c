package supervisor

import (
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// Processes returns the pids of a running assignment's processes.
func (c *Client) Processes(ctx context.Context, id entropy.AssignmentID) (pids []int, err error) {
	err = c.call(ctx, opProcesses, attachBody{id}, &pids)
	return pids, err
}

// ProcessOwner returns the ID under which an assignment's processes and temporary directory are kept. That is the ID of its
// interpreter while it runs in one, and otherwise its own.
func (c *Client) ProcessOwner(ctx context.Context, id entropy.AssignmentID) (owner entropy.AssignmentID, err error) {
	if c.hello.Level == 0 { // it still runs its actors, and none of them in an interpreter
		return id, nil
	}
	err = c.call(ctx, opOwner, attachBody{id}, &owner)
	return owner, err
}

func (e *Engine) processOwnerID(id entropy.AssignmentID) entropy.AssignmentID {
	if r, ok := e.processOwner(id); ok {
		return r.item.Assignment.AssignmentID
	}
	return id
}

func (e *Engine) processes(id entropy.AssignmentID) []int {
	r, ok := e.processOwner(id)
	if !ok {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tree == nil || r.ended {
		return nil
	}
	all, _ := r.tree.processes()
	maps.Copy(all, r.executionProcesses())
	return slices.Collect(maps.Keys(all))
}
