package collect

import (
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// maxCanceled bounds what is kept of a job that is canceled, in bytes: whoever
// cancels it waits for the end.
const maxCanceled = 16 << 20

// Gather adds the files that a run left in the directories of w to its completion, and returns
// where they are. A run that succeeded without what the job asked for has failed,
// and no other attempt would cure that. Of any other run the files are kept beside
// its end, if the job wants them.
//
// An error means that ctx ended. The completion is then as it was, and says nothing of files.
func Gather(ctx context.Context, c *entropy.Completion, spec *entropy.JobSpec, w Wanted) ([]File, error) {
	if !leaves(spec, c) && (!w.Written || !SavesCopy(spec, c)) {
		return nil, nil
	}
	w.Globs, w.Failed = spec.Artifacts, c.Outcome != entropy.OutcomeSucceeded
	if w.Written && !leaves(spec, c) { // the job goes on with these files, so all must be kept
		w.Globs, w.Failed = nil, false
	}
	if c.Reason == entropy.ReasonCancel && !w.Written {
		w.MaxBytes = maxCanceled
	}
	if spec.Cwd != "" {
		w.Since = c.StartedAt.Add(-time.Second) // file systems keep time less finely
	}
	found, err := Find(ctx, w)
	for isShortage(err) && retry.Sleep(ctx, time.Second) == nil { // the files are there, and the job is not to blame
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
		c.Outcome, c.Reason, c.Message, c.Result = entropy.OutcomeFailed, entropy.ReasonArtifact, err.Error(), nil
		c.Permanent = errors.Is(err, ErrMissing)
		if spec.ArtifactsOn == entropy.ArtifactsOnSuccess {
			return nil, nil
		}
	}
	if w.Written {
		markReplaced(found.Artifacts, w.Given)
	}
	c.Artifacts, c.Unmatched = found.Artifacts, found.Unmatched
	return found.Files, nil
}

// leaves reports whether files are kept of a run that ended so. One that was
// stopped only to run again elsewhere leaves none.
func leaves(spec *entropy.JobSpec, c *entropy.Completion) bool {
	switch {
	case c.Outcome == entropy.OutcomeSucceeded:
		return true
	case spec.ArtifactsOn == entropy.ArtifactsOnSuccess:
		return false
	case c.Outcome == entropy.OutcomeStopped:
		return c.Reason == entropy.ReasonCancel || c.Reason == entropy.ReasonDeadline
	}
	return true
}

// SavesCopy reports whether the files of a batch job's copy are kept after a run that ended so.
func SavesCopy(spec *entropy.JobSpec, c *entropy.Completion) bool {
	return leaves(spec, c) || c.Outcome == entropy.OutcomeStopped && c.Reason != entropy.ReasonSuperseded && c.Reason != entropy.ReasonCancel
}

// markReplaced records in each artifact the hash of the given file with the same name.
func markReplaced(artifacts []entropy.Artifact, given []entropy.Input) {
	sums := make(map[string]string, len(given))
	for _, in := range given {
		sums[in.Path] = in.SHA256
	}
	for i := range artifacts {
		artifacts[i].Replaces = sums[artifacts[i].Name]
	}
}
