package step

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

// task is one process of a step. Its exported fields are sent to the node that runs it.
type task struct {
	Argv   []string
	Dir    string // absolute, but sent to another node as a relative path if it is inside the job's working directory
	Env    map[string]string
	GPUs   []int  // positions among the job's GPUs on its node; nil means all
	NoGPUs bool   // the step explicitly requested no GPUs
	Temp   string // the job's temporary directory on the node that sent it

	id, rank       int
	stdin          io.Reader
	stdout, stderr io.Writer
	done           func() // flushes its output and closes its input
	terminal       bool   // it has srun's terminal
	detached       bool   // with --pty: another task has the terminal
	shell          bool   // it is a command of the remote shell, and belongs to no step

	send    func(syscall.Signal) // signals a task on this node
	signals chan syscall.Signal  // signals for a task on another node
}

const (
	// exitNotRun is the exit code of a task whose program could not be started, as in Slurm.
	exitNotRun = 2
	// outputWait is how long the output of a task is read after it has exited.
	outputWait = 2 * time.Second
)

// start starts a task. When the task exits, its exit status is sent on the given channel.
func (j *Job) start(t *task, ends chan<- end) {
	finish := func(code int, err error) {
		t.done()
		ends <- end{t, code, err}
	}
	if t.rank != j.Rank {
		t.signals = make(chan syscall.Signal, 16)
		go func() { finish(j.runRemote(t)) }()
		return
	}
	path, err := t.lookPath(t.Argv[0])
	cmd := &exec.Cmd{Path: path, Args: t.Argv, Env: j.environment(t), Dir: t.Dir, Stdin: t.stdin,
		Stdout: t.stdout, Stderr: t.stderr, SysProcAttr: endWithParent(), WaitDelay: outputWait}
	var wait func()
	if err == nil {
		wait, err = t.launch(cmd)
	}
	if err != nil {
		finish(exitNotRun, err)
		return
	}
	go func() {
		wait()
		if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signaled() {
			name := s.Signal().String()
			finish(128+int(s.Signal()), errors.New(strings.ToUpper(name[:1])+name[1:]))
		} else {
			finish(s.ExitStatus(), nil)
		}
	}()
}

// launch starts a task in its own process group. However, a task that reads srun's terminal has to stay in the foreground group.
func (t *task) launch(cmd *exec.Cmd) (wait func(), err error) {
	_, interactive := terminal.Is(os.Stdin)
	if t.terminal = interactive && t.stdin == os.Stdin; t.terminal {
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		t.send = func(s syscall.Signal) { _ = cmd.Process.Signal(s) } // the process may have exited already
		return func() { _ = cmd.Wait() }, nil                         // the caller reads ProcessState
	}
	cmd.SysProcAttr.Setsid = interactive // reading /dev/tty would stop a background group
	group, err := procgroup.Start(cmd)
	if err != nil {
		return nil, err
	}
	t.send = group.Signal
	return group.Wait, nil
}

// signal sends a signal to a task, unless skip indicates that the worker has sent it already.
func (t *task) signal(s syscall.Signal, skip bool) {
	switch {
	case skip:
	case t.terminal && (s == syscall.SIGINT || s == syscall.SIGQUIT): // the terminal already sent the signal
	case t.send != nil:
		t.send(s)
	default:
		select {
		case t.signals <- s:
		default: // the task has ended
		}
	}
}

// environment returns the variables of a task on this node.
func (j *Job) environment(t *task) []string {
	for name, value := range envMap(os.Environ()) {
		if _, set := t.Env[name]; !set && j.isLocal(name) {
			t.Env[name] = value
		}
	}
	j.showGPUs(t)
	t.Env["PWD"] = t.Dir
	return envList(t.Env)
}

// lookPath finds a program as the task would.
func (t *task) lookPath(name string) (string, error) {
	if strings.Contains(name, "/") {
		return name, nil
	}
	search, ok := t.Env["PATH"]
	if !ok {
		search = os.Getenv("PATH")
	}
	for _, dir := range append(filepath.SplitList(search), ".") { // Slurm also looks in the working directory
		if found, err := exec.LookPath(filepath.Join(t.abs(dir), name)); err == nil {
			return found, nil
		}
	}
	return "", fmt.Errorf("%s: command not found", name)
}

// abs returns a path as the task would resolve it.
func (t *task) abs(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(t.Dir, path)
}
