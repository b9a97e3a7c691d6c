package batch

import (
	"cmp"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/internal/format/shell"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// stepsDir is the directory of package step, in the run's TMPDIR. It is hidden, because scripts run rm -rf $TMPDIR/*.
const stepsDir = "/.slurm"

// describe returns what srun and scontrol need to know about the job.
func (j *Job) describe() step.Job {
	a := j.Assignment
	s := step.Job{Dir: j.Temp + stepsDir, Rank: a.Rank, Workdir: cmp.Or(j.Alias, j.Workdir), Copy: j.InCopy, NoRequeue: a.Spec.Retry.NoRetry}
	s.Devices = j.Devices
	whole := func(n entropy.Amount) int { return int((n + entropy.Unit - 1) / entropy.Unit) }
	node := step.Node{Name: string(j.Worker), CPUs: max(1, whole(a.Resources[entropy.ResourceCPU])), GPUs: len(a.GPUs)}
	for i := range a.Places {
		p := &a.Places[i]
		s.Nodes = append(s.Nodes, step.Node{Name: string(p.Worker), Address: p.Address, CPUs: max(1, whole(p.CPUs)), GPUs: node.GPUs})
	}
	if len(s.Nodes) == 0 {
		s.Nodes = []step.Node{node}
	} else {
		s.Pass = j.Pass
	}
	return s
}

// Tasks returns the number of tasks on a node, which is at least one.
func Tasks(b *entropy.Batch, rank int) int {
	return max(1, slurm.Repeated(b.Variables["SLURM_TASKS_PER_NODE"], rank))
}

// RemoteShell returns the command that replaces ssh for a batch job with the given TMPDIR, and the shell assignment
// that must precede it.
func RemoteShell(temp string) (assignment string, argv []string) {
	s := step.Job{Dir: temp + stepsDir}
	return step.EnvDir + "=" + shell.Words(s.Dir), s.RemoteShell()
}

// MarkEnding records that all processes are about to get SIGTERM, so that srun does not send it to its tasks again.
// Call it with the job's permissions.
func (j *Job) MarkEnding() error { return j.steps.MarkEnding() }

// IsStep reports whether a process of the job is a running srun.
func (j *Job) IsStep(pid int) bool { return j.steps.IsStep(pid) }

// StepSignal returns the signal that makes srun send the given one to its tasks.
func StepSignal(number unix.Signal) unix.Signal {
	if number == unix.SIGSTOP {
		return step.StopSignal
	}
	return number
}

// WarnNoStep tells the user that a signal for the job's tasks found no srun.
func (j *Job) WarnNoStep(number unix.Signal) {
	j.Print("slurmstepd: warning: " + unix.SignalName(number) + " reached no task, because no srun is running; " +
		"for the script or mpirun, use --signal=B:... or scancel --batch\n")
}
