package supervisor

import "golang.org/x/sys/unix"

// caughtSignals returns the signals for which a process has handlers; none if it has exited.
func caughtSignals(pid int) signalSet {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return 0
	}
	return signalSet(info.Proc.P_sigcatch)
}
