package slurm

import (
	"strconv"
	"strings"
)

// Version is what the commands print for --version. Tools read the number to choose their options.
const Version = "slurm 22.05.8"

// MPITypes is what srun prints for --mpi=list.
const MPITypes = "MPI plugin types are...\n\tnone"

// These are the name prefixes of staging directories, for jobs that run in a copy of the submitter's directory. The output
// files of such a job's dependencies arrive in the staging directories, and the worker then moves them into the copy.
const (
	jobResults   = ".slurm-job-"
	arrayResults = ".slurm-array-"
)

// ResultDir returns the directory for the files of a job's nth dependency.
func ResultDir(n int, array bool) string {
	if array {
		return arrayResults + strconv.Itoa(n)
	}
	return jobResults + strconv.Itoa(n)
}

// ResultDepth returns how many leading elements to strip from a path that starts with dir, to get the name under which
// the dependency wrote the file. It returns 0 if dir is not a name from [ResultDir].
func ResultDepth(dir string) int {
	switch {
	case strings.HasPrefix(dir, jobResults):
		return 1
	case strings.HasPrefix(dir, arrayResults):
		return 2 // each member has a subdirectory
	}
	return 0
}

// ResultRoot returns the path that receives the merged files of all dependencies, within a directory returned by [ResultDir].
func ResultRoot(dir string) string { return dir + strings.Repeat("/0", ResultDepth(dir)-1) }
