package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/internal/joblog"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// run is one assignment that the engine is executing. One goroutine drives it from start to end; other goroutines
// may stop it.
//
// The run itself owns the processes of the run phase. Its parts do everything else, and never call back into it.
type run struct {
	e     *Engine
	item  StartItem
	clock runClock
	meter *meter.Meter // shared with the builder

	place     place
	setup     setup
	directory directory
	call      warmCall // unused unless item.Call is set
	starter   starter
	shortage  shortage
	logs      logs
	diagnosis diagnosis

	console  *console // nil unless the job is interactive
	stdin    *os.File // nil except for an interpreter
	tethered bool     // its processes must not outlive the supervisor, which holds its directory's lock or its socket

	stopState               // its mu guards changes to the fields below
	tree       *tree        // nil before the process exists
	startup    startup      // set with tree
	measured   *measured    // set after tree
	box        *box         // nil unless it runs in a container
	batch      *batch.Job   // nil unless it is a batch job
	executions []*execution // the commands that run beside it
	leaderless bool         // its leader has exited
	lingers    bool         // its other processes may still finish
	over       bool         // its slot has been released, so it must not kill anything in that cgroup
}

// newRun returns a run of a copy of item, in the workspace dir. The caller sets its clock.
func newRun(e *Engine, item *StartItem, dir workspace.Dir, m *meter.Meter) *run {
	r := &run{e: e, item: *item, meter: m, halted: make(chan struct{})}
	it, at, stop := &r.item, &r.place, &r.stopState
	r.place = place{e: e, item: it, dir: dir}
	r.shortage = shortage{e: e, assignment: &it.Assignment, clock: &r.clock, halted: r.halted}
	r.setup = setup{e: e, item: it, place: at, stop: stop, shortage: &r.shortage, clock: &r.clock, meter: m}
	r.directory = directory{e: e, item: it, place: at}
	r.starter = starter{e: e, item: it}
	r.logs = logs{e: e, item: it, place: at, stop: stop}
	r.diagnosis = diagnosis{item: it, place: at, stop: stop, hostKills: &e.hostKills}
	r.call = warmCall{e: e, item: it, place: at, stop: stop, shortage: &r.shortage, logs: &r.logs, setup: &r.setup,
		starter: &r.starter, clock: &r.clock, meter: m}
	return r
}

// Term implements deadline.Target. It asks the run's processes to exit.
func (r *run) Term(reason entropy.Reason) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended && (reason == entropy.ReasonCancel || reason == entropy.ReasonSuperseded) {
		if r.unwanted = reason; r.interrupt != nil {
			r.interrupt()
		}
	}
	if r.ended || r.reason != "" || r.tree != nil && !r.lingers && r.e.children.ended(r.tree.leader) {
		return
	}
	r.reason = reason
	close(r.halted)
	if r.builder != nil {
		r.builder.Term(reason)
	}
	if r.batch != nil {
		writeMarker(r.item.As, r.batch.MarkEnding) // if this fails, srun's tasks get SIGTERM twice
	}
	if r.tree != nil && r.item.Assignment.Guest() {
		ledger := r.place.remotes.ledger
		writeMarker(r.item.As, func() error { ledger.MarkStopping(); return nil }) // if this fails, the guest relies on the signal alone
	}
	if r.tree != nil {
		r.tree.term()
	}
	r.console.hangup(r.tree)
}

// markerTimeout is how long Term waits for each of its two marker files. Together they stay within a lease's safety margin.
const markerTimeout = 400 * time.Millisecond

// writeMarker calls write as the given account. It waits at most markerTimeout, so that a run can be killed on a stalled disk.
func writeMarker(as runas.Account, write func() error) {
	mountguard.Briefly(markerTimeout, func() { _ = as.Do(write) }) // a marker is written on a best-effort basis
}

// Kill implements deadline.Target. It kills the run's processes.
func (r *run) Kill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.killed = true
	if r.builder != nil {
		r.builder.Kill()
	}
	if r.tree != nil && !r.over {
		r.tree.kill()
		if r.box != nil {
			r.box.kill()
		}
	}
}

