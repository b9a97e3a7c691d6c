package slurm

import (
	"strconv"
	"strings"
)

// Version is what the commands print for --version. Tools read the number to choose their options.
const Version = "slurm 22.05.8"

// MPITypes is what srun prints for --mpi=list.
const MPITypes = "MPI plugin types are...\n\tnone"

// These prefixes of Dependency.Into mark the dependencies whose changes a batch job starts with, if it runs in a copy of
// the submitter's directory.
const (
	jobResults   = ".slurm-job-"
	arrayResults = ".slurm-array-"
)

// ResultDir returns the Into of a job's nth dependency.
func ResultDir(n int, array bool) string {
	if array {
		return arrayResults + strconv.Itoa(n)
	}
	return jobResults + strconv.Itoa(n)
}

// IsResultDir reports whether dir is a name from [ResultDir].
func IsResultDir(dir string) bool {
	return strings.HasPrefix(dir, jobResults) || strings.HasPrefix(dir, arrayResults)
}
