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
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// parent starts the jobs' processes from a process of its own, which is then their
// parent. Some programs kill their parent, on purpose or when they clean up. If that
// was the supervisor, every job of the worker would be lost. As it is, the kernel
// hands the children of a dead parent to the supervisor, their subreaper: all of them
// go on, and the next job gets a new parent.
type parent struct {
	command  []string // program and arguments that lead to [foster]; empty: the supervisor is the parent
	state    string
	spool    string // the ID of the worker's
	children *children
	suspects *suspects
	log      *slog.Logger
	waiting  atomic.Int64 // runs whose process is not started yet

	mu     sync.Mutex
	now    *launcher // nil before the first job
	none   bool      // none can be started: the supervisor is the parent
	warden warden    // for what the supervisor starts itself
}

// launcher is a launcher process and the runs that it started.
type launcher struct {
	pid  int
	line *line
	gone chan struct{} // closed when the process has died, and its children have come to the supervisor

	mu      sync.Mutex
	over    bool // its pid may name another process
	running map[entropy.AssignmentID]child
	bereft  []entropy.JobID // those that ran when it died
	guilty  entropy.JobID   // who killed it, if that is known
}

type child struct {
	spool.Start
	mortal bool // the kernel ends it with its parent; see run.fork
	pid    int  // 0 until the parent process has reported it
}

// startTicks returns the start time that Linux gives a process now, in the unit of /proc (USER_HZ).
func startTicks() uint64 { return uint64(boottime.Now() / (10 * time.Millisecond)) }

// fosterFlag makes a supervisor the parent process of jobs.
const fosterFlag = "--foster"

// start starts a process for a run. The launcher is nil when the supervisor itself
// is the parent.
func (p *parent) start(w *wish, a *entropy.Assignment) (int, *launcher, error) {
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
	r := request{wish: w, child: child{Start: spool.Start{JobID: a.JobID, AssignmentID: a.AssignmentID, At: time.Now()}, mortal: endsWithParent(w.Attr)}}
	switch err := h.ask(&r); {
	case errors.Is(err, errUnheard):
		return p.start(w, a)
	case err != nil:
		p.log.Warn("the jobs' parent process is not responding")
		if pid := p.born(h, a.AssignmentID, asked); pid != 0 { // most likely it killed its parent, before that could say that it had started it
			return pid, h, nil
		}
		return 0, h, err
	case r.reply.Errno != 0:
		return 0, nil, r.reply.Errno
	}
	return r.reply.PID, h, nil
}

// born returns the process of a run whose parent has died, if it had started it; else 0.
// Asked is when the start was requested, as [system.Process].Started counts time.
func (p *parent) born(h *launcher, a entropy.AssignmentID, asked uint64) int {
	for end := time.Now().Add(killPatience); ; time.Sleep(time.Millisecond) {
		halfway, ended := false, 0
		for _, pid := range slices.DeleteFunc(childPIDs(), p.children.leads) { // without the next parent
			if assignmentOf(pid, p.spool) == a {
				return pid
			}
			if h.startedLast(pid, asked) {
				ended = pid
			}
			b, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
			halfway = halfway || strings.Contains(string(b), fosterFlag) // it has not reached its program yet
		}
		if !halfway || time.Now().After(end) {
			return ended
		}
	}
}

// startedLast reports whether a process without an environment to tell by, as one that exits,
// is the one that the parent process had no time to report: it led a group in that parent's
// session, began after the request, and is not known as another run's.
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

// reap collects a child of the process that has ended. An error means that it is the
// supervisor's to collect.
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

