package changes

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// maxRecent limits the jobs, and the members of each array, that [Directory.Unfetched] looks up.
const maxRecent = 4

// Submitted records that a batch or --here job was submitted from the directory, at a time by this host's clock.
func (d *Directory) Submitted(id entropy.JobID, spec *entropy.JobSpec, at time.Time) {
	d.record.submit(id, at.UnixMilli())
	for _, up := range predecessors(spec) { // their files come with this job's
		d.record.settle(up)
	}
}

// Unfetched returns recent jobs of the directory, other than the given one, that have ended with changes that were neither
// fetched nor passed on. It returns each job only once, and skips those that it cannot look up.
func (d *Directory) Unfetched(ctx context.Context, service entropy.Service, except entropy.JobID) (jobs []*entropy.Job) {
	open := slices.DeleteFunc(slices.Clone(d.record.jobs), func(id entropy.JobID) bool { return id == except || d.record.settled[id] })
	for _, id := range open[max(0, len(open)-maxRecent):] {
		j, err := service.Job(ctx, id)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			d.record.settle(id)
		}
		if err != nil || !j.State.Terminal() {
			continue
		}
		if d.record.settle(id); !d.lacks(ctx, service, j) {
			continue
		}
		if own, _ := IsOwnJob(ctx, service, j); own {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// lacks reports whether a job has a stored file that was not fetched, or files that are slow to arrive.
func (d *Directory) lacks(ctx context.Context, service entropy.Service, j *entropy.Job) bool {
	if j.Array != nil {
		page, err := service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Array: j.ID, Limit: maxRecent})
		return err == nil && slices.ContainsFunc(page.Jobs, func(m *entropy.Job) bool { return m.Array == nil && d.lacks(ctx, service, m) })
	}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	j, err := Await(brief, service, j, func(string, ...any) {})
	if err != nil {
		return true
	}
	return j.FilesDeletedAt == nil && slices.ContainsFunc(j.Deliveries(), func(sent jobs.FileDelivery) bool {
		if sent.Changes == nil || sent.Recovered {
			return sent.Pending
		}
		m, err := newRemote(service, nil).reader(ctx).Manifest(j.ID, sent.Changes.SHA256)
		return err == nil && slices.ContainsFunc(m.Entries, func(e tree.Entry) bool { return e.Kind == tree.File && d.record.latest[e.Path].version != e.SHA256 })
	})
}

// submittedAt returns when a job, its array or the job that it retries was submitted from the directory, or else 0.
func (r *record) submittedAt(j *entropy.Job) int64 {
	return cmp.Or(r.submitted[j.ID], r.submitted[cmp.Or(j.Spec.Array, new(entropy.ArrayMember)).Of], r.submitted[j.Spec.RetryOf])
}

// leftOver reports whether a local file was neither shipped nor fetched, and is older than the submission, like the
// ignored output of a local run. A modification time can mislead, so such a file must be kept when it is replaced.
func (d *Directory) leftOver(name string) bool {
	if _, known := d.record.latest[name]; known || d.sent == 0 || d.shipped[name] || shipped.FolderOf(name) != "" {
		return false
	}
	info, err := d.root.Lstat(name)
	return err == nil && !info.IsDir() && info.ModTime().UnixMilli() < d.sent
}
