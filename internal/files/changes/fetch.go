package changes

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Observer receives the messages and the progress of a fetch.
type Observer struct {
	Notef func(format string, args ...any)
	// Begin, unless nil, gets the size of the download. It returns a function that is called with each part that arrives.
	Begin func(files int, bytes int64) func(files, bytes int64)
}

// fetcher plans and runs one [Fetch].
type fetcher struct {
	Observer
	service  entropy.Service
	dir      *directory
	projects map[string]map[string]string // the version of each path, by project
	progress func(files, bytes int64)

	downloads []download
	found     bool     // some job has changes
	refused   []string // entries that are not allowed
	missing   error    // the first reason why the fetch is incomplete
}

// Fetch writes the changes of a job, or of an array's members, into dir, and returns the paths that it wrote. It waits
// for files in transit. If some changes are unavailable, it writes the others and returns an error.
func Fetch(ctx context.Context, service entropy.Service, j *entropy.Job, dir string, o Observer) (written []string, _ error) {
	if j.Spec.Project == nil || j.Spec.Batch != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "job %s was not submitted with a project", shipped.Name(j)).
			WithHint("download its artifacts with entropy artifacts get %s", j.ID)
	}
	j, err := awaitCancel(ctx, service, j, o.Notef)
	if err != nil {
		return nil, err
	}
	jobs, err := members(ctx, service, j)
	if err != nil {
		return nil, err
	}
	d, err := openDirectory(dir, j.CreatedAt)
	if err != nil {
		return nil, err
	}
	defer d.root.Close()
	f := &fetcher{Observer: o, service: service, dir: d, projects: map[string]map[string]string{}, progress: func(_, _ int64) {}}
	if !j.State.Terminal() {
		f.lack(notEnded(j))
	} else if j.Array != nil && len(jobs) < j.Array.Count {
		f.Notef("warning: %d of %d members never started or were pruned", j.Array.Count-len(jobs), j.Array.Count)
	}
	for i := 0; i < len(jobs) && err == nil; i++ {
		err = f.planJob(ctx, jobs[i])
	}
	if err == nil {
		err = f.downloadAll(ctx)
	}
	if err = cmp.Or(err, f.missing); err == nil && !f.found {
		f.Notef("job %s has no stored changes: it made none, discarded them, or ran under a release before 0.5.0", shipped.Name(j))
	}
	f.summarize(jobs)
	return d.written, err
}

func notEnded(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "job %s is %s; fetch it again when it has ended", shipped.Name(j), j.State)
}

func openDirectory(dir string, submitted time.Time) (*directory, error) {
	dir, err := filepath.Abs(dir)
	if err = cmp.Or(err, os.MkdirAll(dir, 0o755)); err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	return &directory{root: root, record: readRecord(dir), submitted: submitted.UnixMilli(), dirs: map[string]bool{}}, err
}

// lack records why some changes cannot be fetched. It ignores nil.
func (f *fetcher) lack(err error) {
	if f.missing == nil {
		f.missing = err
	} else if err != nil {
		f.Notef("warning: %v", err)
	}
}