// main executes the run and passes its exit to the engine.
func (r *run) main() {
	growStack()
	began := time.Now()
	x := spool.Exit{Completion: jobs.Completion{JobID: r.item.Assignment.JobID, AssignmentID: r.item.Assignment.AssignmentID,
		StartedAt: began.UTC()}}
	err := r.execute(&x)
	if errors.Is(err, errClosing) {
		return // the start is in the spool, so the next supervisor will report the run
	}
	if err != nil && !errors.Is(err, errSetupFailed) {
		r.broken(&x.Completion, err)
	}
	r.e.names.Remove(string(x.Completion.AssignmentID))
	r.place.unmountLayers(&x)
	x.Checkpoint = r.item.Assignment.Spec.Checkpoint != nil && resumable(&x.Completion)
	r.e.sealCheckpoint(&x)
	ended := time.Now()
	x.Completion.FinishedAt = ended.UTC()
	if u := x.Completion.Usage; u != nil {
		u.Wall, u.Setup = entropy.Duration(ended.Sub(began)), entropy.Duration(r.setup.took)
		if errors.Is(err, errSetupFailed) {
			u.Setup = u.Wall
		}
		r.meter.Summarize(u, time.Now())
	}
	joblog.Seal(&x, r.place.dir, r.item.MaxLog, r.item.SpoolsOutput)
	r.place.leave()
	r.e.finish(r, x)
}

// resumable reports whether another attempt may follow, which makes the run's last checkpoint worth uploading.
func resumable(c *jobs.Completion) bool {
	return c.Outcome != jobs.OutcomeSucceeded && c.Reason != entropy.ReasonCancel && c.Reason != entropy.ReasonSuperseded
}

// ownFault marks a failure of the worker rather than of the job. It hides the wrapped error, so that ENOENT for one of
// the worker's files is not mistaken for a missing command.
type ownFault struct{ error }

func workerFault(err error) error {
	if errors.Is(err, errClosing) {
		return err
	}
	return ownFault{err}
}

// broken fills in the completion of a run that failed with err, usually before it had a process.
func (r *run) broken(c *jobs.Completion, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, cut(err.Error())
	code := 0
	switch {
	case errors.Is(err, errLauncherDied):
		if c.Outcome, c.Reason = jobs.OutcomeStopped, entropy.ReasonContract; r.starter.launcher.blames(r.item.Assignment.JobID) {
			c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, killedParent
		}
		return
	case r.item.Stopped != "":
		c.Outcome, c.Reason = stopped(r.item.Stopped), r.item.Stopped
		return
	case errors.As(err, new(jobdir.PermanentError)):
		jobdir.Fail(c, err.Error())
		return
	case r.batch.Orphaned():
		batch.FailOrphan(c)
		return
	case r.reason != "": // stopped before it began
		c.Outcome, c.Reason, c.Message = stopped(r.reason), r.reason, ""
		if r.reason == entropy.ReasonTimeout {
			c.Message = r.clock.exceeded()
		}
		return
	case isShortage(err): // not the job's fault, so it is rerun without counting a failure
		c.Outcome, c.Reason, c.Message = jobs.OutcomeStopped, entropy.ReasonContract, cut("its worker was out of a resource: "+err.Error())
		return
	case errors.Is(err, syscall.ENOENT), entropy.ErrorCode(err) == entropy.CodeInvalid:
		code = 127 // as a shell reports it
	case errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.EACCES), errors.Is(err, syscall.E2BIG), errors.Is(err, syscall.EINVAL):
		code = 126
	default:
		return
	}
	c.Reason, c.ExitCode = entropy.ReasonExit, &code
}

// stopped returns the outcome of a run that was stopped for the given reason.
func stopped(reason entropy.Reason) jobs.Outcome {
	if reason == entropy.ReasonTimeout {
		return jobs.OutcomeFailed
	}
	return jobs.OutcomeStopped
}

