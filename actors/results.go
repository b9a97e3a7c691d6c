package actors

import (
	"cmp"
	"context"
	"strconv"

	"github.com/entropy-fabric/entropy"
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
	for _, d := range j.Spec.After {
		if d.Into == "" {
			continue
		}
		results.Inputs = append(results.Inputs, entropy.Input{Path: d.Into, Dir: true})
		if results.Inputs, err = s.appendResults(ctx, results.Inputs, j.TenantName(), d); entropy.ErrorCode(err) == entropy.CodeNotFound {
			err = resultsGone(d.Job)
		}
		if err != nil {
			return entropy.JobResults{}, err
		}
	}
	return results, nil
}

func resultsGone(id entropy.JobID) error {
	return entropy.Errorf(entropy.CodeInvalid, "the results of job %s are an input, but they were deleted or pruned; run that job again", id)
}

// appendResults appends the artifacts of a dependency. Those of an array are the results of all
// its members, whichever retry produced them. Another tenant's job counts as missing.
func (s *System) appendResults(ctx context.Context, inputs []entropy.Input, tenant string, d entropy.Dependency) ([]entropy.Input, error) {
	source, err := s.seen(ctx, d.Job)
	if err != nil {
		return nil, err
	}
	if source.TenantName() != tenant {
		return nil, resultsGone(d.Job)
	}
	if source.Array == nil {
		return s.appendArtifacts(inputs, source, d.Into)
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
		case m.current.State == entropy.Succeeded:
			inputs, err = s.appendArtifacts(inputs, m.current, d.Into+"/"+strconv.Itoa(m.index))
		case d.On != entropy.OnEnd:
			err = entropy.Errorf(entropy.CodeInvalid, "the results of array %s are an input, but its member %d is %s", source.ID, m.index, m.current.State)
		}
	}
	return inputs, err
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

func (s *System) appendArtifacts(inputs []entropy.Input, j *entropy.Job, dir string) ([]entropy.Input, error) {
	if j.FilesDeletedAt != nil {
		return nil, resultsGone(j.ID)
	}
	if len(inputs)+len(j.Artifacts) > entropy.MaxTreeEntries {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the results that the job takes as inputs have more than %d files; let the jobs pack theirs into archives", entropy.MaxTreeEntries)
	}
	for _, a := range j.Artifacts {
		if len(s.cfg.Store.Missing([]string{a.SHA256})) > 0 {
			return nil, resultsGone(j.ID)
		}
		inputs = append(inputs, entropy.Input{Path: dir + "/" + a.Name, SHA256: a.SHA256, Size: a.Size, Mode: a.Mode})
	}
	return inputs, nil
}
