package jobcmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const waitLong = `Wait for jobs to finish, and print one line for each as it finishes. "-" reads jobs from
standard input, one per line. If the control plane restarts, wait reconnects. For an
array, it waits for the latest run of each member, and groups the failures by cause.

Exit codes: 0 if all jobs succeeded, 7 if any failed or was canceled, 8 on timeout.
It also exits with 7 if --max-failures holds an array that it waits for.
Ctrl-C exits with 130 and does not affect the jobs.` + cli.RefsHelp

func waitCommand(a *cli.App) *cobra.Command {
	var o WaitOptions
	c := &cobra.Command{
		Use:     "wait JOB… | -",
		Short:   "Wait for jobs to finish",
		Long:    waitLong,
		Example: "  entropy submit -- make test | entropy wait --timeout 10m -",
		Args:    cli.Argument(1, -1, "a job ID"),
	}
	cli.DurationVar(c.Flags(), &o.timeout, "timeout", 0, "stop waiting after `DURATION` and exit with 8 (default: no limit)")
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error {
		if err := cli.NotNegative(map[string]time.Duration{"timeout": o.timeout}); err != nil {
			return err
		}
		service, ids, err := cli.ConnectJobs(ctx, a, args)
		if err != nil || len(ids) == 0 {
			return err
		}
		return WaitFor(ctx, a, service, ids, o)
	})
}

// WaitOptions configures [WaitFor].
type WaitOptions struct {
	timeout time.Duration // 0 means no limit
	fetch   bool          // bring the files of the only job into the current directory
	status  string        // shown on a terminal until the wait ends
	Quiet   bool          // print nothing to stdout

	NoEstimate bool // do not print when the job should end
	Fetched    bool // the caller fetches the files
}

const (
	// waitRound is the long-poll timeout when waiting for one job.
	waitRound = 20 * time.Second
	// manyRound is the long-poll timeout for several jobs. It is short because finished jobs are printed only when
	// the call returns.
	manyRound = 2 * time.Second
	// answerSlack is how long the last long-poll request may run past the user's timeout, so that its reply is not
	// lost.
	answerSlack = 3 * time.Second
)

// WaitFor waits until every job has ended. Its error carries the exit code.
func WaitFor(ctx context.Context, a *cli.App, service cli.Client, ids []entropy.JobID, o WaitOptions) (err error) {
	unlimited := ctx
	w := &waiter{a: a, service: service, quiet: o.Quiet, fetch: o.fetch || o.Fetched, original: jobs.OriginalFrom(ctx), patience: a.NewPatience(cli.SendPatience)}
	if o.timeout > 0 {
		w.deadline = a.Now().Add(o.timeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout+answerSlack)
		defer cancel()
	}
	w.notes = &notebook{a: a, service: service, fetched: w.fetch}
	defer w.notes.print()
	bar := newTally(a, len(ids))
	defer bar.clear()
	if w.bar, w.estimateDue = bar, !o.NoEstimate && (bar != nil || !o.Quiet); bar != nil && o.status != "" {
		bar.say(o.status)
	}
	open := ids
	if len(ids) > 1 && connect.IsJobToken(a.Env(jobs.EnvToken)) {
		if open, err = w.inOrder(ctx, ids); err != nil {
			return err
		}
	}
	for len(open) > 0 {
		bar.note(len(ids) - len(open))
		if open, err = w.round(ctx, open); err == nil {
			err = w.checkStopped(ctx, open)
		}
		if len(open) > 0 && (w.left(waitRound) <= 0 || errors.Is(ctx.Err(), context.DeadlineExceeded)) {
			return cli.Outcome{Code: cli.ExitTimedOut, Message: fmt.Sprintf("timed out after %s: %d of %d jobs have not finished", o.timeout, len(open), len(ids))}
		}
		if err != nil {
			return err
		}
	}
	if o.fetch {
		bar.clear()
		j, err := cli.Patiently(unlimited, a, func() (*entropy.Job, error) { return service.Job(unlimited, ids[0]) })
		if err == nil {
			err = FetchBriefly(unlimited, a, service, j, hereDir(j), len(w.bad) > 0)
		}
		if err != nil {
			return err
		}
	}
	if len(w.bad) > 0 {
		return cli.Outcome{Code: cli.ExitJobFailed, Message: w.verdict(len(ids))}
	}
	return nil
}

