package actors

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/failures"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/pages"
)

var unfinishedStates = []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost, entropy.Retrying}

// openMembers returns an array's unfinished members in index order, without their environment.
func (s *System) openMembers(ctx context.Context, array entropy.JobID) ([]*entropy.Job, error) {
	open, err := pages.Collect(pages.Jobs(ctx, s.cfg.Journal.Jobs, entropy.JobFilter{Array: array, OmitEnv: true, States: unfinishedStates}))
	slices.Reverse(open)
	return open, err
}

// loadFailures counts the failing members of the arrays with MaxFailures.
func (s *System) loadFailures(ctx context.Context) error {
	for id := range s.graph.arrays { // nothing else uses the graph yet
		a, err := s.jobs.Array(ctx, id)
		var open []*entropy.Job
		if a != nil && (a.MaxFailures > 0 || a.Version > 1) { // an edit may have been interrupted
			open, err = s.openMembers(ctx, id)
		}
		if err != nil {
			return err
		}
		for _, j := range open {
			s.failures.Changed(nil, j)
		}
	}
	return nil
}

// watchFailures enforces MaxFailures until ctx ends.
func (s *System) watchFailures(ctx context.Context) {
	for {
		var again <-chan time.Time
		for _, id := range s.failures.Arrays() {
			if err := s.settleFailures(ctx, id); err != nil && !s.closing.Load() {
				s.cfg.Logger.Warn("cannot enforce an array's limit on failures; retrying later", "array", id, "error", err)
				again = time.After(rewake)
			}
		}
		select {
		case <-s.failed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// failuresDue reports whether settleFailures has work to do for an array.
func (s *System) failuresDue(id entropy.JobID) bool {
	left := s.graph.open(id)
	return s.failures.Of(id).Due(left)
}

// settleFailures stops an array that has reached its limit. It fails the held members if no other is left, or if the
// limit was removed.
func (s *System) settleFailures(ctx context.Context, id entropy.JobID) error {
	tenant := s.failures.Of(id).Tenant
	lock := s.editLock(tenant)
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
	default: // other tenants must not wait; the holder wakes watchFailures
		return nil
	}
	left, n := s.graph.open(id), s.failures.Of(id) // in this order, a member that ends in between cannot count as spent
	if n.Tenant != tenant || !n.Due(left) {
		return nil
	}
	cmd := jobs.SettleFailure{Stop: n.Reached()}
	if cmd.Stop {
		if _, err := s.feeder.Ask(ctx, &jobOperation{id: id, cmd: jobs.Hold{}}).Await(ctx); err != nil {
			return err
		}
	}
	open, err := s.openMembers(ctx, id)
	for _, failing := range []bool{false, true} { // the failing members go last, so that a restart finds the limit still reached
		if err != nil {
			break
		}
		errs := make([]error, len(open))
		jobdir.Parallel(len(open), func(i int) {
			if failures.Failing(open[i]) == failing {
				_, errs[i] = s.jobs.Command(ctx, open[i].ID, &job.Command{Cmd: cmd})
			}
		})
		err = cmp.Or(errs...)
	}
	return err
}

// noteStopped marks an array as stopped if its limit on failures holds its members or their retries.
func (s *System) noteStopped(j *entropy.Job) {
	if j.Array == nil {
		return
	}
	arrays := []entropy.JobID{j.ID}
	if r := j.Array.Retries; r != nil {
		arrays = append(arrays, r.Jobs...)
	}
	for _, id := range arrays {
		if n := s.failures.Of(id); n.Stopped > 0 && !n.Reached() { // otherwise it is still being stopped
			limit := "an earlier --max-failures"
			if n.Limit > 0 {
				limit = fmt.Sprint("--max-failures ", n.Limit)
			}
			j.Stopped, j.Message = true, fmt.Sprintf("held by %s: %s failed", limit, human.Count(n.Causes+n.Failing, "member"))
		}
	}
}
