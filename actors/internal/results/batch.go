package results

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// A directory collects the files that a job starts with when it runs in a copy of the submitter's directory.
type directory struct {
	*Service
	job     *entropy.Job
	merge   shipped.Merge
	start   shipped.Start
	earlier []string // hashes of the directory snapshots that were uploaded with the job's dependencies
}

// directoryResults returns the tree that a batch or --here job starts with: its project, with the changes of an earlier
// attempt or else those of its dependencies.
func (s *Service) directoryResults(ctx context.Context, j *entropy.Job, id entropy.AssignmentID) (results jobs.JobResults, err error) {
	assignment := j.AssignmentOf(id)
	if !shipped.HasPredecessors(&assignment) {
		return results, nil
	}
	if len(j.Edits) > 0 { // the attempt runs the spec with which it was assigned
		j = j.Clone()
		j.Spec = *j.LiveSpec()
	}
	d := &directory{Service: s, job: j}
	d.merge.Store = d
	if err = d.load(ctx); err == nil && len(d.start.Entries) > 0 {
		d.start.InCopy = true
		d.noteUnfinished()
		d.start.Tree, err = d.startTree(ctx)
	}
	if err == nil {
		results.Directory, err = json.Marshal(d.start)
	}
	return results, err
}

func (d *directory) load(ctx context.Context) (err error) {
	if err := d.checkArrived(d.job); err != nil {
		return err
	}
	saved := d.lastSaved(d.job)
	if saved != nil {
		err = d.merge.AddAttempt(ctx, d.job, saved, false)
	} else {
		d.merge.Skip(d.job.Parent()) // the job's snapshot already has the parent's files, so merge them only for a dependency
		err = cmp.Or(d.addDependencies(ctx), d.addRetried(ctx, d.job))
	}
	if err != nil {
		return err
	}
	state := d.merge.Result()
	state.Conflicts = append(d.start.Conflicts, state.Conflicts...)
	d.start.State, d.start.Notes = state, append(d.start.Notes, d.merge.Notes...)
	if old := d.job.SpecOf(saved).Project; old != nil && old.SHA256 != d.job.Spec.Project.SHA256 { // an edit has replaced the project
		d.earlier = append(d.earlier, old.SHA256)
		return d.yieldToProject()
	}
	if saved == nil && d.job.Spec.Project != nil {
		return d.yieldToProject()
	}
	return nil
}

func (d *directory) addDependencies(ctx context.Context) error {
	var unseen *entropy.Job // a dependency that changed the submitter's directory after this job's snapshot was taken
	from, err := shipped.Inherited(ctx, d.Job, d.job)
	if err != nil {
		return err
	}
	for _, dependency := range from {
		jobs, err := d.Jobs(ctx, dependency)
		if err != nil {
			return err
		}
		for _, up := range jobs {
			if shipped.RanInPlace(up) && up.FinishedAt != nil && up.FinishedAt.After(d.job.CreatedAt) {
				unseen, d.start.InPlace = up, true
			}
			if err := d.addDependency(ctx, dependency, up); err != nil {
				return err
			}
		}
	}
	if unseen != nil && (d.start.InCopy || dirid.ModeOf(&d.job.Spec) == dirid.InCopy) {
		return entropy.Errorf(entropy.CodeInvalid, "job %s ran in the directory itself, so a copy lacks its files; "+
			"fetch the other dependencies with entropy fetch, and submit this job again", shipped.Name(unseen))
	}
	return nil
}

func (d *directory) addDependency(ctx context.Context, dependency entropy.Dependency, up *entropy.Job) error {
	switch {
	case d.job.Spec.Here != nil && up.Spec.Project == nil:
		return nil
	case up.FilesDeletedAt != nil:
		return d.gone(ctx, dependency.Job)
	}
	if p := up.SpecOf(up.LastAttempt()).Project; p != nil && up.Parent() == "" && !d.predatesEdit(up) && !slices.Contains(d.earlier, p.SHA256) {
		d.earlier = append(d.earlier, p.SHA256)
	}
	saved, _ := shipped.LastSaved(up)
	d.start.InCopy = d.start.InCopy || saved != nil
	return cmp.Or(checkComplete(up), d.merge.Add(ctx, up, up.ID != dependency.Job), d.reportRetries(ctx, dependency, up))
}

