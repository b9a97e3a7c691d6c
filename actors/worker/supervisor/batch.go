package supervisor

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// beginBatch connects the run of a batch job to package batch.
func (r *run) beginBatch(b *slot, c *jobs.Completion) error {
	it, view, temp := &r.item, r.directory.view, r.place.temp
	if it.Assignment.Spec.Batch == nil {
		return nil
	}
	var job *batch.Job
	self, err := r.e.ownFile(&it.As)
	if err == nil {
		job, err = batch.Prepare(batch.Config{
			Attempt: it.attempt(), Workdir: r.place.workdir(), Alias: view.Workdir(), InCopy: it.inCopy(), Inputs: r.place.dir.Inputs(), Temp: temp,
			Program: self, Pass: temp + "/" + passFile, OpenMPIHosts: temp + "/" + mpiHosts, MPICHHosts: temp + "/" + mpichHosts,
			Devices: it.GPUs.Environ, Warnings: r.directory.copy.Warnings(), MaxLog: DefaultMaxLog,
			Inherited: it.inherited, Elapsed: r.clock.Elapsed, Limit: r.clock.Limit,
			Denied: func(err error) error { return denied(&it.As, err) },
			Signal: func(number unix.Signal, steps bool) bool { return r.deliver(number, Signal{Steps: steps}) },
			Stop:   func(reason entropy.Reason) { r.e.watch.Stop(it.Assignment.AssignmentID, reason) },
		})
	}
	if err != nil {
		return workerFault(fmt.Errorf("prepare the batch job: %w", err))
	}
	r.mu.Lock()
	r.batch = job
	r.mu.Unlock()
	return job.Begin(b.out.w, b.err.w)
}

// inherited returns the umask and the soft stack limit that the job's process starts with.
func (it *StartItem) inherited() (umask int, stack uint64, known bool) {
	in := it.inheritance()
	if in == nil {
		return 0, 0, false
	}
	return in.Umask, in.Limits[unix.RLIMIT_STACK].Soft, true
}
