package worker

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// signal signals a running command, and reports whether any process was signaled.
func (r *remote) signal(ctx context.Context, s supervisor.Signal) (sent bool, err error) {
	c, err := r.connected(ctx)
	if err != nil {
		return false, err
	}
	return c.Signal(ctx, s)
}

// askToSave asks a running assignment to save a checkpoint now, and reports whether the request was delivered. It is
// not delivered if the job has no checkpoint signal, has not installed a handler for it yet, or has ended. A Go handler
// receives requests once it has called [Run.SaveRequests].
func (n *Node) askToSave(ctx context.Context, id entropy.AssignmentID) (asked bool, err error) {
	p, ok := n.pacer.lookUp(id)
	if !ok {
		return false, nil
	}
	at := boottime.Now()
	if p.requests != nil {
		n.pacer.asked(id, at, p.ready, true) // record the request first, because the handler may answer at once
		retry.Wake(p.requests)
		return true, nil
	}
	if n.exec == nil || !n.slots.has(id) {
		return false, nil
	}
	v := n.saving(p.Job, id)
	ready := v.saver.LastReady()
	asked, err = n.exec.signal(ctx, supervisor.Signal{AssignmentID: id, Name: p.Signal, Handled: true})
	if n.pacer.asked(id, at, ready, asked); err == nil {
		n.saves.signaled(v, asked)
	}
	return asked, err
}

// SaveRequests returns a channel that receives a value whenever the handler should save its state: at the job's
// checkpoint interval, or at an interval that the worker chooses if the job sets none. The handler stores the state
// itself, and then calls [Run.Saved]. The channel is never closed.
func (r *Run) SaveRequests() <-chan struct{} { return r.h.pacer.subscribe(r) }

// Saved reports that the handler has finished a requested save. The worker takes the time since the request as the cost
// of a save, and uses it to choose the checkpoint interval.
func (r *Run) Saved() { r.h.pacer.saved(r.AssignmentID, boottime.Now()) }
