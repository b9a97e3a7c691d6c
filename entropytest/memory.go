package entropytest

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// Memory is a control plane in memory: the actors of a real one, over a journal and a store
// without a disk. It has the methods of [entropy.Service] and [service.WorkerService],
// passes [Service], and is safe for concurrent use.
//
// It is made for tests: nothing is durable, no lease ever expires by itself, and an assignment
// that is not ACKed waits forever. A worker is never lost, so it must leave before it registers
// from another host or boot. There are no executors, so an action waits until it expires.
//
// It keeps no goroutine between calls, and is garbage collected like any other value.
type Memory struct{ services }

// services selects the methods of [actors.System] that a [Memory] has.
type services interface {
	entropy.Service
	service.WorkerService
}

// NewMemory returns an empty in-memory control plane.
func NewMemory() *Memory { return newMemory(nil) }

// newMemory returns a Memory whose orders go to x, unless that is nil.
func newMemory(x *executor) *Memory {
	journal, files := memjournal.Open(memjournal.New()), memjournal.NewFiles()
	cfg := actors.Config{
		Journal: memoryJournal{journal}, Numbers: journal, Store: files, Checkpoints: files,
		Conductor: newConductor(), Version: "memory",
		CheckNotify: func(context.Context, *entropy.JobSpec) error { return nil }, // accept any notification target: tests cannot configure them
	}
	if x != nil {
		cfg.Orders, cfg.OnlyCommands = x, slices.Collect(maps.Keys(x.handlers))
	}
	system, err := actors.Start(context.Background(), cfg)
	if err != nil {
		panic(fmt.Sprintf("entropytest: start the actors: %v", err)) // an empty journal in memory cannot fail
	}
	if x != nil {
		x.system = system
	}
	return &Memory{system}
}

// Fabric adapts m for the conformance suite, [Service].
func (m *Memory) Fabric() Fabric {
	return Fabric{Service: m, Worker: func(name entropy.WorkerID) service.WorkerService {
		return service.AsWorker(m, Principal(name))
	}}
}

// Submit implements [entropy.Service]. Like a client, it submits nothing once ctx has ended.
func (m *Memory) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return m.services.Submit(ctx, subs)
}

// Claim implements [service.WorkerService]. When ctx ends, it withdraws the worker's request for jobs. A real control
// plane leaves the request open, and later takes back the assignments that the worker does not acknowledge. A Memory
// never takes them back, so those jobs would be stuck.
func (m *Memory) Claim(ctx context.Context, c jobs.ClaimRequest) (reply jobs.ClaimReply, err error) {
	detached, answered := context.WithoutCancel(ctx), make(chan struct{})
	go func() {
		defer close(answered)
		reply, err = m.services.Claim(detached, c)
	}()
	for {
		select {
		case <-answered:
			if err == nil && len(reply.Assignments) == 0 {
				err = ctx.Err()
			}
			return reply, err
		case <-ctx.Done():
			// Leave withdraws the claim. The loop repeats it because it may arrive before the claim does. Its error can be
			// ignored: if Leave fails, the claim fails too.
			_ = m.Leave(detached, jobs.LeaveRequest{Incarnation: c.Incarnation})
		}
	}
}

// Signal implements [jobs.ActorService]. It always fails: a Memory runs no commands.
func (m *Memory) Signal(_ context.Context, id entropy.JobID, _ jobs.SignalRequest) error {
	return entropy.Errorf(entropy.CodeInvalid, "job %s has no process to signal", id)
}

// Queries implements a journal's indexed queries by scanning every job: CountJobs, States, Members, Dependents,
// EachBlocked and EachOpenArray. A test's in-memory journal embeds it and sets Each to an iterator over the jobs.
type Queries = memjournal.Queries