type waiter struct {
	a           *cli.App
	service     cli.Client
	quiet       bool
	fetch       bool
	original    bool
	deadline    time.Time // zero means no deadline
	patience    *retry.Patience
	bad         []*entropy.Job // finished jobs that did not succeed
	bar         *tally
	notes       *notebook
	mayStop     bool // an array has --max-failures
	rounds      int
	estimateDue bool // the expected end is still to be printed, or updated
}

// left returns d, or the time to the deadline when that is shorter.
func (w *waiter) left(d time.Duration) time.Duration {
	if w.deadline.IsZero() {
		return d
	}
	return min(d, w.deadline.Sub(w.a.Now()))
}

// round polls one batch of the unfinished jobs. It returns the jobs that are still unfinished, with that batch moved
// to the end.
func (w *waiter) round(ctx context.Context, open []entropy.JobID) ([]entropy.JobID, error) {
	n := min(len(open), entropy.MaxBatch)
	batch, limit := open[:n], waitRound
	if len(open) > 1 || w.mayStop {
		limit = manyRound
	}
	if w.rounds++; len(open) == 1 && w.rounds > 1 && (w.bar == nil || w.bar.all == 1) {
		w.noteExpected(ctx, open[0])
	}
	if len(open) == 1 && w.estimateDue { // a short job ends in the first round, so no estimate is requested for it
		limit = min(limit, time.Duration(w.rounds)*time.Second)
	}
	jobs, err := w.service.Wait(ctx, batch, max(0, w.left(limit)))
	if err != nil {
		return open, w.patience.Failed(ctx, err)
	}
	w.patience.OK()
	w.patience.Limit = cli.WatchPatience // the server was reachable, so wait through a restart
	ended := make(map[entropy.JobID]bool, len(jobs))
	for _, j := range jobs {
		ended[j.ID] = true
		if err := w.report(ctx, j); err != nil {
			return open, err
		}
	}
	rest := append([]entropy.JobID(nil), open[n:]...)
	for _, id := range batch {
		if !ended[id] {
			rest = append(rest, id)
		}
	}
	return rest, ctx.Err()
}

// inOrder is used when an actor waits for several jobs. It prints them in the order in which the journal recorded their
// ends. It returns the IDs that the caller must still wait for: jobs that are unfinished at the deadline, and all
// arrays, because their members' retries may still be running.
func (w *waiter) inOrder(ctx context.Context, ids []entropy.JobID) ([]entropy.JobID, error) {
	limited, cancel := context.WithTimeout(ctx, w.left(math.MaxInt64))
	defer cancel()
	ended := make(map[entropy.JobID]bool, len(ids))
	for j, err := range entropy.Ended(limited, w.service, ids...) {
		if err != nil && limited.Err() != nil {
			break
		}
		if err == nil && j.Array == nil {
			ended[j.ID], err = true, w.report(ctx, j)
		}
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id entropy.JobID) bool { return ended[id] }), nil
}

// report prints a finished job, with its notes.
func (w *waiter) report(ctx context.Context, j *entropy.Job) error {
	w.notes.add(ctx, j)
	if err := w.end(j); err != nil {
		return err
	}
	if len(w.bad) == 1 && w.bad[0].ID == j.ID { // only for the first failed job, which the final message mentions
		w.bar.clear()
		fmt.Fprint(w.a.Stderr, failuresOf(ctx, w.a, w.service, w.bad[0]))
	}
	return nil
}