// execute runs the command to completion. It returns an error if the command could not be started.
func (r *run) execute(x *spool.Exit) error {
	if r.item.Broken != "" {
		return errors.New(r.item.Broken)
	}
	if r.item.Call != nil {
		return r.call.execute(x, r.console)
	}
	r.e.makeRoom(1, &r.clock, r.halted)
	if err := r.place.make(x, &r.shortage); err != nil {
		return workerFault(err)
	}
	var b *slot
	err := r.shortage.retry(func() (err error) { b, err = r.e.slots.get(&r.item.As); return err })
	if err != nil {
		return workerFault(fmt.Errorf("prepare to run: %w", err))
	}
	b.out.attach(r.logs.open(workspace.Stdout), r.console.tap(0))
	stderr := r.logs.open(workspace.Stderr)
	if r.item.Note != "" {
		r.console.notef(stderr, "%s", r.item.Note)
	}
	b.err.attach(stderr, r.console.tap(1))
	unlock, err := r.lockDirectory(&x.Completion, stderr)
	openView := func() error { return r.directory.openView(&x.Completion, stderr) }
	steps := []func() error{
		func() error { return r.console.await(r.halted, r.e.closing) },
		func() error { return r.setup.run(&x.Completion, stderr) },
		r.directory.stampProject,
		func() error { return r.shortage.retry(openView) },
		func() error { return r.directory.restoreCopy(&x.Completion, stderr) },
		func() error { return r.beginBatch(b, &x.Completion) },
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i]()
	}
	prepared := time.Now()
	if err == nil {
		r.directory.checkEnvironment(&x.Completion)
		r.directory.view.Begin(&x.Completion)
		defer r.e.suspects.enter(r.item.Assignment.JobID, r.halted)()
		err = r.runProgram(&x.Completion, b)
	}
	r.console.settle()
	r.directory.view.Close(&x.Completion)
	r.batch.End(&x.Completion)
	unlock()
	lost := r.logs.end(x, b)
	if err == nil && r.box != nil {
		r.box.describe(&x.Completion, r.stopReason(), r.place.dir.Log(workspace.Stderr))
	}
	if err == nil {
		r.diagnosis.explainEnd(&x.Completion, r.tree, r.starter.launcher, lost)
		r.place.noteSnooze(&x.Completion, r.box != nil)
		x.Completion.Notes = append(x.Completion.Notes, r.shortage.note()...)
	}
	r.mu.Lock()
	r.over = true
	r.mu.Unlock()
	b.vacant = err == nil && r.tree.vacant
	r.e.slots.put(b) // release the slot first, because collecting artifacts may wait for free descriptors
	if err == nil {
		r.listResults(x, prepared)
	}
	return err
}

// listResults adds the files that the run has written to x. Its inputs were in place at the given time.
func (r *run) listResults(x *spool.Exit, prepared time.Time) {
	r.place.untouched = r.place.leftNoTrace(r.tree)
	s := results{e: r.e, item: &r.item, place: &r.place, directory: &r.directory, stop: &r.stopState, contained: r.box != nil}
	r.directory.copy.PreventLosses(&x.Completion)
	if err := s.collect(x); err != nil {
		r.broken(&x.Completion, err)
	}
	if s.listUndeclared(x, prepared); r.place.project != nil && !r.tree.killed { // a killed process may still be writing
		r.e.copies.offer(x.ID(), r.place.project)
	}
}

// runProgram starts the run's program, and waits until its processes are gone.
func (r *run) runProgram(c *jobs.Completion, b *slot) error {
	if r.item.Assignment.Spec.Image != "" {
		r.clock.setInSetup(true)
	}
	if err := r.shortage.retry(func() error { return r.spawn(b) }); err != nil {
		return err
	}
	if r.item.Assignment.Spec.Image != "" {
		defer r.box.followPull(&r.clock)()
	}
	err := r.wait(c)
	if r.place.remotes.check(c) {
		r.batch.PrintError(c.Message)
	}
	return err
}

// spawn starts the run's process, unless the run has already been stopped. It replaces the slot's cgroup if that is gone:
// systemd removes a unit's empty cgroups when the unit stops or restarts, although the supervisor keeps running.
func (r *run) spawn(b *slot) (err error) {
	stdin := cmp.Or(r.stdin, r.e.null)
	if r.item.Stdin {
		if stdin, err = r.place.openStdin(); err != nil {
			return workerFault(fmt.Errorf("open the standard input: %w", err))
		}
		defer stdin.Close()
	}
	err = r.spawnIn(b, stdin)
	for err != nil && b.cgroup != nil && b.cgroup.removed() {
		replacement, failure := r.e.groups.open()
		if failure != nil {
			return workerFault(fmt.Errorf("replace a removed cgroup: %w", failure))
		}
		b.cgroup.close()
		b.cgroup = replacement
		err = r.spawnIn(b, stdin)
	}
	return err
}

