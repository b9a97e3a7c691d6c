//go:build linux || darwin

package propagate

import (
	"fmt"
	"strconv"
	"syscall"
)

// Record adds the settings of this process to env. Reading the umask changes it for a moment, so
// no other goroutine may create a file or a process meanwhile.
func Record(env map[string]string) {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	env[Umask] = fmt.Sprintf("%04o", mask)
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_STACK, &limit) == nil {
		env[Stack] = strconv.FormatUint(limit.Cur, 10)
	}
}

// Apply gives this process the settings in env, and deletes them from env. If the hard limit is too low, Apply raises
// the stack limit to the hard limit and returns an error.
func Apply(env map[string]string) error {
	if mask, ok := UmaskOf(env); ok {
		syscall.Umask(mask)
	}
	want, ok := StackOf(env)
	delete(env, Umask)
	delete(env, Stack)
	if !ok {
		return nil
	}
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_STACK, &limit)
	if err == nil {
		limit.Cur = min(want, limit.Max)
		err = syscall.Setrlimit(syscall.RLIMIT_STACK, &limit)
	}
	switch {
	case err != nil:
		return fmt.Errorf("cannot propagate the stack limit: %w", err)
	case limit.Cur < want:
		return fmt.Errorf("cannot propagate the stack limit: the worker's hard limit is %d KiB", limit.Max>>10)
	}
	return nil
}
