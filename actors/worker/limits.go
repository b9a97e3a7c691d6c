package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// DefaultProcesses is the default limit on a job's processes and threads, when limits are on.
const DefaultProcesses = 4096

// Limits configures the resource limits of a node's jobs. The zero value enforces none.
// docs/security/resource-limits.md describes how each platform enforces them.
//
// A CPU request is a weight and not a cap: most programs start a thread per CPU, and a cap would stall them while CPUs
// sit idle. Address space is unlimited, because CUDA reserves more than the machine's memory. Landlock is not used: it
// only allows whole directories, so hiding the worker's directory would also stop jobs from creating files beside it.
type Limits struct {
	On        bool  `json:"on"`        // enforce each job's memory and CPU requests, and the limits below
	Auto      bool  `json:"-"`         // take On from the data directory: true, unless a release without limits ran jobs there
	Processes int   `json:"processes"` // processes and threads per job; 0 means DefaultProcesses, negative means unlimited
	FileSize  int64 `json:"file_size"` // maximum size of a file that a job writes, in bytes; 0 means unlimited
	Sudo      bool  `json:"sudo"`      // jobs may gain privileges through setuid programs such as sudo
}

func (l Limits) validate() error {
	if l.FileSize < 0 {
		return errors.New("the size limit for a job's files must not be negative")
	}
	return nil
}

// of returns the resource limits that apply to an assignment.
func (l Limits) of(a *jobs.Assignment) supervisor.Limits {
	if !l.On {
		return supervisor.Limits{}
	}
	return supervisor.Limits{Memory: int64(a.Resources[jobs.ResourceMemory] / entropy.Unit), CPU: a.Resources[entropy.ResourceCPU],
		Processes: l.processes(), FileSize: l.FileSize, Tame: !l.Sudo}
}

func (l Limits) processes() int {
	if l.Processes == 0 {
		return DefaultProcesses
	}
	return max(l.Processes, 0)
}

// ProcessesWords describes the process limit for display to users.
func (l Limits) ProcessesWords() string {
	if n := l.processes(); n > 0 {
		return fmt.Sprintf("a job can have %d at once, including threads", n)
	}
	return "a job can have any number"
}

// checkMemoryLimit warns once if the node does not enforce --mem, unless it was configured not to.
func (n *Node) checkMemoryLimit(ctx context.Context) {
	if n.exec == nil || !n.conf.Limits.On && !n.conf.Limits.Auto {
		return
	}
	problem := "limits are off, because an earlier release ran jobs in this data directory"
	if n.conf.Limits.On {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		c, err := n.exec.connected(ctx)
		if err == nil {
			problem, err = c.MemoryProblem(ctx)
		}
		if err != nil {
			n.log.Debug("the supervisor did not report whether it enforces memory limits", slog.Any("error", err))
			return
		}
	}
	if problem != "" && !n.memoryUnenforced.Swap(true) {
		n.log.Warn("--mem is not enforced on this worker; see entropy worker doctor", slog.String("cause", problem))
	}
}
