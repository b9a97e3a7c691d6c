package collect

import (
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Gather adds the artifacts in the directories of w to a run's completion, and returns their locations. A successful
// run that lacks a requested artifact becomes a permanent failure. An unsuccessful run keeps its artifacts if the
// job's spec allows that.
//
// During a resource shortage it waits, and calls delayed, unless that is nil, after each try.
// An error means that ctx ended. The completion is then unchanged.
func Gather(ctx context.Context, c *jobs.Completion, spec *entropy.JobSpec, w Wanted, delayed func(error)) ([]File, error) {
	if !keepsArtifacts(spec, c) {
		return nil, nil
	}
	w.Globs, w.Failed = spec.Artifacts, c.Outcome != jobs.OutcomeSucceeded
	if spec.Cwd != "" {
		w.Since = c.StartedAt.Add(-time.Second) // allow for coarse file timestamps
	}
	found, err := Find(ctx, w)
	for isShortage(err) { // the files exist, so do not fail the job for the worker's shortage
		if delayed != nil {
			delayed(err)
		}
		if retry.Sleep(ctx, time.Second) != nil {
			break
		}
		found, err = Find(ctx, w)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c.Notes = append(c.Notes, found.Notes...)
	switch {
	case err != nil && w.Failed:
		c.Notes = append(c.Notes, err.Error())
	case err != nil:
		c.Outcome, c.Reason, c.Message, c.Result = jobs.OutcomeFailed, entropy.ReasonArtifact, err.Error(), nil
		c.Permanent = errors.Is(err, ErrMissing)
		if spec.ArtifactsOn == jobs.ArtifactsOnSuccess {
			return nil, nil
		}
	}
	c.Artifacts, c.Unmatched = found.Artifacts, found.Unmatched
	return found.Files, nil
}

// keepsArtifacts reports whether a run with this completion keeps its artifacts. A run that was stopped to be rerun does not.
func keepsArtifacts(spec *entropy.JobSpec, c *jobs.Completion) bool {
	switch {
	case c.Outcome == jobs.OutcomeSucceeded:
		return true
	case spec.ArtifactsOn == jobs.ArtifactsOnSuccess:
		return false
	case c.Outcome == jobs.OutcomeStopped:
		return c.Reason == entropy.ReasonCancel || c.Reason == entropy.ReasonDeadline
	}
	return true
}

// SavesCopy reports whether a job's copy of the submitter's directory is saved after a run with this completion.
func SavesCopy(spec *entropy.JobSpec, c *jobs.Completion) bool {
	return keepsArtifacts(spec, c) || c.Outcome == jobs.OutcomeStopped && c.Reason != entropy.ReasonSuperseded && c.Reason != entropy.ReasonCancel
}