// predatesEdit reports whether a dependency ran a snapshot that an edit sent after this job's own was taken.
func (d *directory) predatesEdit(up *entropy.Job) bool {
	edits := up.Edits
	if t := up.LastAttempt(); t != nil {
		edits = edits[:min(t.Edits, len(edits))]
	}
	at := projectEditedAt(edits)
	return at.After(d.job.CreatedAt) && at.After(projectEditedAt(d.job.Edits))
}

// projectEditedAt returns the time of the last edit that sent a project, or the zero time.
func projectEditedAt(edits []jobs.SpecEdit) time.Time {
	for i := range slices.Backward(edits) {
		if edits[i].Change.Set.Project != nil {
			return edits[i].At
		}
	}
	return time.Time{}
}

// reportRetries reports a conflict if a dependency was retried while the job waited. For a batch job, earlier retries
// need no report, because sbatch added them as dependencies.
func (d *directory) reportRetries(ctx context.Context, dependency entropy.Dependency, up *entropy.Job) error {
	if up.ID != dependency.Job || up.FinishedAt == nil {
		return nil
	}
	since := d.job.CreatedAt.Add(time.Millisecond) // start just after the job's creation, to exclude the members of its own array
	if up.FinishedAt.After(since) || d.job.Spec.RetryOf != "" || d.job.Spec.Here != nil {
		since = *up.FinishedAt
	}
	retries, err := reruns.Since(ctx, d.jobs.Journal, up, since)
	for _, id := range retries {
		if !slices.ContainsFunc(d.job.Spec.After, func(x entropy.Dependency) bool { return x.Job == id }) {
			d.start.Conflicts = append(d.start.Conflicts, fmt.Sprintf(
				"conflict: job %s has the files of job %s, and not those of its retry %s; submit it again to get them", shipped.Name(d.job), shipped.Name(up), id))
			break
		}
	}
	return err
}

// addRetried adds the files that were written by the job that j resumes.
func (d *directory) addRetried(ctx context.Context, j *entropy.Job) error {
	if !shipped.Resumes(j) {
		return nil
	}
	old, err := d.jobs.Find(ctx, j.Spec.RetryOf)
	switch {
	case err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound:
		return err
	case err != nil || old.TenantName() != d.job.TenantName() || old.Number >= j.Number || old.FilesDeletedAt != nil || d.expired(old):
		d.start.Notes = append(d.start.Notes, "the files of the job that this one retries were deleted, so it starts without them")
		return nil
	}
	if ok, err := d.mayInherit(ctx, old); !ok {
		return err
	}
	if err := d.checkArrived(old); err != nil {
		return err
	}
	if saved := d.lastSaved(old); saved == nil {
		return d.addRetried(ctx, old)
	}
	if p := old.SpecOf(old.LastAttempt()).Project; p != nil { // a retry can have a new project
		d.earlier = append(d.earlier, p.SHA256)
	}
	return d.merge.Add(ctx, old, false)
}

// lastSaved returns the attempt whose saved files the job's next run starts from, or nil. It also records in d.start
// whether the job ran in place or in a copy.
func (d *directory) lastSaved(j *entropy.Job) *entropy.Attempt {
	saved, lost := shipped.LastSaved(j)
	if saved != nil {
		d.start.SavedAt, d.start.InCopy = *saved.EndedAt, true
	}
	if lost != nil {
		d.start.Lost = cmp.Or(d.start.Lost, shipped.Unsaved(j, lost))
	}
	d.start.InPlace = d.start.InPlace || shipped.RanInPlace(j)
	return saved
}