// end reports one job that has ended.
func (w *waiter) end(j *entropy.Job) error {
	if j.State != entropy.Succeeded {
		w.bad = append(w.bad, j)
	}
	for _, note := range j.ActorNotes() {
		w.bar.clear()
		w.a.Notef("job %s: %s", cli.JobRef(j), note)
	}
	if w.bar.clear(); w.quiet {
		if ref := cli.JobRef(j); !w.fetch && !noteChanges(w.a, j) && len(j.Artifacts) > 0 && j.State == entropy.Succeeded {
			w.a.Notef("job %s produced %s; download with: entropy artifacts get %s -O job-%s", ref, human.Count(len(j.Artifacts), "artifact"), ref, ref)
		}
		return nil
	}
	if shipped.Continues(&j.Spec) || j.Spec.Project == nil && j.State == entropy.Succeeded {
		defer noteChanges(w.a, j)
	}
	if w.a.Global.Output != cli.OutputText {
		return w.a.WriteLine(j)
	}
	if cli.IsTerminal(w.a.Stdout) {
		return w.a.Printf("%s  %s\n", strings.TrimSpace(cli.JobRef(j)+"  "+cli.Printable(j.Spec.Name)), EndOf(j))
	}
	return w.a.Printf("%s  %s\n", j.ID, EndOf(j))
}

// EndOf describes how a job ended, as in "failed: exit code 3".
func EndOf(j *entropy.Job) string {
	s := string(j.State)
	switch {
	case j.State == entropy.Succeeded || j.State == entropy.Canceled:
		return s
	case j.Reason == entropy.ReasonExit && j.Signal != "":
		return s + ": " + withCause(j, cli.Printable(j.Signal), "killed by "+j.Signal)
	case j.Reason == entropy.ReasonExit && j.ExitCode != nil:
		return s + ": " + withCause(j, fmt.Sprintf("exit code %d", *j.ExitCode), reasons.ExitCode(*j.ExitCode).String())
	case j.Array != nil:
		return s + ": " + cli.Printable(j.Message)
	case j.Reason == entropy.ReasonPolicy && j.Message != "": // omit the reason, which would be misleading for a missing command
		return s + ": " + cli.Printable(j.Message)
	case j.Message != "":
		return fmt.Sprintf("%s: %s: %s", s, j.Reason, cli.Printable(j.Message))
	}
	return fmt.Sprintf("%s: %s", s, j.Reason)
}

// withCause appends the worker's explanation, such as an exec error, to a description of how the job ended. It omits an
// explanation that equals the "usual" argument, the worker's default message.
func withCause(j *entropy.Job, end, usual string) string {
	if cause := causeOf(j, usual); cause != "" {
		return end + ": " + cause
	}
	return end
}

func causeOf(j *entropy.Job, usual string) string {
	return cli.Printable(strings.TrimLeft(strings.TrimPrefix(j.Message, usual), "; "))
}

// verdict returns the final message when some job did not succeed. It does not repeat how the job ended if end has printed that.
func (w *waiter) verdict(total int) string {
	j := w.bad[0]
	ref := cli.JobRef(j)
	text := fmt.Sprintf("for the details of job %s, see: %s", ref, diagnosis(j, ref, w.original))
	if w.quiet || w.a.Global.Output != cli.OutputText {
		text = fmt.Sprintf("job %s %s (see: %s)", ref, EndOf(j), diagnosis(j, ref, w.original))
	}
	if s := &j.Spec; s.Batch == nil && s.Retry.MaxAttempts == 0 && !s.Retry.NoRetry && !s.AllowsRetry() && j.Reason == entropy.ReasonExit {
		text += "; it had one attempt, and --max-attempts allows more"
	}
	if total == 1 {
		return text
	}
	return fmt.Sprintf("%d of %d jobs did not succeed; %s", len(w.bad), total, text)
}

// diagnosis returns the command that shows why a job did not succeed.
func diagnosis(j *entropy.Job, ref string, original bool) string {
	if original && j.OriginalArray() != "" {
		ref += " --original"
	}
	switch {
	case j.Array != nil:
		return "entropy jobs --array " + ref + " --state failed,canceled"
	case j.Reason == entropy.ReasonExit || j.Reason == entropy.ReasonTimeout:
		return "entropy logs " + ref
	case j.Reason == entropy.ReasonDependency:
		return "entropy explain " + ref
	}
	return "entropy job " + ref
}