// spawnIn is [run.spawn] with the slot's present cgroup.
func (r *run) spawnIn(b *slot, stdin *os.File) error {
	job := r.place.jobEnvironment(r.directory.view)
	p, err := r.program(&environment{e: r.e, item: &r.item, place: &r.place, job: job, view: r.directory.view, batch: r.batch, activated: r.setup.activated})
	p.temp = r.place.temp
	if p.namespace = r.directory.view.Namespace(); err == nil && p.namespace == 0 {
		p.namespace, err = r.e.nameAccount(&r.item, job, r.place.setupGroup)
	}
	if err == nil {
		err = r.place.offerCLI(p.env)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reason != "" {
		return errors.New("stopped before it started")
	}
	session := r.box == nil && (r.batch != nil || r.item.Assignment.LaunchesFirst())
	attr := &syscall.ProcAttr{Dir: r.place.workdir(), Env: p.env,
		Files: []uintptr{stdin.Fd(), b.out.w.Fd(), b.err.w.Fd()},
		Sys:   &syscall.SysProcAttr{Setpgid: !session, Setsid: session}}
	if r.box == nil {
		attr.Dir = cmp.Or(r.directory.view.Path(), attr.Dir)
	}
	if err := r.console.connect(attr, b.out.w); err != nil {
		return fmt.Errorf("attach the client: %w", err)
	}
	if err := r.setCredentials(attr, &job.Account); err != nil {
		return workerFault(err)
	}
	r.batch.Connect(attr)
	wanted := Limits(job.Limits)
	if r.box != nil {
		wanted = Limits{} // the runtime's client also does work for other jobs; newBox limits the container instead
	}
	limits, err := r.starter.limit(b, wanted)
	if err != nil {
		return workerFault(err)
	}
	r.diagnosis.memory = b.cgroup.counters()
	r.diagnosis.memory.host = r.e.hostKills.cached()
	asked := startTicks()
	pid, err := r.starter.fork(p, attr, b, limits)
	if errors.Is(err, errLauncherDied) {
		r.starter.killUnreported(b)
	}
	if err != nil {
		return r.directory.view.Namespace().Do(func() error {
			return r.item.As.Do(func() error { return denied(&r.item.As, notRun(p.path, attr.Dir, err)) })
		})
	}
	r.console.started()
	r.startup = startup{env: p.env, dir: attr.Dir, namespace: p.namespace, bounds: limits}
	r.tree = &tree{id: r.item.Assignment.AssignmentID, spool: r.e.spool.ID(), leader: pid, session: session,
		began: time.Now(), cgroup: b.cgroup, children: r.e.children, client: r.box != nil, user: r.place.lent(), meter: r.meter}
	if b.cgroup == nil && r.item.Call == nil {
		r.mu.Unlock() // the write can block, and the process must remain killable
		r.starter.rememberProcess(pid, asked)
		r.mu.Lock()
	}
	r.measured = &measured{meter: r.meter, tree: r.tree, as: &r.item.As, report: r.place.report(r.box != nil), out: b.out, err: b.err}
	r.measured.begin(r.e, &r.item.Assignment)
	return nil
}

// program returns the job's command, or the runtime command that runs its image. Its errors are like those of [Check].
func (r *run) program(n *environment) (program, error) {
	spec := n.spec()
	if spec.Cwd != "" {
		if err := r.item.As.Do(func() error { return checkDir(spec.Cwd) }); err != nil {
			return program{}, err
		}
	}
	if r.item.Assignment.Guest() {
		return n.guest()
	}
	if spec.Image != "" {
		return r.contain(n)
	}
	if r.batch != nil {
		argv, env, err := r.batch.Command(n.environ())
		if err != nil {
			return program{}, workerFault(err)
		}
		r.awaitScript(argv[0])
		return program{path: argv[0], argv: argv, env: env}, nil
	}
	if p := r.item.Program; p != "" {
		return program{path: p, argv: spec.Command, env: n.environ()}, nil
	}
	if r.directory.view != nil {
		env := n.environ()
		path, argv, err := r.directory.view.FindProgram(env, lookup)
		return program{path: path, argv: argv, env: env}, err
	}
	path, err := r.place.findProgram(spec)
	if err == nil && !filepath.IsAbs(path) {
		r.awaitScript(filepath.Join(r.place.workdir(), path))
	}
	return program{path: path, argv: spec.Command, env: n.environ()}, err
}

// wait blocks until the whole process tree is gone and records the outcome in c.
func (r *run) wait(c *jobs.Completion) error {
	if r.tethered {
		defer jobdir.Tether(r.tree.leader, c)()
	}
	defer r.measured.end(r.e)
	pid := r.tree.leader
	r.e.children.await(pid)
	// The leader has exited but is not reaped, so its PID cannot be reused yet.
	left := r.linger()
	r.mu.Lock()
	r.ended = true
	reason := r.reason
	if reason == "" && r.box == nil {
		r.tree.sweep()
	}
	r.mu.Unlock()
	status, usage, err := r.e.reap(r.starter.launcher, pid)
	if r.box == nil {
		r.meter.Reaped(&usage)
	} else if err := r.box.remove(status); err != nil { // a container's processes do not descend from the leader
		return err
	}
	r.tree.awaitEnd(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if reason == "" || r.killed {
			r.tree.kill()
		}
	})
	describe(c, status, usage, err)
	if reason == "" && status.Signaled() && status.Signal() == unix.SIGKILL {
		r.diagnosis.explained = r.starter.diedWithParent(c)
	}
	if reason == "" {
		reason = r.e.shutdownReason(c, time.Since(r.tree.began), !r.item.Assignment.Spec.Retry.NoRetry)
	}
	if reason != "" {
		c.Outcome, c.Reason = stopped(reason), reason
		c.Message = stopWords[reason]
		if reason == entropy.ReasonTimeout {
			c.Message = r.clock.exceeded()
		}
		r.mu.Lock()
		if r.killed {
			c.Message += "; it did not exit when asked, so it was killed after the grace period"
		}
		r.mu.Unlock()
	}
	left.report(c)
	return nil
}

