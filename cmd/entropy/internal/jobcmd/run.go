package jobcmd

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const runLong = `Run a command on a worker as if it were local: standard input, standard output, standard
error and the exit code are passed through.

With --here, the command runs in the current directory with your environment. If no worker
shares the directory, it runs in a copy, and run fetches the files that it writes. If your
account has never had a cluster, --here starts a private one. See docs/jobs/results.md.

A copy lacks the files that Git ignores, the Git history and everything above the directory.
It is refused until you have decided on the ignored files. If you type the command at a
terminal, it asks once. Otherwise it prints the lines for .entropyignore, such as:

  !/data/            ship data/, although Git ignores it
  # stays: /data/    do not ship it
  # stays: *         do not ship any other ignored file

Add --project DIR to ship a directory above the current one. To ship the Git history, add
the lines !/.git/ and /.git/*, and then !/.git/NAME for each of HEAD, index, objects, refs,
packed-refs and shallow.

run takes the flags of entropy submit, except those of arrays and multi-node jobs.
If the job has to wait, run prints the reason once.
If the worker needs a while to download the job's files, run shows the progress.
Ctrl-C sends SIGINT to the job. A second Ctrl-C cancels the job and waits for its processes
to exit, and a third exits without waiting. If the control plane or the worker's agent
restarts, run reconnects and loses nothing.

The job is canceled when run is terminated or its terminal is closed. If you typed run --here
without --pty, the job continues while your machine sleeps or is offline, and run then prints
the rest of its output. That does not hold in a script or subshell, after a pipe, or under a
program such as timeout: such a job is canceled two minutes after run disappears without notice.

--pty allocates a pseudo-terminal, for a shell or an editor. All keys then go to the job;
type Enter, ~ and . in sequence to end it.

The command is retried only with --max-attempts, and later attempts get no standard input.

--in JOB submits no job. It runs the command, or a shell if there is none, beside a running
job of yours, with its directory, account, variables, GPUs and limits. Only --pty combines
with it, and is the default in a terminal if no stream is redirected. The command is stopped
when run ends or loses its connection, and when the job's attempt ends. Its output and exit
code do not become the job's.

Exit codes: the command's own; 128 plus the signal number if a signal ended it;
125 if Entropy could not run it, could not write its output, or does not know how it ended.`

const runExample = `  entropy run --here -- python3 train.py
  entropy run --here --gpus 1 -- python3 train.py --epochs 1
  entropy run -- nvidia-smi
  entropy run --gpus 1 --pty -- bash
  entropy run --in train -- tail metrics.csv
  zcat data.gz | entropy run -- sort | gzip > sorted.gz`

// exitFabric is the exit code of "entropy run" when the failure is in Entropy rather than in the job's command. Docker
// and timeout(1) use the same convention.
const exitFabric = 125

// refusedByRun lists the flags of arrays and of multi-node jobs, to which run cannot attach. It still parses them, so
// that the refusal can give the reason.
var refusedByRun = []string{
	"array", "each-line", "param", "params", "replace", "max-running", "max-failures",
	"nodes", "member", "launch", "share-hosts", "wait-for-host", "checkpoint-shards",
}

func runCommand(a *cli.App) *cobra.Command {
	var f submit.Flags
	var tty bool
	var in string
	c := &cobra.Command{
		Use:         "run [flags] -- ARGV… | SCRIPT [ARG…]",
		Short:       "Run a command on a worker and stream its output",
		Long:        runLong,
		Example:     runExample,
		Annotations: map[string]string{cli.FailsWith: fmt.Sprint(exitFabric)},
	}
	s := c.Flags()
	s.SetInterspersed(false) // flags after the job's command are passed to that command
	f.Register(s)
	for _, name := range refusedByRun {
		_ = s.MarkHidden(name) // it fails only for an unknown flag
	}
	s.BoolVar(&tty, "pty", false, "allocate a pseudo-terminal, for an interactive shell or editor")
	s.StringVar(&in, "in", "", "run the command, or a shell, beside this running `JOB`")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if s.Changed("in") {
			if err := checkInFlags(c, in); err != nil {
				return err
			}
			return runIn(ctx, a, in, tty, args)
		}
		return f.OrScript(a, args, func(f *submit.Flags, argv []string) error { return runJob(ctx, a, f, tty, argv) })
	})
}

