package results

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// batchMerge gives a batch job in a copy the files that a shared directory would hold after its
// dependencies: for each name, the version that was written last. Each job's files include those
// that it got this way, so that they pass down a chain.
type batchMerge struct {
	service *Service
	files   map[entropy.JobID]map[string]entropy.Artifact
	sources map[entropy.JobID][]resultSource
}

// mergedResults returns the files that the worker merges into a batch job's copy.
func (s *Service) mergedResults(ctx context.Context, j *entropy.Job) ([]resultSource, error) {
	m := batchMerge{s, map[entropy.JobID]map[string]entropy.Artifact{}, map[entropy.JobID][]resultSource{}}
	sources, err := m.sourcesOf(ctx, j)
	if err != nil || len(sources) == 0 {
		return nil, err
	}
	shipped, err := s.shippedFiles(j)
	if err != nil {
		return nil, err
	}
	latest := map[string]*entropy.Job{}
	for _, source := range sources {
		for _, a := range source.files {
			other := latest[a.Name]
			switch sum, has := shipped[a.Name]; {
			case has && sum != a.Replaces: // the user has changed or fetched it since
			case other == nil:
				latest[a.Name] = source.job
			case m.files[other.ID][a.Name].SHA256 != a.SHA256 &&
				endedAfter(m.writer(ctx, source.job, a), m.writer(ctx, other, m.files[other.ID][a.Name])):
				latest[a.Name] = source.job
			}
		}
	}
	merged := slices.Clone(sources)
	for i, source := range merged {
		merged[i].files = slices.DeleteFunc(slices.Clone(source.files), func(a entropy.Artifact) bool { return latest[a.Name] != source.job })
	}
	return merged, nil
}

// sourcesOf returns the dependencies whose files a job gets, also those that did not succeed.
func (m *batchMerge) sourcesOf(ctx context.Context, j *entropy.Job) (all []resultSource, err error) {
	if known, ok := m.sources[j.ID]; ok {
		return known, nil
	}
	for _, d := range j.Spec.After {
		if slurm.ResultDepth(d.Into) == 0 {
			continue
		}
		sources, err := m.service.resultSources(ctx, j.TenantName(), d)
		if err != nil {
			return nil, err
		}
		all = append(all, sources...)
	}
	for i := range all {
		source := &all[i]
		if source.job.State != entropy.Succeeded {
			if source.job, err = m.service.jobs.Find(ctx, source.job.ID); err != nil { // a listing has no attempts
				return nil, err
			}
			if last := source.job.LastAttempt(); last != nil {
				source.files = last.Artifacts
			}
		}
		byName := make(map[string]entropy.Artifact, len(source.files))
		for _, a := range source.files {
			byName[a.Name] = a
		}
		m.files[source.job.ID] = byName
	}
	m.sources[j.ID] = all
	return all, nil
}

// writer returns the job that wrote a file of j: j itself, or the earliest dependency that had it.
func (m *batchMerge) writer(ctx context.Context, j *entropy.Job, a entropy.Artifact) *entropy.Job {
	sources, _ := m.sourcesOf(ctx, j) // if they were pruned, j is the earliest that is known
	for _, source := range sources {
		if m.files[source.job.ID][a.Name].SHA256 == a.SHA256 {
			return m.writer(ctx, source.job, a)
		}
	}
	return j
}

func endedAfter(x, y *entropy.Job) bool {
	return x.FinishedAt != nil && y.FinishedAt != nil && x.FinishedAt.After(*y.FinishedAt)
}

// shippedFiles returns the hashes of the files in a job's project, by path.
func (s *Service) shippedFiles(j *entropy.Job) (map[string]string, error) {
	if j.Spec.Project == nil {
		return nil, nil
	}
	manifest, err := tree.Stored(s.store, j.Spec.Project.SHA256)
	if err != nil {
		return nil, err
	}
	files := make(map[string]string, len(manifest.Entries))
	for _, e := range manifest.Entries {
		if e.Kind == tree.File {
			files[e.Path] = e.SHA256
		}
	}
	return files, nil
}
