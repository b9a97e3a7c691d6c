package supervisor

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// parent starts jobs through a separate launcher process, which becomes their parent. Some programs kill their parent,
// on purpose or during cleanup. If that were the supervisor, all of the worker's jobs would be lost. When the launcher
// dies instead, the kernel reparents its children to the supervisor, their subreaper. They keep running, and the
// next job gets a new launcher.
type parent struct {
	command  []string // the command line that starts the launcher; if empty, the supervisor starts jobs directly
	state    string
	spool    string // the worker's spool ID
	children *children
	suspects *suspects
	log      *slog.Logger
	waiting  atomic.Int64 // runs whose process is not started yet

	mu     sync.Mutex
	now    *launcher // nil before the first job
	none   bool      // no launcher can be started, so the supervisor starts jobs directly
	warden warden    // for processes that the supervisor starts directly
}

// launcher is a launcher process and the runs that it started.
type launcher struct {
	pid  int
	line *line
	gone chan struct{} // closed once it has died and its children are reparented to the supervisor

	mu           sync.Mutex
	over         bool // it has exited, so its PID may be reused
	running      map[entropy.AssignmentID]child
	orphanedJobs []entropy.JobID // the jobs that were running when it died
	suspect      entropy.JobID   // the job that probably killed it, if known
}

type child struct {
	spool.Start
	diesWithParent bool // the kernel kills it when its parent dies; see starter.fork
	pid            int  // 0 until the launcher has reported it
}

// startTicks returns the start time that Linux would record for a process created now, in the clock ticks of /proc (USER_HZ).
func startTicks() uint64 { return uint64(boottime.Now() / (10 * time.Millisecond)) }

// launcherFlag makes the supervisor's program run as the launcher.
const launcherFlag = "--foster"

// start starts a process for a run, and returns its PID and its launcher. The launcher is nil if the supervisor itself
// is the parent.
func (p *parent) start(w *startRequest, a *jobs.Assignment) (int, *launcher, error) {
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	p.mu.Lock()
	h, err := p.launcher()
	if err != nil {
		p.mu.Unlock()
		return 0, nil, err
	}
	if h == nil {
		defer p.mu.Unlock()
		pid, err := p.direct(w)
		return pid, nil, err
	}
	p.mu.Unlock()
	asked := startTicks()
	r := request{start: w, child: child{Start: spool.Start{JobID: a.JobID, AssignmentID: a.AssignmentID, At: time.Now()}, diesWithParent: endsWithParent(w.Attr)}}
	switch err := h.ask(&r); {
	case errors.Is(err, errRequestUnread):
		return p.start(w, a)
	case err != nil:
		p.log.Warn("the jobs' parent process is not responding")
		if pid := p.findStarted(h, a.AssignmentID, asked, childPIDs); pid != 0 { // the job probably killed the launcher before it could reply
			return pid, h, nil
		}
		return 0, h, err
	case r.reply.Errno != 0:
		return 0, nil, r.reply.startError()
	}
	return r.reply.PID, h, nil
}

// findStarted returns the PID of the process that a dead launcher started for an assignment, or 0 if it started none.
// The `asked` argument is the time of the start request, in the unit of [system.Process].Started.
func (p *parent) findStarted(h *launcher, a entropy.AssignmentID, asked uint64, orphans func() []int) int {
	for end := time.Now().Add(killTimeout); ; time.Sleep(time.Millisecond) {
		halfway, ended := []int(nil), 0
		for _, pid := range slices.DeleteFunc(orphans(), p.children.leads) { // this also skips the next launcher
			switch early := isHalfway(pid); {
			case assignmentOf(pid, p.spool) == a:
				return pid
			case early: // it has not run the program, so its end would not be the job's
				halfway = append(halfway, pid)
			case h.startedLast(pid, asked):
				ended = pid
			}
		}
		if len(halfway) == 0 || time.Now().After(end) {
			for _, pid := range halfway { // it would start when its mount is back
				killIf(pid, func() bool { return isHalfway(pid) && !p.children.leads(pid) })
			}
			return ended
		}
	}
}

