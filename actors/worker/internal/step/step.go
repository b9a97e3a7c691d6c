// Package step implements srun, and the part of scontrol that needs no control plane, inside a batch job. The worker's
// own program acts as srun or scontrol when a job invokes it under that name.
//
// The supervisor gives each batch job a directory, which ENTROPY_BATCH names:
//
//	job.json   the [Job]
//	bin/       links to the program; first in the job's PATH
//	steps/PID  exists while that srun runs
//	slots      its byte-range locks are the CPUs and GPUs that steps hold
//	requeue    created by scontrol requeue
//	relay      a FIFO with which scontrol requeue on another node calls the first
//	local      digests of the node's own variables, as the script got them
//	ending     created by the supervisor before it sends SIGTERM to all processes
package step

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
)

// EnvDir is the environment variable that holds the path of the batch job's directory; see the package documentation.
const EnvDir = "ENTROPY_BATCH"

// Job describes the batch job that srun or scontrol runs in.
type Job struct {
	Dir       string `json:"-"`
	Nodes     []Node `json:"nodes"`          // by rank
	Rank      int    `json:"rank"`           // rank of this node
	Pass      string `json:"pass,omitempty"` // the credentials file with which the first node connects to the others
	Workdir   string `json:"workdir"`
	Copy      bool   `json:"copy,omitempty"` // Workdir is a copy of the submitter's directory
	NoRequeue bool   `json:"no_requeue,omitempty"`

	Devices []string `json:"devices,omitempty"` // the variables that name the job's GPUs on this node, as NAME=VALUE
}

// Node is one host of a job.
type Node struct {
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	CPUs    int    `json:"cpus"`
	GPUs    int    `json:"gpus,omitempty"`
}

// Create makes the job's directory, with links to program.
func (j *Job) Create(program string) error {
	text, err := json.Marshal(j)
	err = errors.Join(err, os.MkdirAll(j.Bin(), 0o700), os.MkdirAll(j.Dir+"/steps", 0o700))
	if err != nil {
		return err
	}
	if j.Rank > 0 {
		if err := syscall.Mkfifo(j.Dir+"/relay", 0o600); err != nil {
			return err
		}
	}
	names := []string{"srun", "scontrol"}
	if isCommandLine() {
		names = append(names, "sbatch", "squeue", "sacct", "sinfo", "scancel")
	}
	for _, name := range names {
		if err := os.Symlink(program, j.Bin()+"/"+name); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return os.WriteFile(j.Dir+"/job.json", text, 0o600)
}

// Bin returns the directory with the links for commands such as srun. It must be in the job's PATH.
func (j *Job) Bin() string { return j.Dir + "/bin" }

// IsStep reports whether a process of the job is a running srun.
func (j *Job) IsStep(pid int) bool { return j.has("steps/" + strconv.Itoa(pid)) }

// WantsRequeue reports whether the job has called scontrol requeue.
func (j *Job) WantsRequeue() bool { return j.has("requeue") }

// MarkEnding records that the supervisor is about to send SIGTERM to all tasks, so that srun does not send it a second time.
func (j *Job) MarkEnding() error { return os.Mkdir(j.Dir+"/ending", 0o700) }

func (j *Job) has(name string) bool {
	_, err := os.Lstat(j.Dir + "/" + name)
	return err == nil
}

// isCommandLine reports whether this program is the entropy command, and not one that embeds a worker.
func isCommandLine() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && strings.HasSuffix(info.Path, "/entropy/cmd/entropy")
}

// Wanted reports whether this process was started as a command that [Main] implements.
func Wanted() bool {
	if os.Getenv(EnvDir) == "" || len(os.Args) == 0 {
		return false
	}
	name := filepath.Base(os.Args[0])
	return name == "srun" || name == "scontrol" && (!isCommandLine() || localControl(os.Args[1:]) != nil)
}

// Main runs the command that the process was started as, and returns its exit code. It must be called on the main
// thread, because the tasks are killed when the calling thread exits.
func Main() int {
	name := filepath.Base(os.Args[0])
	code, err := run(name, os.Args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: error: %v\n", name, err)
		return max(code, 1)
	}
	return code
}

func run(name string, args []string) (int, error) {
	j := &Job{Dir: os.Getenv(EnvDir)}
	text, err := os.ReadFile(j.Dir + "/job.json")
	if err == nil {
		err = json.Unmarshal(text, j)
	}
	switch {
	case err != nil || j.Rank >= len(j.Nodes):
		return 1, fmt.Errorf("%s names a job that has ended; unset it to run a new job", EnvDir)
	case name == "srun" && len(args) == 1 && args[0] == remoteArgument:
		return exitNotRun, j.becomeTask()
	case name == "srun" && len(args) > 1 && args[0] == scriptArgument:
		return becomeScript(args[1:])
	case name == "srun" && len(args) > 0 && args[0] == shellArgument:
		return j.remoteShell(args[1:])
	case name == "srun":
		return j.srun(args)
	}
	if command := localControl(args); command != nil {
		return 0, command(j)
	}
	return 1, errors.New("on this worker, scontrol supports only show hostnames, and requeue of the job itself")
}
