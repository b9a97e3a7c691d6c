package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/examples/internal/harness"
	"github.com/entropy-fabric/entropy/examples/kill-a-worker/witness"
)

const (
	// wantRunning is how many jobs the victim must run when it dies.
	wantRunning = 2
	// pollInterval is the interval at which the spool is polled.
	pollInterval = 20 * time.Millisecond
)

// strike kills the victim worker while it runs at least two jobs and has an unreported result. To reach that state, it
// disconnects the worker from the control plane and then lets one of its waiting jobs finish.
func (d *demo) strike(ctx context.Context) error {
	jobs, err := d.busy(ctx, d.victim, wantRunning+1)
	if err != nil {
		return err
	}
	d.link.cut()
	if err := d.finish(ctx, d.victim, jobs[0]); err != nil {
		return err
	}
	d.witness.Spooled = jobs[:1]
	all, err := d.lab.processes()
	if err != nil {
		return err
	}
	return d.killVictim(ctx, below(all, d.victim.dir))
}

// busy waits until at least n jobs on a worker are blocked by the gate directory (see script), and returns them.
func (d *demo) busy(ctx context.Context, m *machine, n int) ([]witness.Seen, error) {
	for {
		running, _, err := readSpool(ctx, spoolOf(m))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		all, err := d.lab.processes()
		if jobs := living(running, all); err != nil || len(jobs) >= n {
			return jobs, err
		}
		if err := pause(ctx, pollInterval); err != nil {
			return nil, fmt.Errorf("wait for %s to run %d jobs: %w", m.name, n, err)
		}
	}
}

// finish creates the file that a job is waiting for, and waits until the job's worker has saved the result on disk.
func (d *demo) finish(ctx context.Context, m *machine, job witness.Seen) error {
	if err := os.WriteFile(filepath.Join(d.gate, string(job.AssignmentID)), nil, 0o644); err != nil {
		return err
	}
	for {
		_, finished, err := readSpool(ctx, spoolOf(m))
		if err != nil || slices.ContainsFunc(finished, func(h entropy.Held) bool { return h.AssignmentID == job.AssignmentID }) {
			return err
		}
		if err := pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for %s to finish job %s: %w", m.name, job.JobID, err)
		}
	}
}

// living returns the running assignments that own at least one of the given processes. An assignment without a process
// is just starting, or is having its artifacts collected.
func living(running []entropy.Held, processes []harness.Process) (out []witness.Seen) {
	ids := assignments(processes)
	for _, h := range running {
		if ids[h.AssignmentID] {
			out = append(out, seen(h))
		}
	}
	return out
}

func seen(h entropy.Held) witness.Seen {
	return witness.Seen{JobID: h.JobID, AssignmentID: h.AssignmentID}
}

// killVictim kills the victim and records which assignments were running: those with one of the given processes and no
// result in the spool.
func (d *demo) killVictim(ctx context.Context, doomed []harness.Process) error {
	if err := d.lab.kill(doomed, d.victim); err != nil {
		return err
	}
	running, _, err := readSpool(ctx, d.victimSpool)
	if err != nil {
		return err
	}
	d.witness.Running = living(running, doomed)
	d.progress.say("kill -9 of worker %s (%d processes): it ran %d jobs and had %d finished result(s) in its spool",
		d.victim.name, len(doomed), len(d.witness.Running), len(d.witness.Spooled))
	if len(d.witness.Running) < wantRunning {
		return fmt.Errorf("the victim died with %d jobs running, wanted %d", len(d.witness.Running), wantRunning)
	}
	return d.unreported(ctx)
}

// unreported checks that the control plane has not received the results in the killed worker's spool.
func (d *demo) unreported(ctx context.Context) error {
	for _, s := range d.witness.Spooled {
		j, err := d.client.Job(ctx, s.JobID)
		if err != nil {
			return err
		}
		if j.State.Terminal() {
			return fmt.Errorf("job %s is %s although its result never left the dead worker", s.JobID, j.State)
		}
	}
	return nil
}

// assignments returns the assignment IDs found in the processes' environments.
func assignments(processes []harness.Process) map[entropy.AssignmentID]bool {
	found := map[entropy.AssignmentID]bool{}
	for _, p := range processes {
		for _, v := range strings.Split(p.Environ, "\x00") {
			if id, ok := strings.CutPrefix(v, "ENTROPY_ASSIGNMENT_ID="); ok {
				found[entropy.AssignmentID(id)] = true
			}
		}
	}
	return found
}

// killControl kills the control plane while the other workers run jobs, and
// waits until each of them has finished something that it cannot report.
func (d *demo) killControl(ctx context.Context) error {
	for _, m := range d.others {
		jobs, err := d.busy(ctx, m, 1)
		if err != nil {
			return err
		}
		d.witness.Waiting = append(d.witness.Waiting, jobs[0])
	}
	if err := d.lab.kill(nil, d.control); err != nil {
		return err
	}
	d.progress.say("kill -9 of the control plane, with %d of %d jobs done; the workers go on", d.progress.succeeded(), d.progress.total)
	for i, m := range d.others {
		if err := d.finish(ctx, m, d.witness.Waiting[i]); err != nil {
			return err
		}
	}
	return nil
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