// planJob plans the changes of all of a job's attempts. As in a local rerun, a later attempt's file wins.
func (f *fetcher) planJob(ctx context.Context, j *entropy.Job) error {
	if !j.State.Terminal() {
		f.missing = cmp.Or(f.missing, notEnded(j))
		return nil
	}
	j, err := Await(ctx, f.service, j, f.Notef)
	if err != nil {
		return err
	}
	if f.lack(cmp.Or(j.CheckFiles(), CheckArrived(j))); j.FilesDeletedAt != nil {
		return nil
	}
	writer := map[string]int{} // the last attempt that wrote each path
	for _, t := range slices.Backward(j.Attempts) {
		if t.StartedAt != nil && t.Usage == nil && len(t.Deliveries) == 0 {
			f.Notef("warning: %s", shipped.Unsaved(j, &t))
		}
		byRank := func(a, b entropy.FileDelivery) int { return t.Member(a.AssignmentID) - t.Member(b.AssignmentID) }
		for _, d := range slices.SortedFunc(slices.Values(t.Deliveries), byRank) {
			if d.Problem != "" {
				f.lack(fmt.Errorf("job %s on worker %s: %s", shipped.Name(j), WorkerOf(&t, d.AssignmentID), d.Problem))
			}
			if d.Changes == nil {
				continue
			}
			last := func(name string) bool { writer[name] = max(writer[name], t.Number); return writer[name] == t.Number }
			if err := f.planTree(ctx, j, d.Changes, last); entropy.ErrorCode(err) == entropy.CodeNotFound {
				f.lack(err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// planTree creates the wanted directories of a tree, and plans the downloads of the other entries that are missing.
func (f *fetcher) planTree(ctx context.Context, j *entropy.Job, t *entropy.Tree, wanted func(string) bool) error {
	m, err := f.manifest(ctx, j.ID, t.SHA256)
	if err != nil {
		return err
	}
	given, err := f.project(ctx, j)
	if err != nil {
		return err
	}
	f.found = true
	byBlob := make([][]*change, 1+len(m.Blobs)) // links and empty files come first
	for i := range m.Entries {
		c := &change{Entry: &m.Entries[i], job: shipped.Name(j), ended: j.FinishedAt.UnixMilli(), given: given[m.Entries[i].Path]}
		if j.Spec.RetryOf != "" {
			c.retried = j.CreatedAt.UnixMilli()
		}
		switch {
		case !wanted(c.Path):
		case !allowed(c.Entry):
			f.refused = append(f.refused, c.Path)
		case c.Kind == tree.Dir:
			if f.dir.version(ctx, c.Path) == absent {
				err = cmp.Or(err, f.dir.root.MkdirAll(c.Path, 0o755))
			}
		case f.dir.has(ctx, c):
		case c.Size == 0:
			byBlob[0] = append(byBlob[0], c)
		default:
			byBlob[1+c.Blob] = append(byBlob[1+c.Blob], c)
		}
	}
	for i, b := range slices.Concat([]tree.Blob{{}}, m.Blobs) {
		if len(byBlob[i]) > 0 {
			f.downloads = append(f.downloads, download{j.ID, b, byBlob[i]})
		}
	}
	return err
}

// project returns the version of each path in a job's project.
func (f *fetcher) project(ctx context.Context, j *entropy.Job) (map[string]string, error) {
	sum := j.Spec.Project.SHA256
	if f.projects[sum] == nil {
		m, err := f.manifest(ctx, j.ID, sum)
		if err != nil {
			return nil, err
		}
		f.projects[sum] = make(map[string]string, len(m.Entries))
		for i := range m.Entries {
			f.projects[sum][m.Entries[i].Path] = versionOf(&m.Entries[i])
		}
	}
	return f.projects[sum], nil
}

// summarize saves the record, and reports everything other than new files.
func (f *fetcher) summarize(jobs []*entropy.Job) {
	if err := f.dir.record.save(); err != nil {
		f.Notef("warning: cannot record the fetch, so later results may not replace these: %v", err)
	}
	var failed, repeated []string
	for _, j := range jobs {
		if j.State.Terminal() && j.State != entropy.Succeeded {
			failed = append(failed, shipped.Name(j))
		}
		if t := j.LastAttempt(); t != nil && len(j.Deliveries()) > len(t.Deliveries) {
			repeated = append(repeated, shipped.Name(j))
		}
	}
	list := func(format string, names []string) {
		if len(names) > 0 {
			f.Notef(format, human.Some(names, 5))
		}
	}
	list("warning: job %s did not succeed, so its files may be incomplete", failed)
	list("job %s had several attempts; each file is from the last one that wrote it", repeated)
	list("replaced %s", f.dir.replaced)
	list("moved earlier results to %s", f.dir.moved)
	list("warning: files that you or another job changed were kept; this job's versions are %s", f.dir.aside)
	list("warning: skipped what leads into .git or outside the directory: %s", f.refused)
}
