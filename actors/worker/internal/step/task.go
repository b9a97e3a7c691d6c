package step

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/guest"
)

// task is one process of a step. Its exported fields are sent to the node that runs it.
type task struct {
	Argv []string
	Dir  string // absolute; on its way to another node, relative to the job's working directory if it is below it
	Env  map[string]string
	GPUs []int // positions among the job's GPUs on its node; nil means all

	id, rank       int
	stdin          io.Reader
	stdout, stderr io.Writer
	done           func() // flushes its output and closes its input

	process *os.Process         // of a task on this node
	signals chan syscall.Signal // of a task on another node
}

const (
	// remoteArgument makes srun read a task from standard input and become it.
	remoteArgument = "--remote-task"
	// exitNotRun is the exit code of a task whose program could not be started, as in Slurm.
	exitNotRun = 2
	// outputWait is how long the output of a task is read after it has exited.
	outputWait = 2 * time.Second
)

// start starts a task, and sends its end.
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
	path, env, err := t.resolve()
	cmd := &exec.Cmd{Path: path, Args: t.Argv, Env: env, Dir: t.Dir, Stdin: t.stdin,
		Stdout: t.stdout, Stderr: t.stderr, SysProcAttr: endWithParent(), WaitDelay: outputWait}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		finish(exitNotRun, err)
		return
	}
	t.process = cmd.Process
	go func() {
		_ = cmd.Wait() // its state says more
		if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signaled() {
			name := s.Signal().String()
			finish(128+int(s.Signal()), errors.New(strings.ToUpper(name[:1])+name[1:]))
		} else {
			finish(s.ExitStatus(), nil)
		}
	}()
}

// signal signals a task. Skip means that its worker does that.
func (t *task) signal(s syscall.Signal, skip bool) {
	switch {
	case skip:
	case t.process != nil:
		_ = t.process.Signal(s) // it may have ended
	default:
		select {
		case t.signals <- s:
		default: // it has ended
		}
	}
}

// gpuVariables list the GPUs that a process may use.
var gpuVariables = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK"}

// isLocal reports whether a variable belongs to the node, so that a task has that of its own node.
func isLocal(name string) bool {
	return strings.HasPrefix(name, "ENTROPY_") || slices.Contains(gpuVariables, name) ||
		slices.Contains([]string{"TMPDIR", "GLOO_SOCKET_IFNAME", "SLURM_JOB_GPUS", "SLURM_CPUS_ON_NODE"}, name)
}

// resolve returns the program and the environment of a task on this node.
func (t *task) resolve() (path string, env []string, err error) {
	for _, entry := range os.Environ() {
		if name, value, _ := strings.Cut(entry, "="); isLocal(name) {
			if _, set := t.Env[name]; !set {
				t.Env[name] = value
			}
		}
	}
	if t.Env["SLURM_JOB_GPUS"] != "" {
		t.Env["SLURM_STEP_GPUS"] = t.Env["SLURM_JOB_GPUS"]
	}
	for _, name := range slices.Concat(gpuVariables, []string{"SLURM_STEP_GPUS"}) {
		all := strings.Split(t.Env[name], ",")
		if len(t.GPUs) == 0 || t.Env[name] == "" || slices.Max(t.GPUs) >= len(all) {
			continue
		}
		own := make([]string, len(t.GPUs))
		for i, position := range t.GPUs {
			own[i] = all[position]
		}
		t.Env[name] = strings.Join(own, ",")
	}
	t.Env["PWD"] = t.Dir
	for name, value := range t.Env {
		env = append(env, name+"="+value)
	}
	if path = t.Argv[0]; strings.Contains(path, "/") {
		return path, env, nil
	}
	search, ok := t.Env["PATH"]
	if !ok {
		search = os.Getenv("PATH")
	}
	for _, dir := range append(filepath.SplitList(search), ".") { // Slurm also looks in the working directory
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(t.Dir, dir)
		}
		if found, err := exec.LookPath(filepath.Join(dir, path)); err == nil {
			return found, env, nil
		}
	}
	return "", nil, fmt.Errorf("%s: command not found", path)
}

// runRemote runs a task on another node. The task travels ahead of its standard input, because
// everyone can read a command line.
func (j *Job) runRemote(t *task) (int, error) {
	sent := task{Argv: t.Argv, Dir: t.Dir, GPUs: t.GPUs, Env: make(map[string]string, len(t.Env))}
	for name, value := range t.Env {
		if !isLocal(name) && (name != "HOME" || !j.Copy) {
			sent.Env[name] = value
		}
	}
	if below, err := filepath.Rel(j.Workdir, t.Dir); err == nil && filepath.IsLocal(below) {
		sent.Dir = below
	}
	var text bytes.Buffer
	if err := gob.NewEncoder(&text).Encode(sent); err != nil {
		return exitNotRun, err
	}
	head := bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(text.Len())), text.Bytes()...))
	code, err := guest.Run(j.Pass, t.rank, guest.Command{Shell: `exec "$` + EnvDir + `/bin/srun" ` + remoteArgument,
		Stdin: io.MultiReader(head, t.stdin), Stdout: t.stdout, Stderr: t.stderr, Signals: t.signals})
	if err != nil {
		return 1, err
	}
	return code, nil
}

// becomeTask replaces this process by the task that runRemote sends. It returns only an error.
func (j *Job) becomeTask() error {
	var size uint32
	if err := binary.Read(os.Stdin, binary.BigEndian, &size); err != nil {
		return fmt.Errorf("read the task: %w", err)
	}
	var t task
	if err := gob.NewDecoder(io.LimitReader(os.Stdin, int64(size))).Decode(&t); err != nil {
		return fmt.Errorf("read the task: %w", err)
	}
	if !filepath.IsAbs(t.Dir) {
		t.Dir = filepath.Join(j.Workdir, t.Dir)
	}
	if _, set := t.Env["HOME"]; !set && j.Copy {
		t.Env["HOME"] = os.Getenv("HOME")
	}
	t.Env["SLURM_TASK_PID"] = strconv.Itoa(os.Getpid())
	path, env, err := t.resolve()
	if err == nil {
		err = os.Chdir(t.Dir)
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("execute %s: %w", path, syscall.Exec(path, t.Argv, env))
}
