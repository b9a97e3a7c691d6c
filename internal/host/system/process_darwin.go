package system

import (
	"golang.org/x/sys/unix"
)

const zombie = 5 // SZOMB of <sys/proc.h>

func processOf(pid int) (p Process, ok bool) {
	k, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil || int(k.Proc.P_pid) != pid {
		return p, false
	}
	return Process{Parent: int(k.Eproc.Ppid), Started: uint64(k.Proc.P_starttime.Nano()), Ended: k.Proc.P_stat == zombie}, true
}

func processes() []int {
	all, _ := unix.SysctlKinfoProcSlice("kern.proc.all")
	pids := make([]int, 0, len(all))
	for i := range all {
		pids = append(pids, int(all[i].Proc.P_pid))
	}
	return pids
}

func environ(pid int) ([]byte, error) {
	b, err := unix.SysctlRaw("kern.procargs2", pid)
	if err != nil {
		return nil, err
	}
	return environIn(b)
}

func awaitExit(pid int) { lookForExit(pid) }

func activityOf(int) Activity { return Activity{} }

func failed(int) bool { return false }