// runJob submits a job and stays attached until it ends.
func runJob(ctx context.Context, a *cli.App, f *submit.Flags, tty bool, args []string) error {
	if f.ListsMembers() {
		return cli.Usagef("run does not support arrays").WithHint("use entropy submit --wait")
	}
	if f.Spec.Retry.MaxAttempts == 0 {
		f.Spec.Retry.MaxAttempts = 1
		f.Spec.Retry.NoRetry = f.Spec.Retry.NoRetry || !f.Spec.Preemptible && !f.Spec.RestartStuck && !f.Spec.Persistent // these need another attempt
	}
	sub, files, err := submit.Prepare(ctx, a, f, args)
	if err != nil {
		return err
	}
	if err := AddConsole(a, &sub.Spec, tty); err != nil {
		return err
	}
	detachable := sub.Spec.Here != nil && !tty && (a.Typed() || a.Terminal != nil && terminal.InBackground()) // sleep does not end a local program either
	if detachable {
		sub.Spec.Env = submit.Overlay(sub.Spec.Env, map[string]string{propagate.Detachable: "1"})
	}
	service, result, err := submit.Deliver(ctx, a, sub, files, f.NotBefore)
	if err != nil {
		if ctx.Err() != nil && service != nil { // the job may have been accepted anyway
			Abandon(a, service, sub.ID)
		}
		return err
	}
	r := &runner{a: a, service: service, id: result.ID, tty: tty, console: sub.Spec.Console != nil, detachable: detachable}
	return r.attend(ctx)
}

// Abandon cancels a job whose submission was interrupted.
func Abandon(a *cli.App, service cli.Client, id entropy.JobID) {
	(&runner{a: a, service: service, id: id}).abandon()
}

// Attend attaches to a newly submitted job until it ends. The returned error carries the job's exit code.
func Attend(ctx context.Context, a *cli.App, service cli.Client, id entropy.JobID, tty, console bool) error {
	return (&runner{a: a, service: service, id: id, tty: tty, console: console}).attend(ctx)
}

func (r *runner) attend(ctx context.Context) error {
	r.raised = make(chan os.Signal, 1)
	return r.run(context.WithoutCancel(ctx), r.a.TakeSignals())
}

// AddConsole changes spec so that the job's standard streams are connected to this process. It does nothing for a Go
// handler, which has no streams; its log is followed instead.
func AddConsole(a *cli.App, spec *entropy.JobSpec, tty bool) error {
	if spec.Handler != "" {
		if tty {
			return cli.Usagef("--pty and --handler cannot be combined")
		}
		return nil
	}
	spec.Console = &entropy.Console{TTY: tty}
	spec.Require = submit.Overlay(spec.Require, map[string]string{"console": "yes"}) // a control plane of 0.6.0 refuses the job without it
	if !tty {
		return nil
	}
	if f, ok := terminal.Is(a.Stdin); ok {
		spec.Console.Rows, spec.Console.Cols, _ = terminal.Size(f) // 0 selects a default size
	}
	if _, given := spec.Env["TERM"]; !given && a.Env("TERM") != "" {
		spec.Env = submit.Overlay(spec.Env, map[string]string{"TERM": a.Env("TERM")})
	}
	return spec.Validate()
}

// runner attaches to one job. It relays the job's output, and the user's input and signals.
type runner struct {
	a             *cli.App
	service       cli.Client
	id            entropy.JobID
	tty           bool
	console       bool // the job has an entropy.Console
	detachable    bool // see propagate.Detachable
	stream        stream
	raised        chan os.Signal               // simulated signals raised by this process
	lastInterrupt time.Time                    // time of the last interrupt
	interrupts    int                          // number of interrupts so far
	canceled      atomic.Bool                  // the control plane has accepted the cancel
	lostOutput    atomic.Bool                  // a write to standard output failed
	cutOutput     atomic.Bool                  // standard output was read from a log that lacks part of it
	download      atomic.Pointer[cli.Progress] // nil unless the worker is downloading the job's files
}

// explainWaitAfter is how long a job may wait before "entropy run" prints the reason.
const explainWaitAfter = 2 * time.Second

// signalDebounce is the window in which repeated signals count as one: timeout(1) signals both the process and its group.
const signalDebounce = 100 * time.Millisecond

// run follows the job to its end and returns its exit code as an error.
func (r *runner) run(ctx context.Context, signals <-chan os.Signal) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	defer r.stream.close()
	type end struct {
		job *entropy.Job
		err error
	}
	ended := make(chan end, 1)
	go func() {
		j, err := r.follow(ctx)
		ended <- end{j, err}
	}()
	waits := time.NewTimer(explainWaitAfter)
	defer waits.Stop()
	for {
		select {
		case e := <-ended:
			if e.err != nil {
				return e.err
			}
			r.stream.cooked()
			return r.finish(ctx, e.job, signals)
		case <-waits.C:
			go r.explainWait(ctx)
		case s := <-signals:
			if err := r.signaled(ctx, s.(syscall.Signal)); err != nil {
				return err
			}
		case s := <-r.raised:
			r.stream.cooked()
			if err := r.signaled(ctx, s.(syscall.Signal)); err != nil {
				return err
			}
		}
	}
}

// raise makes the runner act as if it had received s.
func (r *runner) raise(s syscall.Signal) {
	select {
	case r.raised <- s:
	default: // a signal is already pending
	}
}

// follow relays the job's input and output until the job ends, and returns the job.
func (r *runner) follow(ctx context.Context) (*entropy.Job, error) {
	if r.console {
		return r.attach(ctx)
	}
	return r.readLogs(ctx)
}

