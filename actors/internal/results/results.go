// Package results turns the artifacts of a job's dependencies into its inputs.
package results

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Service implements the JobResults method of actors.System, which exports it by embedding the Service. It is safe for
// concurrent use.
type Service struct {
	jobs    *jobdir.Directory
	store   content.Store
	cluster Cluster
}

// Cluster provides what a [Service] must know about users and workers.
type Cluster struct {
	Records rights.Records
	User    func(principal string) (core.Principal, bool) // may be nil
	Worker  func(entropy.WorkerID) (entropy.WorkerInfo, bool)
	Now     func() time.Time
}

// New returns a service.
func New(jobs *jobdir.Directory, store content.Store, cluster Cluster) *Service {
	return &Service{jobs, store, cluster}
}

// JobResults implements service.WorkerService.
func (s *Service) JobResults(ctx context.Context, held entropy.Held) (results jobs.JobResults, err error) {
	who := core.PrincipalFrom(ctx)
	j, err := s.jobs.Journal.Job(ctx, held.JobID)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && (!j.Holds(held.AssignmentID) || string(j.Holder(held.AssignmentID)) != who.Name) {
		return results, entropy.Errorf(entropy.CodeSuperseded, "the worker %.64s does not hold the assignment %.64s", who.Name, held.AssignmentID)
	}
	if err != nil {
		return results, err
	}
	return s.awaitResults(ctx, j, held.AssignmentID)
}

func (s *Service) results(ctx context.Context, j *entropy.Job, id entropy.AssignmentID) (results jobs.JobResults, err error) {
	var sources []resultSource
	results, err = s.directoryResults(ctx, j, id)
	for i := 0; i < len(j.Spec.After) && err == nil; i++ {
		d := j.Spec.After[i]
		if d.Into != "" && !slurm.IsResultDir(d.Into) {
			results.Inputs = append(results.Inputs, entropy.Input{Path: d.Into, Dir: true})
			var more []resultSource
			more, err = s.resultSources(ctx, j.TenantName(), d)
			sources = append(sources, more...)
		}
	}
	for i := 0; i < len(sources) && err == nil; i++ {
		if results.Inputs, err = s.appendArtifacts(results.Inputs, sources[i]); err == nil {
			results.Trees, err = s.appendChanges(ctx, results.Trees, sources[i])
		}
	}
	if err != nil {
		return jobs.JobResults{}, err
	}
	return results, nil
}

// resultSource is a job whose files are inputs of another, in the directory dir.
type resultSource struct {
	job   *entropy.Job
	dir   string
	files []entropy.Artifact
}

// Gone returns the error for a dependency whose results no longer exist.
func Gone(d entropy.Dependency) error {
	if slurm.IsResultDir(d.Into) {
		return filesGone(string(d.Job))
	}
	return gone(d.Job)
}

func gone(id entropy.JobID) error {
	return entropy.Errorf(entropy.CodeInvalid, "the results of job %s are an input, but they were deleted or pruned; "+
		"submit that job again, and give the new ID to --input-from", id)
}

