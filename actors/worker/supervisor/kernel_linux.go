package supervisor

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// This file has the supervisor's Linux-specific system calls.

// native tracks processes on this system.
var native = processTracker{
	adopt: func() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) },
	await: awaitEnd, ended: leaderEnded,
}

// readOnly is the statfs flag of a read-only file system.
const readOnly = unix.ST_RDONLY

// ownProgram returns a path to this process's executable that works even if the file was replaced.
func ownProgram() string { return "/proc/self/exe" }

// endWithParent makes the kernel kill the new process when its parent dies.
func endWithParent(attr *syscall.ProcAttr) { attr.Sys.Pdeathsig = syscall.SIGKILL }

func endsWithParent(attr *syscall.ProcAttr) bool { return attr.Sys.Pdeathsig != 0 }

// beginIn makes the new process start in the cgroup with the directory descriptor group, or in this process's cgroup
// if group is negative.
func beginIn(attr *syscall.ProcAttr, group int) {
	attr.Sys.UseCgroupFD, attr.Sys.CgroupFD = group >= 0, max(group, 0)
}

// beginsIn returns the cgroup descriptor set by beginIn, or -1.
func beginsIn(attr *syscall.ProcAttr) int {
	if attr.Sys.UseCgroupFD {
		return attr.Sys.CgroupFD
	}
	return -1
}

// maxMemory returns a child's peak resident set size in bytes, or 0 if it is unknown. The kernel keeps the peak across
// exec, so a child's figure is meaningful only if it exceeds this process's own peak. The margin allows for the
// kernel's approximate counters.
func maxMemory(usage *unix.Rusage) int64 {
	var own unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &own) != nil || usage.Maxrss <= own.Maxrss+own.Maxrss/8 {
		return 0
	}
	return int64(usage.Maxrss) << 10 //nolint:unconvert // it has 32 bits on some processors
}

// socketPair returns two connected, close-on-exec sockets.
func socketPair() ([2]int, error) {
	return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

// receiveFlags makes received file descriptors close-on-exec.
const receiveFlags = unix.MSG_CMSG_CLOEXEC

// pipeEnds returns a close-on-exec pipe.
func pipeEnds() (ends [2]int, err error) { return ends, unix.Pipe2(ends[:], unix.O_CLOEXEC) }

// withShortName calls f with a short alias for a directory whose path may be long.
func withShortName(dir string, f func(name string) error) error {
	d, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	return f("/proc/self/fd/" + strconv.Itoa(int(d.Fd())))
}

// peerOf returns the UID of the process at the other end of a socket.
func peerOf(socket int) (uid int, err error) {
	cred, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

// awaitEnd blocks until a leader has exited, without reaping it. It uses a pidfd to avoid blocking a thread, because
// there may be one leader for every slot.
func awaitEnd(pid int) {
	if fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK); err == nil { // requires Linux 5.10
		if readable(uintptr(fd)) { // fast path: a short job has already exited
			_ = unix.Close(fd)
			return
		}
		f := os.NewFile(uintptr(fd), "process")
		defer f.Close()
		if conn, err := f.SyscallConn(); err == nil && conn.Read(readable) == nil {
			return
		}
	}
	for {
		switch err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err {
		case unix.EINTR:
		case unix.ECHILD: // it is the launcher's child
			if exited(pid, -1) {
				return
			}
		default:
			return
		}
	}
}

// readable reports whether a descriptor is readable. For a pidfd, that means that the process has exited.
func readable(fd uintptr) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && n > 0
}

// leaderEnded reports whether a leader has ended and was not reaped.
func leaderEnded(pid int) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	if err == unix.ECHILD {
		return exited(pid, 0)
	}
	return err != nil || info.Signo != 0
}

// exited reports whether a process, which need not be a child, exits within wait milliseconds. A negative wait means
// no timeout.
func exited(pid, wait int) bool {
	fd, err := unix.PidfdOpen(pid, 0)
	if err == unix.ESRCH {
		return true
	}
	if err != nil { // no descriptor is left, or the kernel is older than 5.3
		time.Sleep(time.Duration(min(10, wait&0xff)) * time.Millisecond)
		return gone(pid)
	}
	defer unix.Close(fd)
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, wait)
	return err == nil && n > 0
}

// mainChildren lists the children of the main thread; it is nil if the kernel has no such list.
var mainChildren = sync.OnceValue(func() *os.File {
	f, _ := os.Open("/proc/self/task/" + strconv.Itoa(os.Getpid()) + "/children")
	return f
})

// adopted returns the children of the main thread, to which the kernel reparents all orphans. It returns false if it
// cannot get the list in one read.
func adopted() ([]int, bool) {
	var b [1024]byte
	n, err := unix.Pread(int(mainChildren().Fd()), b[:], 0)
	if err != nil || n == len(b) {
		return nil, false
	}
	return parsePIDs(b[:n]), true
}

// childPIDs returns the processes that this one has adopted, and maybe its other children.
func childPIDs() []int {
	if pids, ok := adopted(); ok {
		return pids
	}
	const tasks = "/proc/self/task/"
	var pids []int
	lists := 0
	for _, tid := range pidsIn(tasks) {
		if b, err := os.ReadFile(tasks + strconv.Itoa(tid) + "/children"); err == nil {
			lists++
			pids = append(pids, parsePIDs(b)...)
		}
	}
	if lists > 0 {
		return pids
	}
	for _, pid := range system.Processes() { // a kernel without CONFIG_PROC_CHILDREN
		if p, ok := system.ProcessOf(pid); ok && p.Parent == os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

// pidsIn returns the numeric entries of a directory in /proc.
func pidsIn(dir string) []int {
	d, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	return parsePIDs([]byte(strings.Join(names, " ")))
}

// firstInside reports whether a process is PID 1 of a nested PID namespace, such as a container's.
func firstInside(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(b)) {
		if ids, ok := strings.CutPrefix(line, "NSpid:"); ok {
			f := strings.Fields(ids)
			return len(f) > 1 && f[len(f)-1] == "1"
		}
	}
	return false
}

// signalIf signals a process if check confirms its identity. A pidfd pins the process, so a reused PID cannot be hit.
func signalIf(pid int, signal unix.Signal, check func() bool) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	if check() {
		_ = unix.PidfdSendSignal(fd, signal, nil, 0)
	}
}

// environOf returns a process's environment. Root without CAP_SYS_PTRACE, as in most containers, cannot read that of
// another account's process, so it retries as that account.
func environOf(pid int) []byte {
	b, err := system.Environ(pid)
	if !errors.Is(err, unix.EACCES) || os.Geteuid() != 0 {
		return b
	}
	var st unix.Stat_t
	if unix.Stat("/proc/"+strconv.Itoa(pid), &st) != nil || st.Uid == 0 {
		return nil
	}
	as := runas.Account{UID: int(st.Uid), GID: int(st.Gid)}
	_ = as.Do(func() error { b, err = system.Environ(pid); return err }) // the process may have exited already
	return b
}

// userOf returns a process's UID, or -1.
func userOf(pid int) int {
	var st unix.Stat_t
	if unix.Stat("/proc/"+strconv.Itoa(pid), &st) != nil {
		return -1
	}
	return int(st.Uid)
}
