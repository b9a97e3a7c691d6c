// Package jobenv describes the Unix environment of a job. The supervisor starts both processes and containers from
// this description, so that a program finds the same account, home directory, shared memory, limits and devices in either.
package jobenv

import (
	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// Environment is the environment of one job.
type Environment struct {
	// Account always has a name, a usable shell and a writable home directory, even if it is the worker's.
	Account runas.Account
	// Unlisted means that the worker created the account, so the host's user database lacks it.
	Unlisted bool
	// ManagedHome means that the worker keeps the home directory for the account's jobs. Containers get no other.
	ManagedHome bool

	Limits  Limits
	Rlimits []unix.Rlimit // the worker's, by resource number; nil if unknown or if the job is a process
	Devices device.Grant
}

// Limits are the limits that the worker sets for a job. The zero value imposes none.
type Limits struct {
	Memory    int64          // in bytes, including shared memory
	CPU       entropy.Amount // the share under contention
	Processes int            // including threads
	FileSize  int64          // in bytes
	Tame      bool           // no new privileges, and no core dumps by default
}

// Login returns the variables that identify an account. A job's own variables override them.
func Login(a *runas.Account) []container.Variable {
	return []container.Variable{{Name: "HOME", Value: a.Home}, {Name: "USER", Value: a.Name}, {Name: "LOGNAME", Value: a.Name}}
}

// sharedMemory returns how many bytes the job can put in /dev/shm, or 0 if that is unknown.
func (e *Environment) sharedMemory() int64 {
	var host unix.Statfs_t
	if e.Limits.Memory > 0 || unix.Statfs("/dev/shm", &host) != nil {
		return e.Limits.Memory
	}
	return int64(host.Blocks * uint64(host.Bsize))
}