// yieldToProject gives precedence to the project, the snapshot of the submitter's directory. It drops earlier jobs'
// changes to files that the submitter has also changed. Changes that the project already contains are kept, to preserve
// their history and modification times.
func (d *directory) yieldToProject() error {
	manifest, err := tree.Stored(d.store, d.job.Spec.Project.SHA256)
	if err != nil {
		return err
	}
	project := shipped.Index{}
	project.AddTree(manifest)
	executable := map[string]bool{}
	for _, e := range manifest.Entries {
		executable[e.Path] = e.Mode&0o100 != 0
	}
	var changed []string
	var unseen []shipped.Entry
	emptied := map[string]bool{} // the directories of declined files
	declined := shipped.Declined(&d.job.Spec)
	d.start.Entries = slices.DeleteFunc(d.start.Entries, func(e shipped.Entry) bool {
		own := project[e.Path]
		switch {
		case declined(&e):
			for dir := path.Dir(e.Path); dir != "."; dir = path.Dir(dir) {
				emptied[dir] = project[dir] == nil
			}
		case own != nil && own.Version() == e.Version(): // same content: drop the entry only if the submitter made the file executable
			return e.Source != nil && executable[e.Path] && e.Source.Perm()&0o100 == 0
		case own == nil || e.Supersedes(own):
			return false
		case e.Source != nil:
			unseen = append(unseen, e)
			return true
		}
		text := fmt.Sprintf("%s (job %s)", e.Path, e.Writer)
		if own == nil {
			text += ", which is absent because you deleted or ignore it"
		}
		changed = append(changed, text)
		return true
	})
	d.dropEmptied(emptied)
	if len(changed) > 0 {
		d.start.Notes = append(d.start.Notes, "the submitted version is used, and not that of an earlier job, for "+human.Some(changed, 5))
	}
	d.reportUnseen(unseen)
	d.reportDeleted(project)
	return nil
}

// dropEmptied removes the given directories from the job's start, except those that still hold a file. The submitter has
// deleted them, and a program may take an existing directory for finished work.
func (d *directory) dropEmptied(dirs map[string]bool) {
	for i := 0; i < len(d.start.Entries) && len(dirs) > 0; i++ {
		if e := &d.start.Entries[i]; e.Kind != tree.Dir && e.Kind != shipped.Gone {
			for dir := path.Dir(e.Path); dir != "."; dir = path.Dir(dir) {
				delete(dirs, dir)
			}
		}
	}
	d.start.Entries = slices.DeleteFunc(d.start.Entries, func(e shipped.Entry) bool {
		dropped := false
		for dir := e.Path; e.Kind == tree.Dir && dir != "." && !dropped; dir = path.Dir(dir) {
			dropped = dirs[dir]
		}
		return dropped
	})
}

// reportDeleted reports a conflict for files that a job changed and the submitter deleted without fetching.
func (d *directory) reportDeleted(project shipped.Index) {
	earlier := shipped.Index{}
	for _, sum := range d.earlier {
		if sum == d.job.Spec.Project.SHA256 {
			continue
		}
		if manifest, err := tree.Stored(d.store, sum); err == nil { // ignore errors: the manifest is needed only for this warning
			earlier.AddTree(manifest)
		}
	}
	var names []string
	for _, e := range d.start.Entries {
		if e.Kind == tree.File && earlier[e.Path] != nil && project[e.Path] == nil {
			names = append(names, fmt.Sprintf("%s (job %s)", e.Path, e.Writer))
		}
	}
	if len(names) > 0 {
		d.start.Conflicts = append(d.start.Conflicts, fmt.Sprintf(
			"conflict: job %s gets %s, which the submitted directory no longer has; to start without a job's file, fetch it and then delete it",
			shipped.Name(d.job), human.Some(names, 5)))
	}
}