// isHalfway reports whether a launcher has forked a process, which has not completed its exec yet.
func isHalfway(pid int) bool {
	b, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return strings.Contains(string(b), launcherFlag)
}

// startedLast reports whether pid is the process that the launcher started just before it died, without reporting it.
// It handles processes that cannot be identified by their environment, such as one that is exiting. The process must
// lead a process group in the launcher's session, have started after the request, and not belong to another run.
func (h *launcher) startedLast(pid int, asked uint64) bool {
	process, ok := system.ProcessOf(pid)
	group, _ := unix.Getpgid(pid) // -1 on an error
	session, _ := unix.Getsid(pid)
	if !ok || len(environOf(pid)) > 0 || process.Started < asked || group != pid || session != h.pid {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.running {
		if c.pid == pid {
			return false
		}
	}
	return true
}

// reap asks the launcher to reap an exited child. After an error, the supervisor must reap it itself.
func (h *launcher) reap(pid int) (unix.WaitStatus, unix.Rusage, error) {
	for {
		r := request{reap: pid}
		switch err := h.ask(&r); {
		case err != nil:
			return 0, unix.Rusage{}, err
		case r.reply.Errno == unix.EAGAIN:
			time.Sleep(time.Millisecond)
		case r.reply.Errno != 0:
			return 0, unix.Rusage{}, r.reply.Errno
		default:
			return r.reply.Status, r.reply.Usage, nil
		}
	}
}

// launcher returns the running launcher, starting one if necessary, or nil if jobs must be started directly.
// An error is a transient resource shortage. The caller holds mu.
func (p *parent) launcher() (*launcher, error) {
	if p.now != nil {
		select {
		case <-p.now.gone:
			p.now = nil
		default:
			return p.now, nil
		}
	}
	if p.none || len(p.command) == 0 || p.children.adopt == nil {
		return nil, nil
	}
	h, err := p.startLauncher()
	if isShortage(err) {
		return nil, err
	}
	if err != nil {
		p.log.Error("cannot start the jobs' parent process; the supervisor starts jobs directly", slog.Any("error", err))
		p.none = true
		return nil, nil
	}
	p.now = h
	return h, nil
}

// startLauncher starts a launcher process.
func (p *parent) startLauncher() (*launcher, error) {
	requests, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer unix.Close(requests[1])
	replies, err := socketPair()
	if err != nil {
		return nil, errors.Join(err, unix.Close(requests[0]))
	}
	defer unix.Close(replies[1])
	attr := &syscall.ProcAttr{Dir: p.state, Env: os.Environ(), Sys: &syscall.SysProcAttr{Setsid: true},
		Files: []uintptr{requestsFD: uintptr(requests[1]), os.Stderr.Fd(), os.Stderr.Fd(), repliesFD: uintptr(replies[1])}}
	argv := append(slices.Clone(p.command), "--state", p.state, launcherFlag)
	pid, err := p.children.forkLocked(func() (int, error) { return syscall.ForkExec(ownProgram(), argv, attr) })
	if err != nil {
		return nil, errors.Join(err, unix.Close(requests[0]), unix.Close(replies[0]))
	}
	h := &launcher{pid: pid, gone: make(chan struct{}), running: map[entropy.AssignmentID]child{}}
	h.line = startLine(socket(requests[0]), socket(replies[0]), h.enter)
	go h.watch(p)
	// The launcher dies at startup if it cannot create its threads. Detect that before any job depends on it, by asking
	// it to reap PID 1. The request is harmless, because that process is never its child.
	if h.ask(&request{reap: 1}) != nil {
		return nil, fmt.Errorf("the jobs' parent process exited at its start: %w", unix.EAGAIN)
	}
	return h, nil
}

// watch waits for the launcher to die, and records which jobs were running.
func (h *launcher) watch(p *parent) {
	p.children.await(h.pid)
	h.line.close()
	h.mu.Lock()
	h.over = true
	var starts []spool.Start
	mortal := false
	for _, c := range h.running {
		starts, h.orphanedJobs, mortal = append(starts, c.Start), append(h.orphanedJobs, c.JobID), mortal || c.diesWithParent
	}
	slices.Sort(h.orphanedJobs)
	if mortal && !h.line.timedOut.Load() { // blame a job only if some run died with the launcher
		h.suspect = p.suspects.blame(starts, time.Now(), true)
	}
	n := len(starts)
	h.mu.Unlock()
	_, _, _ = p.children.reap(h.pid)
	close(h.gone)
	if n > 0 {
		p.log.Warn("the jobs' parent process was killed; its jobs keep running, and the next job gets a new parent", slog.Int("jobs", n))
	}
}

// blames reports whether a job is suspected of killing the launcher.
func (h *launcher) blames(job entropy.JobID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.suspect == job
}

// enter records that the launcher has started a run's process.
func (h *launcher) enter(c child) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running[c.AssignmentID] = c
}

