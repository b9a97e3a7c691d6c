package worker

import (
	"errors"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// DefaultProcesses is how many processes and threads a job may have at once where limits
// are on and its worker's owner names no other number.
const DefaultProcesses = 4096

// Limits is what a node's owner holds jobs to. The zero value leaves them what the machine
// gives. docs/security/resource-limits.md says what holds them on which machines.
type Limits struct {
	On        bool  `json:"on"`        // hold each job to the memory and CPUs that it asked for, and to the rest of this
	Auto      bool  `json:"-"`         // On is decided by the node's directory: yes, unless jobs ran there before there were limits
	Processes int   `json:"processes"` // processes and threads of one job; 0: DefaultProcesses, negative: any number
	FileSize  int64 `json:"file_size"` // bytes of one file that a job writes; 0: any size
	Sudo      bool  `json:"sudo"`      // jobs may use programs that run with another user's rights, as sudo does
}

func (l Limits) validate() error {
	if l.FileSize < 0 {
		return errors.New("the size limit for a job's files must not be negative")
	}
	return nil
}

// of returns what an assignment may use.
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

// ProcessesWords says how many processes a job may have.
func (l Limits) ProcessesWords() string {
	if n := l.processes(); n > 0 {
		return fmt.Sprintf("a job can have %d at once, including threads", n)
	}
	return "a job can have any number"
}
