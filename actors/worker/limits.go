package worker

import (
	"errors"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// DefaultProcesses is the default limit on a job's processes and threads, when limits are on.
const DefaultProcesses = 4096

// Limits configures the resource limits of a node's jobs. The zero value enforces none.
// docs/security/resource-limits.md describes how each platform enforces them.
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
func (l Limits) of(a *entropy.Assignment) supervisor.Limits {
	if !l.On {
		return supervisor.Limits{}
	}
	return supervisor.Limits{Memory: int64(a.Resources[entropy.ResourceMemory] / entropy.Unit), CPU: a.Resources[entropy.ResourceCPU],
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
