package dirid

import "github.com/entropy-fabric/entropy"

// Placement describes the submitter's directory of a job from sbatch or --here. It returns nil for other jobs.
// The caller must not modify the result.
func Placement(spec *entropy.JobSpec) *entropy.Here {
	if b := spec.Batch; b != nil {
		return &entropy.Here{Dir: b.Dir, Parents: b.Variables[ParentsVariable], Copy: b.Copy, Exclude: b.Exclude}
	}
	return spec.Here
}
