package sim

import (
	"maps"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// client simulates users and operators: it submits jobs, modifies some, and manages workers and queues. It retries
// every call until it gets a final answer.
type client struct {
	w    *world
	link link
	open int // calls not yet answered
}

func (cl *client) start(w *world) {
	cl.w, cl.link = w, link{Name: "client"}
	for i := range w.shape.jobs {
		sub := entropy.Submission{ID: entropy.JobID("j" + strconv.Itoa(i+1)), Spec: w.drawSpec(i)}
		at := w.between(0, w.shape.horizon*2/3)
		if w.cfg.grants { // so that a queue forms
			at /= 8
		}
		cl.open++
		w.at(at, func() { cl.submit(sub) })
		soon := func(share float64, f func()) {
			if w.chance(share) {
				cl.open++
				w.at(at+w.between(0, w.shape.horizon/2), f)
			}
		}
		soon(w.shape.canceled, func() { cl.sendCommand(sub.ID, jobs.Cancel{Message: "by request"}, nil) })
		soon(w.shape.reprioritized, func() { cl.sendCommand(sub.ID, jobs.Reprioritize{Priority: w.rng.IntN(9) - 4}, nil) })
		soon(w.shape.held, func() { cl.hold(sub.ID) })
		soon(.1, func() { cl.impostor(sub) })
	}
	for range w.shape.operated {
		cl.open++
		w.at(w.between(0, w.shape.horizon), cl.operate)
	}
	if w.shape.operated > 0 {
		w.at(w.shape.horizon, cl.patrol)
	}
}

// call retries a request until it succeeds or fails permanently, and passes the result to the callback.
func (cl *client) call(body any, then func(any, error)) {
	answered := false
	var try func()
	try = func() {
		if answered {
			return
		}
		cl.w.request(&cl.link, body, func(v any, err error) {
			if !answered && (err == nil || !retryable(err)) {
				answered = true
				then(v, err)
			}
		})
		cl.w.after(cl.w.between(time.Second, 3*time.Second), try)
	}
	try()
}

func (cl *client) submit(sub entropy.Submission) {
	cl.call(&submitRequest{sub}, func(v any, err error) {
		if entropy.ErrorCode(err) == entropy.CodeNotFound { // its dependency has not been submitted yet
			cl.w.after(time.Second, func() { cl.submit(sub) })
			return
		}
		cl.open--
		if err == nil && v.(*entropy.SubmitResult).Error != nil {
			err = v.(*entropy.SubmitResult).Error
		}
		if err != nil {
			cl.w.fail(SubmitIdempotency, "the submission of %s was refused: %v", sub.ID, err)
			return
		}
		cl.w.check.Promised("the submission of "+string(sub.ID), cl.w.check.Job(sub.ID).Submitted)
	})
}

// impostor submits a different job under the ID of sub, if that exists by now, and expects a conflict.
func (cl *client) impostor(sub entropy.Submission) {
	if !cl.w.check.Job(sub.ID).Submitted {
		cl.open--
		return
	}
	sub.Spec.Name = "impostor"
	cl.call(&submitRequest{sub}, func(v any, err error) {
		cl.open--
		if err == nil && v.(*entropy.SubmitResult).Error != nil {
			err = v.(*entropy.SubmitResult).Error
		}
		if entropy.ErrorCode(err) != entropy.CodeConflict {
			cl.w.fail(SubmitIdempotency, "another job was accepted under the ID %s", sub.ID)
		}
		cl.w.tally[ConflictingSubmit]++
	})
}

// sendCommand retries a user command until it succeeds or the job has ended.
func (cl *client) sendCommand(id entropy.JobID, cmd jobs.JobCommand, then func()) {
	cl.tryCommand(id, cmd, cl.operation(&cmd), then)
}

func (cl *client) tryCommand(id entropy.JobID, cmd jobs.JobCommand, op string, then func()) {
	cl.call(&commandRequest{id, cmd, op}, func(v any, err error) {
		j := cl.w.check.Job(id)
		switch entropy.ErrorCode(err) {
		case entropy.CodeNotFound: // its submission has not arrived yet
			cl.w.after(time.Second, func() { cl.tryCommand(id, cmd, op, then) })
			return
		case entropy.CodeConflict:
			cl.w.check.Promised("the end of "+string(id), j.Ended != "")
		case "":
			cl.w.check.granted(j, cmd)
		}
		cl.open--
		if then != nil {
			then()
		}
	})
}

// operation returns a new operation ID, and sets it in cmd if the command's events record one.
func (cl *client) operation(cmd *jobs.JobCommand) string {
	op := cl.w.name("op")
	switch m := (*cmd).(type) {
	case jobs.Cancel:
		m.Operation = op
		*cmd = m
	case jobs.Hold:
		m.Operation = op
		*cmd = m
	case jobs.Unhold:
		m.Operation = op
		*cmd = m
	case jobs.Reprioritize:
		m.Operation = op
		*cmd = m
	}
	return op
}

// hold holds a job and unholds it later.
func (cl *client) hold(id entropy.JobID) {
	cl.sendCommand(id, jobs.Hold{Message: "wait"}, func() {
		cl.open++
		cl.w.after(cl.w.between(0, 10*time.Second), func() { cl.sendCommand(id, jobs.Unhold{}, nil) })
	})
}

// operate drains or quarantines a worker, or pauses the limited queue, and undoes that later.
func (cl *client) operate() {
	w := cl.w
	do := operateRequest{op: w.name("op"), worker: w.someWorker().id,
		event: []string{"", jobs.WorkerDrained, jobs.WorkerWasQuarantined}[w.rng.IntN(3)], pause: true}
	undo := do
	undo.pause, undo.op = false, w.name("op")
	if undo.event != "" {
		undo.event = jobs.WorkerResumed
	}
	cl.call(&do, func(any, error) {
		w.after(w.between(0, 15*time.Second), func() { cl.call(&undo, func(any, error) { cl.open-- }) })
	})
}

// patrol runs periodically once the faults have stopped. It resumes the workers that are quarantined, which happens
// again if a worker loses a job soon after being resumed.
func (cl *client) patrol() {
	for _, wk := range cl.w.workers {
		if cl.w.check.Worker(wk.id).Fold.Quarantined {
			cl.w.tally[ProbationFailed]++
			cl.open++
			cl.call(&operateRequest{op: cl.w.name("op"), worker: wk.id, event: jobs.WorkerResumed}, func(any, error) { cl.open-- })
		}
	}
	cl.w.after(10*time.Second, cl.patrol)
}

func (w *world) someWorker() *worker { return w.workers[w.rng.IntN(len(w.workers))] }

// pauseQueue pauses the queue that has limits, or resumes it.
func (w *world) pauseQueue(pause bool) {
	queues := maps.Clone(w.policy.Queues)
	q := queues[limitedQueue]
	q.Paused = pause
	queues[limitedQueue] = q
	w.policy.Queues = queues
	if pause {
		w.tally[QueuePaused]++
	}
}

// drawPolicy returns a random scheduling policy.
func (w *world) drawPolicy() entropy.Policy {
	p := entropy.Policy{AgingStep: entropy.Duration(agingStep), MaxRetrying: w.shape.maxRetrying,
		Queues: map[string]service.QueuePolicy{limitedQueue: {MaxRunning: w.shape.maxRunning}}}
	if w.shape.preempts {
		urgent := 2
		p.PreemptPriority = &urgent
	}
	if w.shape.reserves {
		p.ReserveAfter = entropy.Duration(w.between(time.Second, 10*time.Second))
	}
	if w.shape.gates && w.shape.workers >= 4 {
		p.Gates = []service.Gate{{Slots: 1, Priority: 1}}
	}
	if w.shape.tenants > 1 {
		p.Tenants = map[string]service.TenantPolicy{"t0": {MaxRunning: w.shape.maxRunning, MaxGPUs: 2 * entropy.Unit}, "t1": {Weight: 3}}
	}
	return p
}
