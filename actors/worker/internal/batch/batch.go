// Package batch gives a job that was submitted with sbatch or srun ([entropy.Batch]) what it expects from Slurm: its
// variables, its output files, the commands of package step, the signal before its time limit, and requeueing.
//
// The supervisor calls [Prepare] and [Job.Begin] when the job's directory is ready. It starts the script with
// [Job.Environment], [Job.Command] and [Job.Connect], and calls [Job.End] when the processes are gone. Package jobdir
// manages the directory itself.
package batch

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Config describes the run of a batch job on one node. All its functions are required.
type Config struct {
	jobdir.Attempt
	Workdir string
	Alias   string // the path of Workdir that the job uses, which is the same on all nodes, or ""
	InCopy  bool   // Workdir is a copy of the submitter's directory
	Inputs  string // the directory with the script
	Temp    string // the run's TMPDIR

	Program                  string // the worker's executable, which acts as srun
	Pass                     string // the credentials file of a job with several nodes
	OpenMPIHosts, MPICHHosts string // mpirun's host files; Prepare writes them for a job with one node

	Devices  []string // the variables that name the job's GPUs, as NAME=VALUE
	Warnings []string // for the beginning of the job's error file
	MaxLog   int64    // bytes that the log keeps of each stream

	Inherited func() (umask int, stack uint64, known bool) // returns the settings that the job's process starts with
	Denied    func(error) error                            // adds a hint to a permission error

	// These are called from another goroutine, between Begin and End.
	Elapsed func() time.Duration                             // returns the time that counts toward the time limit
	Limit   func() time.Duration                             // returns the time limit, or 0
	Signal  func(number unix.Signal, steps bool) (sent bool) // signals the script, or its srun processes
	Stop    func(entropy.Reason)                             // stops the run
}

// Job is a batch job on one node. A nil Job stands for any other kind of job: Environment, Connect, Print, PrintError,
// Orphaned and End accept it, and change nothing.
type Job struct {
	Config
	steps     step.Job
	variables map[string]string // the SLURM_ variables
	login     bool              // the script runs in a Bash login shell
	files     files
	enclosing string // see workspace.Enclosing

	done    chan struct{} // ends watch
	watcher sync.WaitGroup
}

// Prepare creates the commands and the variables of a batch job. Its errors are the worker's fault.
func Prepare(conf Config) (*Job, error) {
	j := &Job{Config: conf, enclosing: workspace.Enclosing(conf.Assignment.Spec.Cwd), done: make(chan struct{})}
	j.steps = j.describe()
	j.variables = j.slurmVariables()
	err := j.As.Do(func() error { return cmp.Or(j.steps.Create(j.Program), j.writeLocalHostFiles(), j.prepareLogin()) })
	if err != nil {
		return nil, err
	}
	return j, nil
}

// Begin opens the job's files and starts to watch it, on its first node only. What the job adds to its output files is
// copied to stdout and stderr. Call End even after an error.
func (j *Job) Begin(stdout, stderr io.Writer) error {
	if j.Assignment.Guest() {
		return nil
	}
	if j.Orphaned() {
		return errOrphaned
	}
	if err := j.As.Do(func() error { return j.openFiles(stdout, stderr) }); err != nil {
		return err
	}
	j.noteReplacedDir()
	j.watcher.Go(j.watch)
	return nil
}

const (
	// pollInterval is the interval for copying the output files to the logs and checking for a requeue request.
	pollInterval = 200 * time.Millisecond
	// earliestWarning is the minimum delay before the signal requested with --signal is sent, so that the script can
	// install its handler.
	earliestWarning = 5 * time.Second
)

// watch runs alongside a batch job. It copies new data from the output files to the logs, and sends the signal
// requested with --signal. It stops the job if the job asks to be requeued, loses the connection to a node, or runs in
// another job's workspace that has been deleted.
func (j *Job) watch() {
	spec := &j.Assignment.Spec
	warned := false
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-j.done:
			return
		case <-tick.C:
		}
		if !j.nearLimit() {
			warned = false // the limit may have been extended
		} else if !warned {
			name, _ := jobs.ParseSignal(spec.Batch.Signal) // the spec is valid
			warned = j.Signal(unix.SignalNum(name), !spec.Batch.SignalShell)
		}
		if j.steps.WantsRequeue() {
			j.Stop(entropy.ReasonPreempt)
		}
		if j.Orphaned() {
			j.Stop(entropy.ReasonArtifact)
		}
		if rsh.LedgerOf(j.Pass).Broken(len(j.Assignment.Places)) > 0 {
			j.Stop(entropy.ReasonMember)
		}
		j.files.follow()
	}
}

// nearLimit reports whether the signal requested with --signal is due.
func (j *Job) nearLimit() bool {
	b := j.Assignment.Spec.Batch
	if b.Signal == "" {
		return false
	}
	limit := j.Limit()
	return limit > 0 && j.Elapsed() >= max(limit-b.SignalBefore.D(), min(earliestWarning, limit/2))
}

// End completes the logs of a batch job whose processes are gone, and corrects its result.
func (j *Job) End(c *jobs.Completion) {
	if j == nil {
		return
	}
	close(j.done)
	j.watcher.Wait()
	requeued := j.steps.WantsRequeue() && c.Outcome != "" &&
		(c.Outcome != jobs.OutcomeStopped || c.Reason == entropy.ReasonPreempt || c.Reason == entropy.ReasonMember)
	if requeued {
		c.Outcome, c.Reason, c.Message = jobs.OutcomeStopped, entropy.ReasonPreempt, "it was requeued with scontrol"
	}
	if why := map[entropy.Reason]string{entropy.ReasonTimeout: " DUE TO TIME LIMIT",
		entropy.ReasonPreempt: " DUE TO JOB REQUEUE", entropy.ReasonCancel: ""}; c.Reason != "" {
		if due, stopped := why[c.Reason]; stopped {
			v := j.variables
			j.PrintError(fmt.Sprintf("*** JOB %s ON %s CANCELLED AT %s%s ***", //nolint:misspell // as Slurm has it
				v["SLURM_JOB_ID"], v["SLURMD_NODENAME"], time.Now().Format("2006-01-02T15:04:05"), due))
		}
	}
	if err := j.files.close(); err != nil && c.Outcome == jobs.OutcomeSucceeded {
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonArtifact, cut("its output file is incomplete: "+err.Error())
	}
	if j.Orphaned() && c.Outcome != "" && c.Reason != entropy.ReasonCancel && c.Reason != entropy.ReasonSuperseded {
		FailOrphan(c)
	}
}

func cut(s string) string { return human.Ellipsis(s, jobs.MaxMessage) }
