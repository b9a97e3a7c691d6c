package slurm

import "github.com/entropy-fabric/entropy"

// ArrayJobID is the variable with the number of a job's array.
const ArrayJobID = "SLURM_ARRAY_JOB_ID"

// RetriedArray returns the number of the array that the original job belonged to, if spec retries an array member, and
// otherwise "". The retry keeps that number, as after a requeue in Slurm, because scripts use it in their output file
// names.
func RetriedArray(spec *entropy.JobSpec) string {
	if spec.Batch == nil || spec.RetryOf == "" {
		return ""
	}
	return spec.Batch.Variables[ArrayJobID]
}
