package main

import (
	"path/filepath"
	"slices"
)

// slurmNames are the names by which the program is one of them.
var slurmNames = []string{"squeue", "sbatch", "srun", "scancel", "sinfo"}

// asSlurm puts the name before the arguments when the program was called by one of them.
func asSlurm(program string, args []string) []string {
	if name := filepath.Base(program); slices.Contains(slurmNames, name) {
		return append([]string{name}, args...)
	}
	return args
}
