package slurm

import "strings"

// LockPrefix starts the name of the lock file that a job holds in a shared directory.
const LockPrefix = ".entropy-lock-"

// LabelLocks is the label of workers that lock a job's shared directory, so that two copies of the job cannot run there
// at once; see [LockPrefix].
const LabelLocks = "entropy.locks"

// OutdatedWarning returns a warning that lists the features missing on the given workers, which do not have [LabelLocks].
func OutdatedWarning(workers string) string {
	return "an earlier release runs the jobs on " + workers + ": it ignores your umask, stack limit and GPU binding, overwrites old output files, " +
		"and can run two copies of a job in one directory; upgrade it, and let its jobs finish"
}

// LockWait is part of the message with which a worker refuses a job whose directory is locked. The message is a
// description of the lock's holder, followed by LockWait. The reason is sent as text because control planes of earlier
// releases would reject a new field.
const LockWait = " still runs in the job's directory; wait for it to end, or reconnect that worker"

// IsLockWait reports whether a refusal message ends with [LockWait].
func IsLockWait(message string) bool { return strings.HasSuffix(message, LockWait) }
