package slurm

// LockPrefix starts the name of the lock file that a job holds in a shared directory.
const LockPrefix = ".entropy-lock-"
