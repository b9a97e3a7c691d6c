package supervisor

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// This file diagnoses problems that an exit code does not reveal: a full disk, an OOM kill, and the source of a signal.

// signalWords explains the signals that a process receives as a result of its own actions.
var signalWords = map[unix.Signal]string{
	unix.SIGSEGV: "it crashed with a segmentation fault (invalid memory access)",
	unix.SIGBUS:  "it crashed with a bus error: mapped memory could not be accessed, for example because the disk is full or a file was truncated",
	unix.SIGABRT: "it aborted, for example after a failed assertion",
	unix.SIGFPE:  "it crashed with an arithmetic error, such as a division by zero",
	unix.SIGILL:  "it crashed with an illegal instruction: this CPU does not support it",
	unix.SIGSYS:  "it made a forbidden system call",
	unix.SIGTRAP: "it stopped at a breakpoint without a debugger",
	unix.SIGPIPE: "it wrote to a closed pipe or socket",
	unix.SIGXCPU: "it exceeded its CPU time limit",
	unix.SIGXFSZ: "it exceeded its file size limit",
}

// memoryCounters is a snapshot of kernel counters, taken before and after a run.
type memoryCounters struct {
	peak  int64 // the cgroup's peak memory use; 0 if unavailable
	kills int64 // OOM kills in the cgroup
	host  int64 // OOM kills on the whole host

	full    int64 // times that the cgroup reached its memory limit
	refused int64 // forks that failed because of the cgroup's process limit
}

// hostKills caches the host's count of OOM kills. Reading it takes as long as starting a process, so runs that start
// together share one reading.
type hostKills struct {
	mu sync.Mutex
	n  int64
	at time.Time // when the count was read
}

// hostKillsAge is how old the cached count of OOM kills may be when a run starts. A run that fails always refreshes the
// count, so that its OOM kill is not attributed to the next run.
const hostKillsAge = 100 * time.Millisecond

// cached returns a count that is at most hostKillsAge old.
func (h *hostKills) cached() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.at) > hostKillsAge {
		h.read()
	}
	return h.n
}

// now rereads and returns the count.
func (h *hostKills) now() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.read()
	return h.n
}

func (h *hostKills) read() {
	b, _ := os.ReadFile("/proc/vmstat") // on error, the count is 0
	h.n, h.at = counter(b, "oom_kill"), time.Now()
}

// counters returns the cgroup's current counters.
func (g *cgroup) counters() (m memoryCounters) {
	if g != nil && (g.memory || g.has.memory > 0) {
		events := g.read("memory.events")
		m.peak, m.kills, m.full = g.number("memory.peak"), counter(events, "oom_kill"), counter(events, "oom")
	}
	if g != nil && g.has.pids > 0 {
		m.refused = counter(g.read("pids.events"), "max")
	}
	return m
}

// counter returns the named value from a kernel file of "name value" lines, or 0.
func counter(b []byte, name string) int64 {
	for line := range bytes.Lines(b) {
		if f := bytes.Fields(line); len(f) == 2 && string(f[0]) == name {
			n, _ := strconv.ParseInt(string(f[1]), 10, 64)
			return n
		}
	}
	return 0
}

// diagnosis gathers the evidence of why a run ended.
type diagnosis struct {
	item      *StartItem
	place     *place
	stop      *stopState
	hostKills *hostKills

	memory    memoryCounters // when the run started, or its last execution ended; set under stop.mu
	explained bool           // its completion needs no further diagnostics
}

// explainEnd adds diagnostics to a completion. The run's processes must be gone and its logs complete. h is the
// launcher that started t, or nil, and lost is the error from writing the logs, if any.
func (d *diagnosis) explainEnd(c *jobs.Completion, t *tree, h *launcher, lost error) {
	failed := c.Outcome == jobs.OutcomeFailed
	if d.explained {
		h.leave(&d.item.Assignment)
		return
	}
	if !t.client {
		d.explainMemory(c, t.cgroup)
	}
	if full := d.diskTrouble(failed, lost); full != "" {
		if failed && c.Reason == entropy.ReasonExit {
			c.Message = cut(c.Message + "; " + full)
		} else {
			c.Notes = append(c.Notes, full)
		}
	}
	if h != nil {
		if note := h.leave(&d.item.Assignment); note != "" {
			c.Notes = append(c.Notes, note)
		}
	}
}

