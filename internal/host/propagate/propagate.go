// Package propagate carries the umask and the stack limit of a process to another host, in the
// environment variables that Slurm uses for them.
package propagate

import "strconv"

// The names of the variables.
const (
	Umask = "SLURM_UMASK"        // octal
	Stack = "SLURM_RLIMIT_STACK" // the soft limit in bytes
)

// HereUmask carries the umask of a --here job. The allowlists of every release accept its prefix.
const HereUmask = "ENTROPY_UMASK"

// Detachable marks an interactive job that starts and continues while its client is unreachable.
const Detachable = "ENTROPY_DETACHABLE"

// UmaskOf returns the umask in env, if it has a valid one.
func UmaskOf(env map[string]string) (mask int, ok bool) {
	n, err := strconv.ParseUint(env[Umask], 8, 9)
	return int(n), err == nil
}

// StackOf returns the stack limit in env, if it has a valid one.
func StackOf(env map[string]string) (limit uint64, ok bool) {
	n, err := strconv.ParseUint(env[Stack], 10, 64)
	return n, err == nil
}