// leave records the end of a run. If the run outlived the launcher, it returns a note for the result.
func (h *launcher) leave(a *jobs.Assignment) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.running, a.AssignmentID)
	if !slices.Contains(h.orphanedJobs, a.JobID) {
		return ""
	}
	others := make([]string, 0, len(h.orphanedJobs))
	for _, id := range h.orphanedJobs {
		if id != a.JobID {
			others = append(others, string(id))
		}
	}
	switch n := len(others); {
	case n == 0:
		return "its parent process was killed while no other job was running here: most likely it killed its own parent"
	case n > 3:
		others = append(others[:3], fmt.Sprintf("%d more", n-3))
	}
	return "its parent process was killed by a job on this worker or by another process; the other jobs were " + strings.Join(others, ", ")
}

// ask sends a request. After an error the launcher is dead, and its children belong to the supervisor.
func (h *launcher) ask(r *request) error {
	err := h.line.ask(r)
	if err != nil {
		h.end()
	}
	return err
}

// end kills an unresponsive launcher, and waits until its children are reparented to the supervisor.
func (h *launcher) end() {
	h.mu.Lock()
	if !h.over {
		_ = unix.Kill(h.pid, unix.SIGKILL)
	}
	h.mu.Unlock()
	<-h.gone
}

// launcherExitWait is how long to wait, after a job is killed, to see whether its launcher has died too.
const launcherExitWait = time.Second

const killedParent = "it ended together with its parent process, which it most likely killed"

// diedWithParent checks whether the kernel killed a run because the launcher died, as happens under the disconnect
// policy "stop". That counts as a failure only if the job itself killed the launcher. It reports whether it has changed c.
func (s *starter) diedWithParent(c *jobs.Completion) bool {
	h := s.launcher
	if h == nil || s.item.Assignment.Spec.Disconnect.Worker != jobs.DisconnectStop {
		return false
	}
	select {
	case <-h.gone:
	case <-time.After(launcherExitWait):
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch job := s.item.Assignment.JobID; {
	case !slices.Contains(h.orphanedJobs, job):
		return false
	case h.suspect == job:
		c.Message = killedParent
	default:
		c.Outcome, c.Reason = jobs.OutcomeStopped, entropy.ReasonContract
		c.Message = "its parent process was killed, so it was stopped to make sure that it does not run twice at once"
	}
	return true
}

// reap reaps a leader that has exited. If its launcher, which may be nil, is still its parent, the launcher does the
// reaping.
func (e *Engine) reap(h *launcher, pid int) (unix.WaitStatus, unix.Rusage, error) {
	if h != nil {
		if status, usage, err := h.reap(pid); err == nil {
			e.children.forget(pid)
			return status, usage, nil
		}
	}
	return e.children.reap(pid)
}

// killUnreported kills any process that the launcher started for this run just before it died.
func (s *starter) killUnreported(b *slot) {
	if b.cgroup != nil {
		b.cgroup.kill()
		return
	}
	mine := map[entropy.AssignmentID]bool{s.item.Assignment.AssignmentID: true}
	for end := time.Now().Add(killTimeout); time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond) // it may not have called exec yet
		if killOnce(s.e.spool.ID(), mine, nil, nil) == 0 {
			return
		}
	}
}
