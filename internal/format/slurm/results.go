package slurm

import (
	"strconv"
	"strings"
)

// Version is what the commands print for --version. Tools read the number to choose their options.
const Version = "slurm 22.05.8"

// MPITypes is what srun prints for --mpi=list.
const MPITypes = "MPI plugin types are...\n\tnone"

// A job that runs in a copy of its directory gets the files of its dependencies in directories with
// these prefixes, and its worker moves them into the copy.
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

// ResultDepth returns how many leading elements of a path below dir are not part of the file's own
// name, or 0 if dir is not from [ResultDir].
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
