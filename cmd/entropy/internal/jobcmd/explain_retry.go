package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// maxTraced bounds the dependencies that explain looks up for one job.
const maxTraced = 200

// improveFixes makes the commands that an explanation suggests more specific. In particular, a plain retry would fail
// at once if one of the job's dependencies has not succeeded, so improveFixes suggests retrying that dependency
// instead. If array is not nil, the job is a member that was chosen to represent that array.
func improveFixes(ctx context.Context, a *cli.App, service cli.Client, x *entropy.Explanation, array *entropy.Job) {
	if !slices.ContainsFunc(x.Causes, func(c jobs.Hurdle) bool { return c.Fix != "" }) {
		return
	}
	j, err := service.Job(ctx, x.JobID)
	if err != nil {
		return
	}
	t := &tracer{service: service, runs: reruns.NewIndex(service), seen: map[entropy.JobID]bool{}}
	t.ref = func(j *entropy.Job) string { return cli.ExactJobRef(ctx, service, j) }
	if a.Global.Output != cli.OutputText { // machine-readable output keeps the IDs, which the API also accepts
		t.ref = func(j *entropy.Job) string { return string(j.ID) }
	} else {
		nameDependencies(ctx, service, x, j)
	}
	if j.ActorHeld() {
		x.Notes = append(x.Notes, "see its last error and waiting messages: entropy job "+t.ref(j))
	}
	subject := j
	if array != nil && reruns.Unsuccessful(array) {
		subject = array
	}
	for i := range x.Causes {
		c := &x.Causes[i]
		if c.Code == jobs.HurdleFailed || c.Code == jobs.HurdleCanceled {
			x.Notes = append(x.Notes, t.improveRetry(ctx, c, j, subject)...)
		}
		if c.Code == jobs.HurdleDependency && c.Fix != "" {
			if up := awaited(ctx, service, j); up != nil {
				c.Fix = "entropy explain " + t.ref(up)
			}
		}
		if flags, ok := strings.CutPrefix(c.Fix, reasons.EditCommand.String()+string(j.ID)+" "); ok {
			c.Fix = "entropy edit " + t.ref(cmp.Or(array, j)) + " " + flags
		}
		if words := strings.Split(c.Fix, " "); (len(words) == 3 || slices.Contains(words, "--resume")) && words[len(words)-1] == string(j.ID) { // entropy VERB JOB
			c.Fix = strings.TrimSuffix(c.Fix, string(j.ID)) + t.ref(j)
		}
	}
}

// nameDependencies replaces the generated IDs of j's dependencies in an explanation by their numbers and names.
func nameDependencies(ctx context.Context, service cli.Client, x *entropy.Explanation, j *entropy.Job) {
	for i := range x.Causes {
		c := &x.Causes[i]
		for _, d := range j.Spec.After {
			if !joblabel.Mentions(c.Text, string(d.Job)) {
				continue
			}
			if up, err := service.Job(ctx, d.Job); err == nil && up.Number != 0 {
				c.Text = joblabel.Replace(c.Text, string(d.Job), up.Number, up.Spec.Name)
			}
		}
	}
}

// numberAndName describes a job, as in "17 (train)".
func numberAndName(j *entropy.Job) string { return joblabel.Of(string(j.ID), j.Number, j.Spec.Name) }

// improveRetry rewrites c.Fix, the command suggested for the failed or canceled job j, and returns notes for the user.
// The subject argument is what the user should retry: either j or its array.
func (t *tracer) improveRetry(ctx context.Context, c *jobs.Hurdle, j, subject *entropy.Job) (notes []string) {
	if subject != j && reasons.RetryCommand.In(c.Fix) {
		c.Fix = strings.TrimSuffix(c.Fix, string(j.ID)) + "--dependents " + t.ref(subject)
	}
	if again := t.current(ctx, j); again.ID != j.ID && subject.Array == nil {
		c.Fix, notes = "entropy explain "+t.ref(again), append(notes, "it has been retried as job "+t.ref(again))
	} else if fix := t.fix(ctx, subject); fix != "" {
		c.Fix = fix
	} else if j.Reason == entropy.ReasonTimeout && j.Spec.RunTimeout > 0 && len(j.Checkpoints) == 0 { // a retry would time out again
		c.Fix = fmt.Sprintf("entropy retry --dependents %s --run-timeout %ds", t.ref(subject), int64(math.Ceil(2*j.Spec.RunTimeout.D().Seconds())))
	} else if lostDirectory(j) {
		c.Fix = "" // the cause's text already includes the fix
	} else if j.Reason == entropy.ReasonExit {
		notes = append(notes, "its output may show the cause: entropy logs "+t.ref(j))
	}
	return notes
}