// launcher returns the running launcher, started if necessary, or nil. An error
// is a shortage that may pass. The caller holds mu.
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
	h, err := p.found()
	if usedUp(err) {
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

// found starts a parent process.
func (p *parent) found() (*launcher, error) {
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
	argv := append(slices.Clone(p.command), "--state", p.state, fosterFlag)
	pid, err := p.children.forkLocked(func() (int, error) { return syscall.ForkExec(ownProgram(), argv, attr) })
	if err != nil {
		return nil, errors.Join(err, unix.Close(requests[0]), unix.Close(replies[0]))
	}
	h := &launcher{pid: pid, gone: make(chan struct{}), running: map[entropy.AssignmentID]child{}}
	h.line = startLine(socket(requests[0]), socket(replies[0]), h.enter)
	go h.watch(p)
	// It dies at its start if it cannot create its threads. A request that does nothing finds
	// that out before a job is in doubt: process 1 is never its child.
	if h.ask(&request{reap: 1}) != nil {
		return nil, fmt.Errorf("the jobs' parent process exited at its start: %w", unix.EAGAIN)
	}
	return h, nil
}

// watch notes the death of the process, and whom it concerned.
func (h *launcher) watch(p *parent) {
	p.children.await(h.pid)
	h.line.close()
	h.mu.Lock()
	h.over = true
	var starts []spool.Start
	mortal := false
	for _, c := range h.running {
		starts, h.bereft, mortal = append(starts, c.Start), append(h.bereft, c.JobID), mortal || c.mortal
	}
	slices.Sort(h.bereft)
	if mortal { // else it did no harm
		h.guilty = p.suspects.blame(starts, time.Now(), true)
	}
	n := len(starts)
	h.mu.Unlock()
	_, _, _ = p.children.reap(h.pid)
	close(h.gone)
	if n > 0 {
		p.log.Warn("the jobs' parent process was killed; its jobs keep running, and the next job gets a new parent", slog.Int("jobs", n))
	}
}

// blames reports whether a job most likely killed the process, and others with it.
func (h *launcher) blames(job entropy.JobID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.guilty == job
}

// enter notes the start of a run.
func (h *launcher) enter(c child) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running[c.AssignmentID] = c
}

// leave notes the end of a run, and says what there is to say if it outlived the
// parent process.
func (h *launcher) leave(a *entropy.Assignment) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.running, a.AssignmentID)
	if !slices.Contains(h.bereft, a.JobID) {
		return ""
	}
	others := make([]string, 0, len(h.bereft))
	for _, id := range h.bereft {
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

// ask makes a request. After an error the process is dead, and the supervisor has its children.
func (h *launcher) ask(r *request) error {
	err := h.line.ask(r)
	if err != nil {
		h.end()
	}
	return err
}

// end makes sure of the death of a process that does not answer, and waits until its
// children have come to the supervisor.
func (h *launcher) end() {
	h.mu.Lock()
	if !h.over {
		_ = unix.Kill(h.pid, unix.SIGKILL)
	}
	h.mu.Unlock()
	<-h.gone
}

// orphanage is how long the death of a parent may take to be noticed after that of
// its children.
const orphanage = time.Second

const killedParent = "it ended together with its parent process, which it most likely killed"

// diedWithParent looks whether the kernel killed a run because its parent had died, as
// it does under the contract "stop". Unless the job did that itself, it is not charged.
func (r *run) diedWithParent(c *entropy.Completion) {
	h := r.house
	if h == nil || r.item.Assignment.Spec.Disconnect.Worker != entropy.DisconnectStop {
		return
	}
	select {
	case <-h.gone:
	case <-time.After(orphanage):
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch job := r.item.Assignment.JobID; {
	case !slices.Contains(h.bereft, job):
		return
	case h.guilty == job:
		c.Message = killedParent
	default:
		c.Outcome, c.Reason = entropy.OutcomeStopped, entropy.ReasonContract
		c.Message = "its parent process was killed, so it was stopped to make sure that it does not run twice at once"
	}
	r.explained = true
}

// reap collects the leader of a run, which has ended, from whoever is its parent.
func (r *run) reap(pid int) (unix.WaitStatus, unix.Rusage, error) {
	if r.house != nil {
		if status, usage, err := r.house.reap(pid); err == nil {
			r.e.children.forget(pid)
			return status, usage, nil
		}
	}
	return r.e.children.reap(pid)
}

// killUnborn ends what a parent that died may have started for a run.
func (r *run) killUnborn(b *slot) {
	if b.cgroup != nil {
		b.cgroup.kill()
		return
	}
	mine := map[entropy.AssignmentID]bool{r.item.Assignment.AssignmentID: true}
	for end := time.Now().Add(killPatience); time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond) // it may not have reached its program yet
		if killOnce(r.e.spool.ID(), mine, nil, nil) == 0 {
			return
		}
	}
}
