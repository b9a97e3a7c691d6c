package results

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// noteUnfinished warns of the files that the job inherits from unsuccessful jobs, unless it is made to continue
// their work, as a batch job is.
func (d *directory) noteUnfinished() {
	if d.job.Spec.Checkpoint != nil || d.job.Spec.Actor || d.job.Spec.Batch != nil || shipped.Resumes(d.job) {
		return
	}
	var names []string
	for i := range d.start.Entries {
		if e := &d.start.Entries[i]; e.Failed && e.Kind == tree.File && shipped.FolderOf(e.Path) == "" && !shipped.IsCache(e.Path) {
			names = append(names, fmt.Sprintf("%s (job %s)", e.Path, e.Job()))
		}
	}
	if len(names) > 0 {
		d.notef("it starts with files that may be half written, because their job did not succeed: %s", human.Some(names, 5))
	}
}

func (d *directory) startTree(ctx context.Context) ([]byte, error) {
	checked := map[string]bool{"": true}
	for _, e := range d.start.Entries {
		sum := e.Blob().SHA256
		if !checked[sum] && len(d.store.Missing([]string{sum})) > 0 {
			return nil, d.gone(ctx, e.Source.Job)
		}
		checked[sum] = true
	}
	project := d.job.Spec.Project
	m, err := tree.Stored(d.store, project.SHA256)
	if err == nil && project.Times != "" {
		err = d.readBlob(project.Times, func(r io.Reader) error {
			times, err := io.ReadAll(io.LimitReader(r, tree.MaxManifest))
			if err != nil {
				return err
			}
			return m.SetTimes(times, time.Unix(0, math.MaxInt64)) // the worker adjusts times in the future
		})
	}
	if err == nil {
		dateBefore(d.start.Entries, d.firstEdit(m))
		m, err = d.start.Apply(m)
	}
	if err != nil {
		return nil, err
	}
	return append(m.Encode(), m.EncodeTimes()...), nil
}

// firstEdit returns the time of the oldest edit in the project that a predecessor did not see, or math.MaxInt64.
func (d *directory) firstEdit(project *tree.Manifest) int64 {
	own := map[string]*tree.Entry{}
	for i := range project.Entries {
		own[project.Entries[i].Path] = &project.Entries[i]
	}
	for i := range d.start.Entries {
		delete(own, d.start.Entries[i].Path)
	}
	first := int64(math.MaxInt64)
	for _, sum := range d.earlier {
		if sum == d.job.Spec.Project.SHA256 {
			continue
		}
		earlier, err := tree.Stored(d.store, sum)
		if err != nil {
			d.notef("an earlier job's project cannot be read, so its results may look newer than your edits")
			continue
		}
		for _, old := range earlier.Entries {
			if e := own[old.Path]; e != nil && e.SHA256 != old.SHA256 && e.Modified != 0 {
				first = min(first, e.Modified)
			}
		}
	}
	return first
}

// dateBefore moves modification times to before an edit, in their order, so that make rebuilds what depends on the edit.
// The job passes these times on to its own dependents.
func dateBefore(entries []shipped.Entry, edit int64) {
	moved := map[int64]int64{}
	for i := range entries {
		moved[entries[i].Modified] = entries[i].Modified
	}
	for _, t := range slices.Backward(slices.Sorted(maps.Keys(moved))) {
		if t < edit {
			break
		}
		edit -= int64(time.Microsecond)
		moved[t] = edit
	}
	for i := range entries {
		entries[i].Modified = moved[entries[i].Modified]
	}
}

func (d *directory) readBlob(sum string, use func(io.Reader) error) error {
	r, _, err := d.store.Open(sum)
	if err != nil {
		return err
	}
	defer r.Close()
	return use(r)
}

// mayInherit reports whether the job may start with the files of another job of its tenant. A --here job takes only
// those of its owner and directory, and a batch job only those of batch jobs, because other changes are private.
func (d *directory) mayInherit(ctx context.Context, up *entropy.Job) (bool, error) {
	if d.job.Spec.Here == nil {
		return up.Spec.Batch != nil, nil
	}
	if !shipped.SameDirectory(&d.job.Spec, &up.Spec) {
		return false, nil
	}
	same, err := d.sameOwner(ctx, up)
	if err == nil && !same {
		d.notef("job %s belongs to another user, so this job starts without its files", shipped.Name(up))
	}
	return same, err
}

// sameOwner also tells a user from a removed one with the same name.
func (d *directory) sameOwner(ctx context.Context, up *entropy.Job) (bool, error) {
	if up.Principal != d.job.Principal || d.cluster.User == nil {
		return up.Principal == d.job.Principal, nil
	}
	who, ok := d.cluster.User(up.Principal)
	if !ok || who.Since.IsZero() {
		return true, nil
	}
	up, err := rights.Submitted(ctx, d.cluster.Records, up)
	return err == nil && up.CreatedAt.Before(who.Since) == d.job.CreatedAt.Before(who.Since), err
}

// maxNotes bounds the notes about single jobs, which may be the members of a large array.
const maxNotes = 8

func (d *directory) notef(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(d.start.Notes) < maxNotes && !slices.Contains(d.start.Notes, text) {
		d.start.Notes = append(d.start.Notes, text)
	}
}

// noteDeleted reports the missing files of an indirect dependency. Those of a direct one fail the job.
func (d *directory) noteDeleted(job string) {
	if d.job.Spec.Here != nil {
		d.notef("the files of job %s were deleted, so this job starts without them", job)
	}
}

// expired reports whether retention has removed the changes that a job saved last.
func (d *directory) expired(j *entropy.Job) bool {
	saved, _ := shipped.LastSaved(j)
	return saved != nil && slices.ContainsFunc(saved.Deliveries, func(f jobs.FileDelivery) bool {
		return f.Changes != nil && len(d.store.Missing([]string{f.Changes.SHA256})) > 0
	})
}

// checkComplete returns an error if a dependency succeeded, but not all of its changes were stored.
func checkComplete(up *entropy.Job) error {
	if t := up.LastAttempt(); t != nil && up.State == entropy.Succeeded {
		for _, files := range t.Deliveries {
			if files.Pending { // checkArrived has given up
				return entropy.Errorf(entropy.CodeInvalid, "it needs the files of job %s, which worker %s has not sent; "+
					"start that worker and retry this job, or submit both jobs again", shipped.Name(up), shipped.WorkerOf(t, files.AssignmentID))
			}
			if files.Problem != "" {
				return entropy.Errorf(entropy.CodeInvalid, "it needs the files of job %s, but %s", shipped.Name(up), files.Problem)
			}
		}
	}
	return nil
}