// lostDirectory reports whether a batch job failed because its working directory is no longer available, in which case
// a retry would fail too. Either the files that it should inherit from its dependencies are gone, or it ran in another
// job's temporary directory, which was deleted when that job's attempt ended. The second case can be recognized only
// from the text of the worker's message.
func lostDirectory(j *entropy.Job) bool {
	if shipped.Is(&j.Spec) {
		return j.Reason == entropy.ReasonArtifact && j.ExitCode == nil && j.Signal == "" // it could not get its dependencies' files
	}
	return j.Spec.Batch != nil && (reasons.Orphaned.In(j.Message) || j.Parent() != "" && reasons.NoDirectory.In(j.Message))
}

// awaited returns the first dependency of j that has not finished, or nil.
func awaited(ctx context.Context, service cli.Client, j *entropy.Job) *entropy.Job {
	for _, d := range j.Spec.After[:min(len(j.Spec.After), maxTraced)] {
		if up, err := service.Job(ctx, d.Job); err == nil && !up.State.Terminal() {
			return up
		}
	}
	return nil
}

// tracer follows failed dependencies back to the jobs that caused the failure.
type tracer struct {
	service cli.Client
	ref     func(*entropy.Job) string
	seen    map[entropy.JobID]bool
	roots   []string // jobs to retry
	runs    *reruns.Index
	running []string // the roots that are arrays and have not finished
}

// current returns the retry that supersedes an unsuccessful job or array. It returns j if there is no retry or the
// lookup fails.
func (t *tracer) current(ctx context.Context, j *entropy.Job) *entropy.Job {
	if !reruns.Unsuccessful(j) {
		return j
	}
	if id, err := t.runs.Follow(ctx, j); err == nil && id != j.ID {
		if current, err := t.service.Job(ctx, id); err == nil {
			return current
		}
	}
	return j
}

// fix returns the command that makes j run again, or "" if a plain retry is enough.
func (t *tracer) fix(ctx context.Context, j *entropy.Job) string {
	switch stuck := t.trace(ctx, j); {
	case stuck != nil:
		return "entropy clone " + t.ref(stuck) + " --after ''"
	case len(t.roots) == 0 || t.roots[0] == t.ref(j) && j.Reason != entropy.ReasonDependency && len(t.running) == 0:
		return ""
	case len(t.running) > 0:
		return "entropy wait " + strings.Join(t.running, " ") + "; entropy retry --dependents " + strings.Join(t.roots, " ")
	}
	return "entropy retry --dependents " + strings.Join(t.roots, " ")
}

// trace follows j's unsuccessful dependencies back to the jobs that failed first, and adds those to t.roots. If it
// meets a job that no retry can make run, it returns that job. This happens if the job's dependency no longer exists,
// or if the job was canceled, because "retry --dependents" skips canceled jobs.
func (t *tracer) trace(ctx context.Context, j *entropy.Job) (stuck *entropy.Job) {
	root := true
	for _, d := range jobs.SubmittedDependencies(j.Spec.After) {
		if !d.NeedsSuccess() || len(t.seen) >= maxTraced {
			continue
		}
		up, err := t.service.Job(ctx, d.Job)
		if err == nil {
			up = t.current(ctx, up)
		}
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
			return j
		case err != nil || !reruns.Unsuccessful(up):
			continue
		case j.State == entropy.Canceled:
			return j
		}
		if root = false; !t.seen[up.ID] {
			t.seen[up.ID] = true
			if stuck = t.trace(ctx, up); stuck != nil {
				return stuck
			}
		}
	}
	if root && reruns.Unsuccessful(j) {
		t.roots = append(t.roots, t.ref(j))
		if !j.State.Terminal() {
			t.running = append(t.running, t.ref(j))
		}
	}
	return nil
}