// reportUnseen reports a conflict for files of earlier jobs that the submitter's own versions replace. The submitter
// may never have seen the jobs' versions, so those are kept under other paths.
func (d *directory) reportUnseen(files []shipped.Entry) {
	if len(files) == 0 {
		return
	}
	names := make([]string, len(files))
	for i := range files {
		names[i] = fmt.Sprintf("%s (job %s)", files[i].Path, files[i].Writer)
		files[i] = files[i].SetAside()
	}
	d.start.Conflicts = append(d.start.Conflicts, fmt.Sprintf("conflict: in job %s, the submitted version is used, and not that of an earlier job, for %s; see %s",
		shipped.Name(d.job), human.Some(names, 5), files[0].Path))
	taken := map[string]bool{}
	for i := range d.start.Entries {
		taken[d.start.Entries[i].Path] = true
	}
	d.start.Entries = append(d.start.Entries, slices.DeleteFunc(files, func(e shipped.Entry) bool { return taken[e.Path] })...)
}

// Job implements shipped.Store.
func (d *directory) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return d.jobs.Find(ctx, id)
}

// Jobs implements shipped.Store.
func (d *directory) Jobs(ctx context.Context, dependency entropy.Dependency) (jobs []*entropy.Job, err error) {
	if up, err := d.jobs.Find(ctx, dependency.Job); err == nil && up.TenantName() == d.job.TenantName() {
		if ok, err := d.mayInherit(ctx, up); !ok {
			return nil, err
		}
	} else if err == nil && d.job.Spec.Here != nil {
		d.notef("job %s belongs to another tenant, so this job starts without its files", dependency.Job)
		return nil, nil
	}
	sources, err := d.resultSources(ctx, d.job.TenantName(), dependency)
	if entropy.ErrorCode(err) == entropy.CodeInvalid {
		d.noteDeleted(string(dependency.Job))
		return nil, d.gone(ctx, dependency.Job)
	}
	for i := 0; i < len(sources) && err == nil; i++ {
		jobs, err = d.appendJob(ctx, jobs, sources[i].job)
	}
	if err != nil {
		return nil, err
	}
	return jobs, nil
}

// appendJob adds j to a list if the job inherits its files.
func (d *directory) appendJob(ctx context.Context, jobs []*entropy.Job, j *entropy.Job) ([]*entropy.Job, error) {
	ok, err := d.mayInherit(ctx, j) // the retry of a member can have another owner than its array
	if ok && j.State != entropy.Succeeded {
		j, err = d.jobs.Find(ctx, j.ID) // reread the job, because a listing omits earlier attempts
	}
	if !ok || err != nil {
		return jobs, err
	}
	if j.FilesDeletedAt != nil && j.Spec.Project != nil {
		d.noteDeleted(shipped.Name(j))
	}
	return append(jobs, j), d.checkArrived(j)
}

// Open implements shipped.Store.
func (d *directory) Open(ctx context.Context, file *shipped.Source) (io.ReadCloser, error) {
	r, _, err := d.store.Open(file.SHA256)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		err = d.gone(ctx, file.Job)
	}
	return r, err
}

// gone is like [Gone], but its message refers to the job by its number.
func (d *directory) gone(ctx context.Context, id entropy.JobID) error {
	if r, _, err := d.store.Open(tree.Sum(nil)); err == nil {
		r.Close()
	} else if entropy.ErrorCode(err) == entropy.CodeUnavailable { // the store's volume is not mounted, so nothing is known to be gone
		return err
	}
	name := string(id)
	if j, err := d.jobs.Find(ctx, id); err == nil && j.TenantName() == d.job.TenantName() {
		name = shipped.Name(j)
	}
	return filesGone(name)
}

func filesGone(job string) error {
	return entropy.Errorf(entropy.CodeInvalid, "it needs the files of job %s, which were deleted or pruned; "+
		"submit both jobs again, or only this one without the dependency if you have fetched the files", job)
}
