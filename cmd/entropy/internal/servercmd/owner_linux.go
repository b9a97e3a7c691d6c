package servercmd

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// restartAs re-executes the current command, which is running as root, as the owner of a data directory. Every new file
// then belongs to that owner from the start, even if the process is killed midway. The process keeps root's access to
// files (CAP_DAC_OVERRIDE), because the user may have named a key or a backup that only root can open. restartAs
// returns only on failure.
func restartAs(owner runas.Account, dir, advice string) error {
	args := slices.Clone(os.Args)
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	runtime.LockOSThread() // capabilities belong to a thread
	err := switchAccount(owner)
	if err == nil {
		err = syscall.Exec("/proc/self/exe", slices.Insert(args, end, "--data="+dir), append(os.Environ(), adviceVariable+"="+advice))
	}
	return fmt.Errorf("cannot switch to user %d, who owns %s: %w", owner.UID, dir, err)
}

func switchAccount(owner runas.Account) error {
	if err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0); err != nil {
		return err
	}
	if err := syscall.Setgroups(owner.Groups); err != nil {
		return err
	}
	if err := syscall.Setgid(owner.GID); err != nil {
		return err
	}
	if err := syscall.Setuid(owner.UID); err != nil {
		return err
	}
	const kept = 1 << unix.CAP_DAC_OVERRIDE
	caps := [2]unix.CapUserData{{Effective: kept, Permitted: kept, Inheritable: kept}}
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0]); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, unix.CAP_DAC_OVERRIDE, 0, 0)
}
