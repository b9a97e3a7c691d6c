package slurm

import (
	"slices"
	"strings"
)

// IsSingleton reports whether the job with these SLURM_ variables has --dependency=singleton.
// The sbatch of every release sets the variable.
func IsSingleton(variables map[string]string) bool {
	return slices.Contains(strings.Split(variables["SLURM_JOB_DEPENDENCY"], ","), "singleton")
}
