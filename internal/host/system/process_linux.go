package system

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// statFields returns the fields of proc_pid_stat(5) from the third on, or nil if the file cannot be read.
func statFields(pid int) []string {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return nil
	}
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:])) // skip the command name, which may contain spaces and parentheses
}

// Process flags from the kernel's sched.h.
const pfExiting, pfKernelThread = 0x4, 0x200000

// hasFlag reports whether the result of statFields has any of the process flags in mask.
func hasFlag(fields []string, mask uint64) bool {
	flags, err := strconv.ParseUint(fields[6], 10, 32)
	return err == nil && flags&mask != 0
}

// hasThreads reports whether the result of statFields counts more than one thread.
func hasThreads(fields []string) bool { return fields[17] != "0" && fields[17] != "1" }

func processOf(pid int) (p Process, ok bool) {
	f := statFields(pid)
	if len(f) < 20 {
		return p, false
	}
	var err1, err2 error
	p.Parent, err1 = strconv.Atoi(f[1])
	p.Started, err2 = strconv.ParseUint(f[19], 10, 64)
	p.Ended = (f[0] == "Z" || f[0] == "X") && !hasThreads(f) // the state is that of the main thread
	p.Stopped = f[0] == "T"
	p.Exiting = hasFlag(f, pfExiting)
	return p, err1 == nil && err2 == nil
}

func processes() []int {
	d, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	pids := make([]int, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// execTimeout limits the wait for a process to complete an exec, which can block on a network file system.
const execTimeout = 2 * time.Second

// environ retries while the process is in exec, during which the kernel reports an empty environment.
func environ(pid int) ([]byte, error) {
	dir := "/proc/" + strconv.Itoa(pid)
	for end := time.Now().Add(execTimeout); ; time.Sleep(time.Millisecond) {
		b, err := readAtOnce(dir + "/environ")
		if len(b) > 0 {
			return b, nil
		}
		f := statFields(pid)
		if len(f) < 49 || hasFlag(f, pfKernelThread) {
			return nil, err
		}
		if hasFlag(f, pfExiting) {
			return threadEnviron(dir)
		}
		startCode, envStart, envEnd := f[23], f[47], f[48] // exec sets startCode last
		if err != nil || startCode != "0" && envStart == envEnd || time.Now().After(end) {
			return nil, err
		}
	}
}

// threadEnviron reads the environment through any thread that has outlived the main thread of the process at dir.
func threadEnviron(dir string) (b []byte, err error) {
	threads, err := os.ReadDir(dir + "/task")
	for i := 0; i < len(threads) && len(b) == 0; i++ {
		b, err = readAtOnce(dir + "/task/" + threads[i].Name() + "/environ")
	}
	return b, err
}

// readAtOnce returns a file's contents from a single read. An exec between two reads would truncate an environment.
func readAtOnce(path string) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	for size := 8 << 10; ; size *= 4 {
		b := make([]byte, size)
		n, err := unix.Pread(fd, b, 0)
		if err != nil {
			return nil, &os.PathError{Op: "read", Path: path, Err: err}
		}
		if n < size {
			return b[:n], nil
		}
	}
}

func awaitExit(pid int) {
	for unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == syscall.EINTR {
	}
}

func activityOf(pid int) (a Activity) {
	dir := "/proc/" + strconv.Itoa(pid)
	threads, _ := os.ReadDir(dir + "/task") // a process that has gone does nothing
	for _, thread := range threads {
		status, _ := os.ReadFile(dir + "/task/" + thread.Name() + "/status")
		for line := range strings.Lines(string(status)) {
			switch key, value, _ := strings.Cut(strings.TrimSpace(line), ":\t"); key {
			case "Name":
				a.Name = cmp.Or(a.Name, value)
			case "State":
				a.Busy = a.Busy || strings.HasPrefix(value, "R") || strings.HasPrefix(value, "D")
			}
		}
	}
	input, _ := os.Readlink(dir + "/fd/0")
	if _, err := fmt.Sscanf(input, "pipe:[%d]", &a.Pipe); err != nil {
		return a
	}
	if fd, err := unix.Open(dir+"/fd/0", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC|unix.O_NOCTTY, 0); err == nil {
		n, _ := unix.IoctlGetUint32(fd, unix.TIOCINQ) // FIONREAD; 0 on error
		a.Unread = int(n)
		unix.Close(fd)
	}
	return a
}

func failed(pid int) bool {
	const exitCode = 49
	f := statFields(pid)
	return len(f) > exitCode && f[exitCode] != "0"
}
