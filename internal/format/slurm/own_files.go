package slurm

import "strings"

// LockPrefix starts the name of the lock file that a job holds in a shared directory.
const LockPrefix = ".entropy-lock-"

// OldSuffix is added to the name of an output file that an earlier job of the same number has left.
const OldSuffix = ".old"

// NamesOneJob reports whether a file name pattern gives each job, or each member of an array, its own file.
func NamesOneJob(pattern string, array bool) bool {
	has := map[string]bool{}
	for _, m := range replacement().FindAllStringSubmatch(pattern, -1) {
		has[m[2]] = true
	}
	return !strings.Contains(pattern, `\`) && (has["j"] || has["J"] || has["A"] && (has["a"] || !array))
}
