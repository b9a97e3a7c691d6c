package meter

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// tick is the unit of CPU times in /proc.
const tick = 10 * time.Millisecond

// counters holds the cumulative CPU time and I/O of a process, including those of the children that it has reaped. The
// values never decrease.
type counters struct {
	user, system  time.Duration
	read, written int64
}

func (c *counters) cpu() time.Duration { return c.user + c.system }

func (c *counters) add(o counters) {
	*c = counters{c.user + o.user, c.system + o.system, c.read + o.read, c.written + o.written}
}

func (c *counters) raise(o counters) {
	*c = counters{max(c.user, o.user), max(c.system, o.system), max(c.read, o.read), max(c.written, o.written)}
}

// process is a snapshot of one process, read from /proc.
type process struct {
	counters
	pid, parent int
	started     int64
	own         time.Duration // CPU time without its children
	resident    int64         // bytes
	faults      int64
	helper      bool // it is srun, whose polling is not the job's activity
	discards    bool // it ignores SIGCHLD, so the kernel drops the counters of its children
}

// procFS reads files in /proc, reusing one buffer. On systems other than Linux, every read fails.
type procFS struct{ buffer [4096]byte }

// file returns the content of /proc/PID/NAME, which is valid until the next call. Root without CAP_SYS_PTRACE can read
// some files only by acting as the job's account. The argument job may be nil.
func (f *procFS) file(pid int, name string, job Job) (text []byte) {
	read := func() error {
		fd, err := unix.Open("/proc/"+strconv.Itoa(pid)+"/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		n, err := unix.Read(fd, f.buffer[:])
		text = f.buffer[:max(n, 0)]
		return err
	}
	if errors.Is(read(), unix.EACCES) && job != nil {
		_ = job.AsOwner(read) // on error, text stays empty
	}
	return text
}

func (f *procFS) stat(pid int) (process, bool) { return parseStat(pid, f.file(pid, "stat", nil)) }

// parseStat reads the format of proc_pid_stat(5), and uses its field numbers.
func parseStat(pid int, text []byte) (process, bool) {
	end := bytes.LastIndexByte(text, ')') // the command name may itself contain parentheses
	var field [34]int64
	n := 3
	for word := range bytes.FieldsSeq(text[end+1:]) {
		if n == len(field) {
			break
		}
		field[n] = leadingNumber(word)
		n++
	}
	return process{
		pid: pid, parent: int(field[4]), started: field[22], faults: field[10] + field[12], resident: field[24] * int64(os.Getpagesize()),
		user: time.Duration(field[14]+field[16]) * tick, system: time.Duration(field[15]+field[17]) * tick,
		own:      time.Duration(field[14]+field[15]) * tick,
		helper:   bytes.HasSuffix(text[:end+1], []byte(" (srun)")),
		discards: field[33]>>(unix.SIGCHLD-1)&1 == 1,
	}, end >= 0 && n == len(field)
}

func leadingNumber(text []byte) (n int64) {
	for i := 0; i < len(text) && text[i] >= '0' && text[i] <= '9'; i++ {
		n = 10*n + int64(text[i]-'0')
	}
	return n
}

// numberAfter returns the number that follows key in text, and whether there is one.
func numberAfter(text []byte, key string) (int64, bool) {
	_, rest, ok := bytes.Cut(text, []byte(key))
	return leadingNumber(bytes.TrimLeft(rest, " ")), ok
}
