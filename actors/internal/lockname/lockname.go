// Package lockname names the locks that jobs hold in shared directories, and finds those that a job must wait for.
package lockname

import (
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// Of returns the name of a job's lock, normally its ID. Jobs with --dependency=singleton and the same name share
// a lock, and so do the members of an array that runs one at a time.
func Of(id entropy.JobID, s *entropy.JobSpec) string {
	switch {
	case s.Batch != nil && slurm.IsSingleton(s.Batch.Variables):
		return fmt.Sprintf("%q %q %q", s.Tenant, s.Batch.User, s.Name)
	case s.Array != nil && s.Array.MaxRunning == 1:
		return string(s.Array.Of)
	}
	return string(id)
}

// Lost returns the locks of earlier attempts that may still be running in an assignment's directory. It covers the
// assignment's own job, and the jobs that it retries or depends on. The search stops at an attempt whose processes are
// known to have ended, because that attempt waited for all earlier ones.
func Lost(a *jobs.Assignment, find func(entropy.JobID) (*entropy.Job, error)) (names []string) {
	if !dirid.ModeOf(&a.Spec).MayBeInPlace() || a.Rank > 0 || a.Restarts == 0 && a.Spec.RetryOf == "" && len(a.Spec.After) == 0 {
		return nil
	}
	seen := map[entropy.JobID]bool{"": true}
	for queue := []entropy.JobID{a.JobID}; len(queue) > 0; queue = queue[1:] {
		id := queue[0]
		if seen[id] {
			continue
		}
		seen[id] = true
		j, err := find(id)
		if err != nil {
			if entropy.ErrorCode(err) != entropy.CodeNotFound { // if in doubt, wait for the lock; that only costs time
				names = append(names, string(id))
			}
			continue
		}
		_, last := j.EndedRuns()
		if j.State == entropy.Succeeded || last != nil && last.Usage != nil {
			continue
		}
		if last != nil && outlivesLease(&j.Spec, dirid.Placement(&a.Spec).Dir.Path) {
			names = append(names, Of(id, &j.Spec))
		}
		queue = append(queue, j.Spec.RetryOf)
		for _, d := range j.Spec.After {
			queue = append(queue, d.Job)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// outlivesLease reports whether a job can run in a directory after its lease has ended.
func outlivesLease(s *entropy.JobSpec, dir string) bool {
	return dirid.ModeOf(s).MayBeInPlace() && dirid.Placement(s).Dir.Path == dir && s.Disconnect.Worker != jobs.DisconnectStop
}
