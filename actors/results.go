package actors

import (
	"cmp"
	"context"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

var _ entropy.ResultWorkerService = (*System)(nil)

// JobResults implements entropy.ResultWorkerService.
func (s *System) JobResults(ctx context.Context, held entropy.Held) (results entropy.JobResults, err error) {
	who := entropy.PrincipalFrom(ctx)
	j, err := s.cfg.Journal.Job(ctx, held.JobID)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && (!j.Holds(held.AssignmentID) || string(j.Holder(held.AssignmentID)) != who.Name) {
		return results, entropy.Errorf(entropy.CodeSuperseded, "the worker %.64s does not hold the assignment %.64s", who.Name, held.AssignmentID)
	}
	if err != nil {
		return results, err
	}
	sources, err := s.mergedResults(ctx, j)
	for i := 0; i < len(j.Spec.After) && err == nil; i++ {
		d := j.Spec.After[i]
		if d.Into != "" {
			results.Inputs = append(results.Inputs, entropy.Input{Path: d.Into, Dir: true})
		}
		if d.Into != "" && slurm.ResultDepth(d.Into) == 0 {
			var more []resultSource
			more, err = s.resultSources(ctx, j.TenantName(), d)
			sources = append(sources, more...)
		}
	}
	for i := 0; i < len(sources) && err == nil; i++ {
		results.Inputs, err = s.appendArtifacts(results.Inputs, sources[i])
	}
	if err != nil {
		return entropy.JobResults{}, err
	}
	return results, nil
}

// resultSource is a job whose files are inputs of another, in the directory dir.
type resultSource struct {
	job   *entropy.Job
	dir   string
	files []entropy.Artifact
}

func resultsGone(id entropy.JobID) error {
	return entropy.Errorf(entropy.CodeInvalid, "the results of job %s are an input, but they were deleted or pruned; run that job again", id)
}

// resultSources returns the jobs that a dependency stands for. Those of an array are its members,
// or the retries that replace them. Another tenant's job counts as missing.
func (s *System) resultSources(ctx context.Context, tenant string, d entropy.Dependency) (sources []resultSource, err error) {
	defer func() {
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			err = resultsGone(d.Job)
		}
	}()
	source, err := s.seen(ctx, d.Job)
	if err != nil {
		return nil, err
	}
	if source.TenantName() != tenant {
		return nil, resultsGone(d.Job)
	}
	if source.Array == nil {
		return []resultSource{{source, d.Into, source.Artifacts}}, nil
	}
	if original := source.OriginalArray(); original != source.ID {
		if source, err = s.seen(ctx, original); err != nil {
			return nil, err
		}
		if source.Array == nil || source.TenantName() != tenant { // anybody can set the label
			return nil, resultsGone(d.Job)
		}
	}
	retries, err := s.retriesOf(ctx, source)
	if err != nil {
		return nil, err
	}
	members, err := s.followedMembers(ctx, source, retries, nil)
	preferRetry(members, retries, d.Job)
	if err == nil && d.On != entropy.OnEnd && len(members) < source.Array.Count {
		err = resultsGone(source.ID)
	}
	for i := 0; i < len(members) && err == nil; i++ {
		switch m := members[i]; {
		case m.current.State == entropy.Succeeded || d.On == entropy.OnEnd && slurm.ResultDepth(d.Into) > 0:
			sources = append(sources, resultSource{m.current, d.Into + "/" + strconv.Itoa(m.index), m.current.Artifacts})
		case d.On != entropy.OnEnd:
			err = entropy.Errorf(entropy.CodeInvalid, "the results of array %s are an input, but its member %d is %s", source.ID, m.index, m.current.State)
		}
	}
	return sources, err
}

// preferRetry lets the succeeded members of one retry stand for their indices, whatever ran later.
func preferRetry(members []member, retries []*entropy.Job, array entropy.JobID) {
	own := make(map[int]*entropy.Job)
	for _, j := range retries {
		if j.Spec.Array != nil && j.Spec.Array.Of == array && j.State == entropy.Succeeded {
			own[j.Spec.Array.Index] = j
		}
	}
	for i, m := range members {
		members[i].current = cmp.Or(own[m.index], m.current)
	}
}

func (s *System) appendArtifacts(inputs []entropy.Input, source resultSource) ([]entropy.Input, error) {
	j := source.job
	if j.FilesDeletedAt != nil {
		return nil, resultsGone(j.ID)
	}
	if len(inputs)+len(source.files) > entropy.MaxTreeEntries {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the results that the job takes as inputs have more than %d files; let the jobs pack theirs into archives", entropy.MaxTreeEntries)
	}
	for _, a := range source.files {
		if len(s.cfg.Store.Missing([]string{a.SHA256})) > 0 {
			return nil, resultsGone(j.ID)
		}
		inputs = append(inputs, entropy.Input{Path: source.dir + "/" + a.Name, SHA256: a.SHA256, Size: a.Size, Mode: a.Mode})
	}
	return inputs, nil
}
