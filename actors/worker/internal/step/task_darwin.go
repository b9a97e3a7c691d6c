package step

import "syscall"

// endWithParent does nothing on macOS, so the tasks of an srun that is killed run until the job ends.
func endWithParent() *syscall.SysProcAttr { return new(syscall.SysProcAttr) }