// explainMemory adds an OOM kill or an exceeded limit to the completion, or otherwise explains the signal that ended
// the job.
func (d *diagnosis) explainMemory(c *jobs.Completion, g *cgroup) {
	kill := c.Signal == "SIGKILL" || c.ExitCode != nil && *c.ExitCode == 128+int(unix.SIGKILL)
	after := g.counters()
	after.host = d.memory.host
	if kill || c.Outcome == jobs.OutcomeFailed {
		after.host = d.hostKills.now()
	}
	over := d.overLimit(after)
	if c.Usage != nil && after.peak > d.memory.peak {
		c.Usage.MaxMemory = after.peak
	}
	d.stop.mu.Lock()
	ours := d.stop.reason != "" || d.stop.killed
	d.stop.mu.Unlock()
	said := ""
	switch signal := unix.SignalNum(c.Signal); {
	case over != "":
		said = over
	case after.kills > d.memory.kills:
		said = "out of memory: the kernel killed one of its processes; " + peakWords(c.Usage)
	case ours:
	case kill && after.host > d.memory.host:
		said = "most likely out of memory: the kernel's OOM killer killed processes on this host while it ran; " + peakWords(c.Usage)
	case c.Outcome == jobs.OutcomeFailed && after.host > d.memory.host:
		said = "possibly out of memory: the kernel's OOM killer killed processes on this host while it ran, perhaps one of the job's; " + peakWords(c.Usage)
	case signalWords[signal] != "":
		said = signalWords[signal]
	case c.ExitCode != nil && unix.SignalName(unix.Signal(*c.ExitCode-128)) != "":
		said = "a shell uses this exit code when its command was killed by " + unix.SignalName(unix.Signal(*c.ExitCode-128))
	case c.Signal != "":
		said = "the worker did not stop the job; the signal came from entropy signal, the job itself or another process on this host"
	}
	if said == "" {
		return
	}
	if c.Outcome == jobs.OutcomeFailed {
		c.Message = cut(c.Message + "; " + said)
		return
	}
	c.Notes = append(c.Notes, said)
}

// peakWords describes a job's peak memory use.
func peakWords(u *jobs.Usage) string {
	if u.MaxMemory > 0 {
		return "its processes together peaked at " + bytesWords(u.MaxMemory)
	}
	if u.MaxRSS == 0 {
		return "its peak memory is unknown"
	}
	return "its largest process peaked at " + bytesWords(u.MaxRSS)
}

func bytesWords(n int64) string {
	if n < 1<<30 {
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}

// fullBelow is the free space in bytes below which a disk counts as full.
const fullBelow = 64 << 10

// spaceWords are phrases that programs print when a disk is full.
var spaceWords = []string{"no space left on device", "enospc", "disk quota exceeded", "disk is full"}

// diskTrouble describes any evidence of a full disk: output was lost, one of the job's directories has no space, or
// the job failed and printed such an error. It returns "" if there is none.
func (d *diagnosis) diskTrouble(failed bool, lost error) string {
	if errors.Is(lost, unix.ENOSPC) || errors.Is(lost, unix.EDQUOT) {
		return "the worker's disk was full (no space left on device), so some of the job's output was lost"
	}
	if lost != nil {
		return "output was lost because the worker could not write the log: " + lost.Error()
	}
	temp := cmp.Or(d.item.Assignment.Spec.Env["TMPDIR"], os.TempDir())
	own := d.place.dir.Path()
	for _, at := range []struct{ path, what string }{{d.place.workdir(), "its working directory"}, {own, "the worker's data"}, {temp, "temporary files"}} {
		if at.path == own && d.item.Assignment.Spec.Cwd == "" { // the working directory is in it
			continue
		}
		why := fullDisk(at.path)
		switch {
		case why == "":
		case failed:
			return fmt.Sprintf("the disk for %s is full: %s %s", at.what, at.path, why)
		default:
			return fmt.Sprintf("the disk for %s is full, so the job's output may be incomplete: %s %s", at.what, at.path, why)
		}
	}
	if !failed {
		return ""
	}
	for _, stream := range []string{workspace.Stderr, workspace.Stdout} {
		if line := lineWith(d.place.dir.Log(stream), spaceWords); line != "" {
			return "it reported running out of disk space: " + line
		}
	}
	return ""
}

// fullDisk describes how a directory's file system is full, or returns "".
func fullDisk(dir string) string {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Flags&readOnly != 0 || fs.Blocks == 0 {
		return ""
	}
	if free := fs.Bavail * uint64(fs.Bsize); free < fullBelow {
		return fmt.Sprintf("has %d bytes left", free)
	}
	if fs.Files > 0 && fs.Ffree == 0 {
		return "has no free inodes"
	}
	return ""
}

// lineWith returns the last line near the end of a log that has one of the words.
func lineWith(path string, words []string) string {
	lines := strings.Split(tail(path), "\n")
	for _, line := range slices.Backward(lines) {
		low := strings.ToLower(line)
		if slices.ContainsFunc(words, func(w string) bool { return strings.Contains(low, w) }) {
			return strings.TrimSpace(line[:min(len(line), 300)])
		}
	}
	return ""
}

// tail returns the end of a log.
func tail(path string) string {
	b, _ := longlog.Log{Name: path}.Tail(8 << 10) // an unreadable log counts as empty
	return string(b)
}
