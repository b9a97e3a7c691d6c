package reruns

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// MergeClones records that a job is a rerun of an older job if it is a copy made as by "entropy clone --after". Such a copy
// has the same spec as the older job, but waits for a different run of the same dependency. The jobs must be fully loaded,
// already indexed, and ordered oldest first. The second argument must map all runs of one dependency to the same ID.
func (x *Index) MergeClones(list []*entropy.Job, work map[entropy.JobID]entropy.JobID) error {
	waiting := make(map[string][]*entropy.Job) // the jobs that have no clone yet, by hash
	for _, j := range list {
		if j.Spec.RetryOf != "" {
			continue
		}
		spec := j.Spec
		spec.After, spec.NotBefore, spec.NotAfter = jobs.SubmittedDependencies(spec.After), nil, nil
		for i, d := range spec.After {
			if id, ok := work[d.Job]; ok {
				spec.After[i].Job = id
			}
		}
		if spec.Array != nil {
			spec.Array = &entropy.ArrayMember{Index: spec.Array.Index}
		}
		hash, err := spec.SpecHash()
		if err != nil {
			return err
		}
		if older := waiting[hash]; len(older) > 0 && !slices.Equal(older[0].Spec.After, j.Spec.After) {
			x.merge(x.first[older[0].ID], x.first[j.ID])
			waiting[hash] = older[1:]
		}
		waiting[hash] = append(waiting[hash], j)
	}
	return nil
}

func (x *Index) merge(first, other entropy.JobID) {
	if first == other {
		return
	}
	for _, j := range x.runs[other] {
		x.first[j.ID], x.runs[first] = first, append(x.runs[first], j)
	}
	delete(x.runs, other)
}