// linger ends the commands beside the run, and lets the processes that have outlived the leader finish.
// A container's processes end with its first one. An interpreter has already delivered its results, except with jobs.Pool.OwnFiles.
func (r *run) linger() (l lingering) {
	r.mu.Lock()
	r.leaderless = true
	r.endExecutions()
	r.lingers = r.reason == "" && r.box == nil && (r.stdin == nil || r.item.Assignment.Spec.Pool.OwnFiles) && r.tree.outlived()
	r.mu.Unlock()
	if !r.lingers {
		return l
	}
	l = lingering{tree: r.tree, as: &r.item.As, timeout: r.e.workTimeout, stopped: func() bool { return r.stopReason() != "" }}
	if r.console != nil {
		l.input = r.console.pipe
	}
	l.await()
	return l
}

// describe fills in a completion from the leader's wait status and resource usage.
func describe(c *jobs.Completion, status unix.WaitStatus, usage unix.Rusage, err error) {
	if err != nil {
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, cut("the exit status of the process is unknown: "+err.Error())
		return
	}
	c.Usage = &jobs.Usage{MaxRSS: maxMemory(&usage)}
	switch {
	case status.Signaled():
		c.Signal = unix.SignalName(status.Signal())
		if c.Signal == "" {
			c.Signal = fmt.Sprintf("SIG%d", int(status.Signal()))
		}
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, "killed by "+c.Signal
	case status.ExitStatus() != 0:
		code := status.ExitStatus()
		c.ExitCode = &code
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, fmt.Sprintf("exited with code %d", code)
	default:
		code := 0
		c.Outcome, c.ExitCode = jobs.OutcomeSucceeded, &code
	}
}

func cut(s string) string { return human.Ellipsis(s, jobs.MaxMessage) }
