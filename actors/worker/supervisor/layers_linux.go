package supervisor

import (
	"fmt"
	"os"
	"syscall"
)

// mapOwner returns a user namespace in which the supervisor's IDs stand for a user's. Only a
// process can create one, so it starts one that exits at once.
func (c *children) mapOwner(uid, gid int) (*os.File, error) {
	attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: uid, Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: gid, Size: 1}}}}
	pid, err := c.fork(func() (int, error) { return syscall.ForkExec(shellPath, []string{"sh", "-c", ":"}, attr) })
	if err != nil {
		return nil, fmt.Errorf("create a user namespace: %w", err)
	}
	defer c.reap(pid) //nolint:errcheck // its status does not matter
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", pid))
}
