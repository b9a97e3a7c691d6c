package slurm

import (
	"slices"
	"strings"
)

// IsSingleton reports whether the job with these SLURM_ variables has --dependency=singleton. It relies on
// SLURM_JOB_DEPENDENCY, which every release of Entropy's sbatch sets.
func IsSingleton(variables map[string]string) bool {
	return slices.Contains(strings.Split(variables["SLURM_JOB_DEPENDENCY"], ","), "singleton")
}
