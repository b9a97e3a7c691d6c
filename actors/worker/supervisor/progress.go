package supervisor

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A job reports progress in the last line of the file named by ENTROPY_PROGRESS. The job creates that file in its
// TMPDIR, so jobs that report nothing have no overhead.
const (
	envProgress  = "ENTROPY_PROGRESS"
	progressFile = "progress"
)

// maxReport is how much of the end of the file is read, in bytes.
const maxReport = 1024

// report is a running job's progress file.
type report struct {
	path string
	user int // the UID that must own the file; 0 disables the check
}

// report returns the run's progress file.
func (p *place) report(contained bool) report {
	temp := p.e.root.Temp
	if p.spare != nil { // a reusable workspace is never mounted
		temp = p.e.root.OuterTemp
	}
	at := report{path: temp(p.item.Assignment.AssignmentID) + "/" + progressFile}
	if !contained {
		at.user = p.item.As.UID
	}
	return at
}

// noteSnooze marks the completion as a snooze (a request to run again later) if the program asked for one; see
// [jobs.ExitSnooze].
func (p *place) noteSnooze(c *jobs.Completion, contained bool) {
	if c.Reason != entropy.ReasonExit || c.ExitCode == nil || *c.ExitCode != jobs.ExitSnooze {
		return
	}
	text := strings.TrimSpace(p.report(contained).tail())
	text, asked := strings.CutPrefix(text[strings.LastIndexByte(text, '\n')+1:], "snooze ")
	if d, err := core.ParseDuration(strings.TrimSpace(text)); asked && err == nil {
		c.Snooze, c.RetryAfter, c.Message = true, entropy.Duration(d), "it asked to run again later"
	} else if asked {
		c.Message = fmt.Sprintf("it asked to snooze for %.40q, which is not a duration such as 10m", text)
	}
}

// tail returns the end of the file. It rejects anything that the job could have substituted: a symlink, a FIFO, or a
// hard link to another user's file.
func (r report) tail() string {
	f, err := os.OpenFile(r.path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil || !fi.Mode().IsRegular() || r.user != 0 && int(fi.Sys().(*syscall.Stat_t).Uid) != r.user {
		return ""
	}
	b := make([]byte, min(fi.Size(), maxReport))
	n, _ := f.ReadAt(b, max(0, fi.Size()-maxReport)) // the job may be writing the file
	return string(b[:n])
}