// resultSources resolves a dependency to jobs. An array resolves to its members, or to the retries that replace
// them. Another tenant's job counts as missing.
func (s *Service) resultSources(ctx context.Context, tenant string, d entropy.Dependency) (sources []resultSource, err error) {
	defer func() {
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			err = gone(d.Job)
		}
	}()
	source, err := s.jobs.Find(ctx, d.Job)
	if err != nil {
		return nil, err
	}
	if source.TenantName() != tenant {
		return nil, gone(d.Job)
	}
	if source.Array == nil {
		return []resultSource{{source, d.Into, source.Artifacts}}, nil
	}
	if original := source.OriginalArray(); original != source.ID {
		retry := source
		if source, err = s.jobs.Find(ctx, original); err != nil {
			return nil, err
		}
		// Verify the original array. Earlier releases let any user set the label that points to it, and a newer array
		// may have taken its ID after it was pruned.
		if source.Array == nil || source.TenantName() != tenant || rights.Newer(source, retry) {
			return nil, gone(d.Job)
		}
	}
	retries, err := s.jobs.RetriesOf(ctx, source)
	if err != nil {
		return nil, err
	}
	members, err := s.jobs.FollowedMembers(ctx, source, retries, nil)
	preferRetry(members, retries, d.Job)
	if err == nil && d.On != jobs.OnEnd && len(members) < source.Array.Count {
		err = gone(source.ID)
	}
	for i := 0; i < len(members) && err == nil; i++ {
		switch m := members[i]; {
		case m.Current.State == entropy.Succeeded || d.On == jobs.OnEnd && slurm.IsResultDir(d.Into):
			sources = append(sources, resultSource{m.Current, d.Into + "/" + strconv.Itoa(m.Index), m.Current.Artifacts})
		case d.On != jobs.OnEnd:
			err = entropy.Errorf(entropy.CodeInvalid, "the results of array %s are an input, but its member %d is %s", source.ID, m.Index, m.Current.State)
		}
	}
	return sources, err
}

// preferRetry selects the successful members of the given retry array, even if they were retried again later.
func preferRetry(members []jobdir.Member, retries []*entropy.Job, array entropy.JobID) {
	own := make(map[int]*entropy.Job)
	for _, j := range retries {
		if j.Spec.Array != nil && j.Spec.Array.Of == array && j.State == entropy.Succeeded {
			own[j.Spec.Array.Index] = j
		}
	}
	for i, m := range members {
		members[i].Current = cmp.Or(own[m.Index], m.Current)
	}
}

func (s *Service) appendArtifacts(inputs []entropy.Input, source resultSource) ([]entropy.Input, error) {
	j := source.job
	if j.FilesDeletedAt != nil {
		return nil, gone(j.ID)
	}
	if len(inputs)+len(source.files) > jobs.MaxTreeEntries {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the results that the job takes as inputs have more than %d files; "+
			"let the jobs pack theirs into archives", jobs.MaxTreeEntries)
	}
	for _, a := range source.files {
		if len(s.store.Missing([]string{a.SHA256})) > 0 {
			return nil, gone(j.ID)
		}
		inputs = append(inputs, entropy.Input{Path: source.dir + "/" + a.Name, SHA256: a.SHA256, Size: a.Size, Mode: a.Mode})
	}
	return inputs, nil
}

// appendChanges adds the trees in which the nodes of a successful batch job saved their directory.
func (s *Service) appendChanges(ctx context.Context, trees []entropy.Tree, source resultSource) ([]entropy.Tree, error) {
	j, t := source.job, source.job.LastAttempt()
	if !shipped.Is(&j.Spec) || j.State != entropy.Succeeded || t == nil || len(t.Deliveries) == 0 {
		return trees, nil
	}
	if w, _ := s.cluster.Worker(entropy.WorkerID(core.PrincipalFrom(ctx).Name)); w.Level() < jobs.TreeLevel {
		return nil, entropy.Errorf(entropy.CodeConflict, "%s: those of job %s need a newer worker", reasons.TransitWait, shipped.Name(j))
	}
	if err := cmp.Or((&directory{Service: s}).checkArrived(j), checkComplete(j)); err != nil {
		return nil, err
	}
	byRank := func(a, b jobs.FileDelivery) int { return t.Member(a.AssignmentID) - t.Member(b.AssignmentID) }
	for _, d := range slices.SortedFunc(slices.Values(t.Deliveries), byRank) {
		if d.Changes == nil || len(s.store.Missing([]string{d.Changes.SHA256})) > 0 {
			return nil, gone(j.ID)
		}
		files := *d.Changes
		if files.Path = source.dir; t.Member(d.AssignmentID) > 0 {
			files.Path += "/member-" + strconv.Itoa(t.Member(d.AssignmentID))
		}
		trees = append(trees, files)
	}
	return trees, nil
}
