package step

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

const (
	// remoteArgument makes srun read a task from standard input and exec it.
	remoteArgument = "--remote-task"
	// shellArgument makes srun the remote shell of mpirun.
	shellArgument = "--remote-shell"
	// exitNoShell is the exit code of a remote shell that has failed, as in ssh.
	exitNoShell = 255
)

// isLocal reports whether the named environment variable has a separate value on each node.
func (j *Job) isLocal(name string) bool {
	return strings.HasPrefix(name, "ENTROPY_") || slices.Contains(gpuVariables, name) || name == "HOME" && j.Copy ||
		slices.Contains([]string{"TMPDIR", "APPTAINER_MOUNT", "GLOO_SOCKET_IFNAME", "SLURM_JOB_GPUS", "SLURM_CPUS_ON_NODE"}, name)
}

// RecordEnvironment notes the variables that the script starts with, so that srun can tell which
// ones it has changed.
func (j *Job) RecordEnvironment(environ []string) error {
	var digests []byte
	for name, value := range envMap(environ) {
		if j.isLocal(name) {
			digests = append(digests, digest(name, value)...)
		}
	}
	return os.WriteFile(j.Dir+"/local", digests, 0o600)
}

// digest hashes a variable, so that its value, which may be a token, is not stored.
func digest(name, value string) []byte {
	return fmt.Appendf(nil, "%x\n", sha256.Sum256([]byte(name+"="+value)))
}

// pack prepares a task for another node. It leaves out the variables that this node's worker has set.
func (j *Job) pack(t *task) {
	unchanged, err := os.ReadFile(j.Dir + "/local")
	own := envMap(j.Devices)
	maps.DeleteFunc(t.Env, func(name, value string) bool {
		_, granted := own[name]
		return j.isLocal(name) && (err != nil || granted || bytes.Contains(unchanged, digest(name, value)))
	})
	propagate.Record(t.Env)
	real, _ := filepath.EvalSymlinks(j.Workdir) // on error, "" matches no path below
	pairs := [][2]string{{j.Workdir, t.Dir}, {real, t.Dir}}
	if dir, err := filepath.EvalSymlinks(t.Dir); err == nil && j.Copy { // the script may have entered the copy by the submitter's path
		pairs = append(pairs, [2]string{real, dir})
	}
	for _, pair := range pairs {
		if below, err := filepath.Rel(pair[0], pair[1]); err == nil && filepath.IsLocal(below) {
			t.Dir = below
			break
		}
	}
	t.Temp = filepath.Dir(j.Dir)
}

// unpack adapts the paths and settings of a task received from another node, so that it can run on this one.
func (j *Job) unpack(t *task) {
	temp := filepath.Dir(j.Dir)
	if t.Temp != "" { // under Slurm, $TMPDIR has the same path on all nodes
		here := strings.NewReplacer(t.Temp, temp).Replace
		for name, value := range t.Env {
			t.Env[name] = here(value)
		}
		for i, arg := range t.Argv {
			t.Argv[i] = here(arg)
		}
		t.Dir = here(t.Dir)
	}
	if !filepath.IsAbs(t.Dir) {
		if t.Dir = filepath.Join(j.Workdir, t.Dir); j.Copy { // the directory may exist only in the first node's copy
			_ = os.MkdirAll(t.Dir, 0o777) // Chdir reports a failure later
		}
	}
	applySettings(t.Env)
	if dir := t.Env["TMPDIR"]; dir != "" {
		if err := os.MkdirAll(t.abs(dir), 0o700); err != nil {
			warnf("%s: TMPDIR is set to %s instead: %v", j.Nodes[j.Rank].Name, temp, err)
			t.Env["TMPDIR"] = temp
		}
	}
}

// runRemote runs a packed task on its node. It sends the task as a prefix of standard input, because every user can
// read a command line.
func (j *Job) runRemote(t *task) (int, error) {
	var text bytes.Buffer
	if err := gob.NewEncoder(&text).Encode(t); err != nil {
		return exitNotRun, err
	}
	head := bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(text.Len())), text.Bytes()...))
	code, err := guest.Run(j.Pass, t.rank, guest.Command{Shell: `exec "$` + EnvDir + `/bin/srun" ` + remoteArgument,
		Stdin: io.MultiReader(head, t.stdin), Stdout: t.stdout, Stderr: t.stderr, Signals: t.signals, Task: !t.shell})
	if err != nil {
		return 1, err
	}
	return code, nil
}

// becomeTask execs the task that runRemote sends. It returns only on failure.
func (j *Job) becomeTask() error {
	var size uint32
	if err := binary.Read(os.Stdin, binary.BigEndian, &size); err != nil {
		return fmt.Errorf("read the task: %w", err)
	}
	var t task
	if err := gob.NewDecoder(io.LimitReader(os.Stdin, int64(size))).Decode(&t); err != nil {
		return fmt.Errorf("read the task: %w", err)
	}
	j.unpack(&t)
	t.Env["SLURM_TASK_PID"] = strconv.Itoa(os.Getpid())
	path, err := t.lookPath(t.Argv[0])
	if err == nil {
		err = os.Chdir(t.Dir)
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("execute %s: %w", path, syscall.Exec(path, t.Argv, j.environment(&t)))
}

// RemoteShell returns the command that mpirun uses in place of ssh. Unlike ssh, it passes its environment to the remote
// command. That matches Slurm, where mpirun starts its daemons with srun.
func (j *Job) RemoteShell() []string { return []string{j.Bin() + "/srun", shellArgument} }

func (j *Job) remoteShell(args []string) (int, error) {
	if len(args) > 0 && (args[0] == "--nodelist" || args[0] == "-N") { // from mpiexec -launcher slurm
		return j.srun(append([]string{"--mpi=none", "--overlap"}, args...))
	}
	addresses, names := make([]string, len(j.Nodes)), make([]string, len(j.Nodes))
	for i, n := range j.Nodes {
		addresses[i], names[i] = n.Address, n.Name
	}
	ask := func(rank int, command string, stdout io.Writer) error {
		_, err := guest.Run(j.Pass, rank, guest.Command{Shell: command, Task: true, Stdin: strings.NewReader(""), Stdout: stdout, Stderr: io.Discard})
		return err
	}
	rank, command, err := rsh.Members{Own: j.Rank, Addresses: addresses, Nodes: names, Ask: ask}.Parse(args)
	if err != nil {
		return exitNoShell, err
	}
	if rank == j.Rank {
		return rsh.RunHere(command)
	}
	t := &task{Argv: []string{"/bin/sh", "-c", command}, Dir: j.Workdir, Env: envMap(os.Environ()), rank: rank, shell: true,
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr}
	t.Env["SLURMD_NODENAME"], t.Env["HOSTNAME"], t.Env["SLURM_NODEID"] = j.Nodes[rank].Name, j.Nodes[rank].Name, strconv.Itoa(rank)
	j.pack(t)
	defer j.relayRequeues([]*task{t})()
	code, err := j.runRemote(t)
	if err != nil {
		return exitNoShell, err
	}
	return code, nil
}