// explainWait prints why the job has not started.
func (r *runner) explainWait(ctx context.Context) {
	x, err := r.service.Explain(ctx, r.id)
	for err == nil && x.State == entropy.Assigned && retry.Sleep(ctx, explainWaitAfter) == nil { // a worker has begun to download its files
		x, err = r.service.Explain(ctx, r.id)
	}
	if err != nil || ctx.Err() != nil || x.State == entropy.Running || x.State.Terminal() {
		return
	}
	why := x.Summary
	if len(x.Causes) > 0 {
		why = x.Causes[0].Text
	}
	improveFixes(ctx, r.a, r.service, &x, nil)
	r.a.Notef("job %s is waiting: %s", cli.RefOf(ctx, r.service, r.id), cli.Printable(why))
	if len(x.Causes) > 0 && x.Causes[0].Fix != "" {
		fmt.Fprintf(r.a.Stderr, "  next: %s\n", cli.Printable(x.Causes[0].Fix))
	}
}

// signaled handles a signal to this process. It returns an error if the process should exit.
func (r *runner) signaled(ctx context.Context, s syscall.Signal) error {
	switch s {
	case syscall.SIGHUP, syscall.SIGPIPE: // the terminal or output pipe is closed, so exit silently
		r.abandon()
		return cli.Outcome{Code: cli.Signaled{Signal: s}.ExitCode()}
	case cli.SignalResized:
		r.stream.resize(r.a.Stdin)
		return nil
	}
	if again := time.Since(r.lastInterrupt) < signalDebounce; again {
		return nil
	}
	r.lastInterrupt = time.Now()
	r.interrupts++
	if r.interrupts == 1 && s == syscall.SIGINT && r.stream.interrupt() {
		return nil
	}
	r.interrupts = max(r.interrupts, 2)
	if r.interrupts > 2 && r.detachable && !r.canceled.Load() {
		return cli.Outcome{Code: cli.Signaled{Signal: s}.ExitCode(),
			Message: fmt.Sprintf("job %[1]s may still be running, because the control plane has not answered; run: entropy cancel %[1]s", r.id)}
	}
	if r.interrupts > 2 {
		return cli.Outcome{Code: cli.Signaled{Signal: s}.ExitCode(), Message: fmt.Sprintf("job %s is still being canceled", r.id)}
	}
	r.download.Load().Clear()
	r.a.Notef("canceling job %s; press Ctrl-C again to exit without waiting", r.id)
	go r.cancel(ctx)
	return nil
}

// cancel cancels the job. It is not an error if the job has already ended.
func (r *runner) cancel(ctx context.Context) {
	p := r.a.NewPatience(cli.WatchPatience)
	op := entropy.Operation{ID: entropy.NewID(), Reason: "interrupted at entropy run"}
	err := p.Do(ctx, func() error {
		_, err := r.service.Cancel(ctx, r.id, op)
		return err
	})
	r.canceled.Store(err == nil)
	if err != nil && entropy.ErrorCode(err) != entropy.CodeConflict && ctx.Err() == nil {
		r.a.Notef("cannot cancel job %s: %s", r.id, cli.Printable(err.Error()))
	}
}

// abandon makes one brief attempt to cancel the job, because the process is about to exit.
func (r *runner) abandon() {
	ctx, stop := context.WithTimeout(context.Background(), 3*time.Second)
	defer stop()
	_, _ = r.service.Cancel(ctx, r.id, entropy.Operation{Reason: "entropy run was ended"}) // best effort
}

// verdict converts the job's result to this process's exit status. It adds a message if the exit code alone does not
// explain the result.
func (r *runner) verdict(j *entropy.Job) error {
	if n := cli.SignalNumber(j.Signal); n > 0 {
		o := cli.Outcome{Code: 128 + n}
		if j.Reason != entropy.ReasonExit && r.interrupts == 0 {
			o.Message = fmt.Sprintf("job %s %s", cli.JobRef(j), EndOf(j))
		}
		return o
	}
	switch {
	case j.State == entropy.Succeeded && r.lostOutput.Load():
		return cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("job %s succeeded, but its output could not be written", cli.JobRef(j))}
	case j.State == entropy.Succeeded && r.cutOutput.Load():
		return cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("job %s succeeded, but part of its output is missing: "+
			"run was disconnected, and the log keeps only the beginning and the end", cli.JobRef(j))}
	case j.State == entropy.Succeeded && j.ExitCode == nil: // a Go handler has no exit code
		return nil
	case j.ExitCode != nil && (j.State == entropy.Succeeded || j.Reason == entropy.ReasonExit):
		return cli.Outcome{Code: *j.ExitCode, Message: causeOf(j, reasons.ExitCode(*j.ExitCode).String())}
	case j.State == entropy.Canceled && r.interrupts > 0:
		return cli.Outcome{Code: cli.Signaled{Signal: syscall.SIGINT}.ExitCode()}
	}
	return cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("job %s %s (see: entropy job %s)", cli.JobRef(j), EndOf(j), cli.JobRef(j))}
}
