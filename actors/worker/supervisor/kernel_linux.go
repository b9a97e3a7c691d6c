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

// This file has what the supervisor asks of Linux alone.

// native tracks processes on this system.
var native = processTracker{
	adopt: func() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) },
	await: awaitEnd, ended: leaderEnded,
}

// readOnly is the flag of a file system that nothing can be written to.
const readOnly = unix.ST_RDONLY

// ownProgram is the program of this process, also when its file was replaced.
func ownProgram() string { return "/proc/self/exe" }

// endWithParent has the kernel end a process that is to be started when its parent dies.
func endWithParent(attr *syscall.ProcAttr) { attr.Sys.Pdeathsig = syscall.SIGKILL }

func endsWithParent(attr *syscall.ProcAttr) bool { return attr.Sys.Pdeathsig != 0 }

// beginIn has a process that is to be started begin in the control group of an open
// directory; in this process's own, if that is negative.
func beginIn(attr *syscall.ProcAttr, group int) {
	attr.Sys.UseCgroupFD, attr.Sys.CgroupFD = group >= 0, max(group, 0)
}

// beginsIn returns what beginIn has set, or -1.
func beginsIn(attr *syscall.ProcAttr) int {
	if attr.Sys.UseCgroupFD {
		return attr.Sys.CgroupFD
	}
	return -1
}

// maxMemory returns how much memory a process had at most, in bytes.
func maxMemory(usage *unix.Rusage) int64 {
	return int64(usage.Maxrss) << 10 //nolint:unconvert // it has 32 bits on some processors
}

// socketPair returns two connected sockets, which no program inherits.
func socketPair() ([2]int, error) {
	return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

// receiveFlags keep files that come by a socket from being inherited by programs.
const receiveFlags = unix.MSG_CMSG_CLOEXEC

// pipeEnds returns the ends of a pipe, which no program inherits.
func pipeEnds() (ends [2]int, err error) { return ends, unix.Pipe2(ends[:], unix.O_CLOEXEC) }

// withShortName calls f with a name for a directory that is short, however long its own is.
func withShortName(dir string, f func(name string) error) error {
	d, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	return f("/proc/self/fd/" + strconv.Itoa(int(d.Fd())))
}

// hiddenFile returns a file without a name, in memory.
func hiddenFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("output", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "output"), nil
}

// peerOf returns the user at the other end of a socket.
func peerOf(socket int) (uid int, err error) {
	cred, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

// awaitEnd blocks until a leader has ended. It is not reaped. A goroutine waits for it and
// no thread: there may be as many leaders as the worker has slots.
func awaitEnd(pid int) {
	if fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK); err == nil { // Linux 5.10
		if readable(uintptr(fd)) { // a short job of a burst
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
		case unix.ECHILD: // the child of the jobs' parent
			if exited(pid, -1) {
				return
			}
		default:
			return
		}
	}
}

// readable reports whether something can be read from a file; from a process, that it has ended.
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

// exited waits for so many milliseconds, or without end if negative, for any process
// to end, and reports whether it has.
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

// adopted returns some children of this process, among them all that it has adopted: the kernel gives
// those to the first thread. It returns false if it cannot tell with one read.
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

// pidsIn returns the numbers among the names in a directory of /proc.
func pidsIn(dir string) []int {
	d, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	return parsePIDs([]byte(strings.Join(names, " ")))
}

// firstInside reports whether a process is the first of a PID namespace below this
// one's, as that of a container is.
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

// signalIf sends a signal to a process if it still is the one that check knows: the
// descriptor pins the process, so a reused pid cannot be hit.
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

// environOf returns the environment of a process. The kernel may show that of another
// account's process to that account only: to root without CAP_SYS_PTRACE, as in most
// containers, it does not.
func environOf(pid int) []byte {
	dir := "/proc/" + strconv.Itoa(pid)
	b, err := os.ReadFile(dir + "/environ")
	if !errors.Is(err, unix.EACCES) || os.Geteuid() != 0 {
		return b
	}
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil || st.Uid == 0 {
		return nil
	}
	as := runas.Account{UID: int(st.Uid), GID: int(st.Gid)}
	_ = as.Do(func() error { b, err = os.ReadFile(dir + "/environ"); return err }) // it may have ended
	return b
}

// userOf returns by whose account a process runs, or -1.
func userOf(pid int) int {
	var st unix.Stat_t
	if unix.Stat("/proc/"+strconv.Itoa(pid), &st) != nil {
		return -1
	}
	return int(st.Uid)
}
