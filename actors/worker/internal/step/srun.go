package step

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

const usage = `usage: srun [OPTION...] COMMAND [ARG...]

Run tasks on the nodes of this batch job. See docs/jobs/slurm.md.`

// killGrace is the time between SIGTERM and SIGKILL when srun ends its tasks.
const killGrace = 30 * time.Second

// srun runs a step, and returns the highest exit code of its tasks.
func (j *Job) srun(args []string) (int, error) {
	o, given := inheritedOptions(), slurm.Options{}
	command, err := slurm.Srun().Parse(args, given)
	o.Override(given)
	switch {
	case err != nil:
		return 255, err
	case o.Has("help") || o.Has("usage"):
		fmt.Println(usage)
		return 0, nil
	case o.Has("version"):
		fmt.Println(slurm.Version)
		return 0, nil
	case o["mpi"] == "list":
		fmt.Println(slurm.MPITypes)
		return 0, nil
	case len(command) == 0:
		return 1, errors.New("no command given to execute")
	}
	limit, err := parseLimits(o)
	l, lerr := j.layout(o)
	if err := errors.Join(err, lerr); err != nil {
		return 1, err
	}
	if err := o.CheckStep(os.Getenv("SLURM_JOB_ID"), l.Tasks); err != nil {
		return 1, err
	}
	warnOfOptions(given, command)
	warnOfVariables()
	if o.Has("test-only") {
		fmt.Fprintln(os.Stderr, "srun: the step is valid and was not started")
		return 0, nil
	}
	file, err := os.OpenFile(j.Dir+"/slots", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 1, err
	}
	defer file.Close()
	shares, err := slots{file}.allocate(j, &l)
	if err != nil {
		return 1, fmt.Errorf("wait for the job's CPUs: %w", err)
	}
	tasks, err := j.tasks(o, &l, shares, command)
	if err != nil {
		return 1, err
	}
	if len(tasks) > 1 && !o.Has("mpi") {
		mpi := j.detectMPI(tasks)
		defer mpi.close()
		limit.mpi = mpi.called
	}
	if o.Has("pty") {
		j.assignTerminal(tasks)
	}
	return j.runTasks(o, tasks, limit)
}

// tasks distributes a step's tasks over its nodes: in blocks, or round-robin with --distribution=cyclic.
func (j *Job) tasks(o slurm.Options, l *layout, shares []share, command []string) ([]*task, error) {
	env, err := j.stepVariables(o, l, shares)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(o["chdir"])
	if err != nil {
		return nil, err
	}
	cyclic := strings.HasPrefix(o["distribution"], "cyclic")
	tasks, first := make([]*task, l.Tasks), 0
	for node, s := range shares {
		ids := make([]string, l.TasksOn(node))
		for local := range ids {
			id := first + local
			if cyclic {
				id = node + local*len(shares)
			}
			ids[local] = strconv.Itoa(id)
			t := &task{Argv: command, Dir: dir, Env: maps.Clone(env), id: id, rank: s.rank}
			if err := j.bindGPUs(t, l, s.gpus, local); err != nil {
				return nil, err
			}
			t.Env["SLURM_PROCID"], t.Env["SLURM_LOCALID"], t.Env["SLURM_NODEID"] = ids[local], strconv.Itoa(local), strconv.Itoa(node)
			t.Env["SLURMD_NODENAME"] = j.Nodes[s.rank].Name
			tasks[id] = t
		}
		for _, t := range tasks {
			if t != nil && t.rank == s.rank {
				t.Env["SLURM_GTIDS"] = strings.Join(ids, ",")
			}
		}
		first += len(ids)
	}
	return tasks, nil
}

// stepVariables returns the environment that all tasks of a step have.
func (j *Job) stepVariables(o slurm.Options, l *layout, shares []share) (map[string]string, error) {
	env, err := slurm.Export(o["export"], os.Environ())
	id, serr := j.nextStep()
	if err := errors.Join(err, serr); err != nil {
		return nil, err
	}
	dropOuterDetector(env)
	names, counts := make([]string, len(shares)), make([]int, len(shares))
	for i, s := range shares {
		names[i], counts[i] = j.Nodes[s.rank].Name, l.TasksOn(i)
	}
	step, tasks, nodes := strconv.Itoa(id), strconv.Itoa(l.Tasks), strconv.Itoa(l.Nodes)
	maps.Copy(env, map[string]string{"SLURM_STEP_ID": step, "SLURM_STEPID": step, "SLURM_STEP_NODELIST": slurm.CompressHosts(names),
		"SLURM_STEP_NUM_NODES": nodes, "SLURM_STEP_NUM_TASKS": tasks, "SLURM_STEP_TASKS_PER_NODE": slurm.Repeats(counts),
		"SLURM_LAUNCH_NODE_IPADDR": cmp.Or(j.Nodes[j.Rank].Address, "127.0.0.1"), "SLURM_SRUN_COMM_HOST": cmp.Or(j.Nodes[j.Rank].Address, "127.0.0.1")})
	if env["SLURM_DISTRIBUTION"] = cmp.Or(o["distribution"], "block"); l.Tasks <= l.Nodes && !o.Has("distribution") {
		env["SLURM_DISTRIBUTION"] = "cyclic"
	}
	if !o.Has("preserve-env") {
		maps.Copy(env, map[string]string{"SLURM_NTASKS": tasks, "SLURM_NPROCS": tasks, "SLURM_NNODES": nodes, "SLURM_TASKS_PER_NODE": slurm.Repeats(counts)})
	}
	for option, name := range map[string]string{"cpus-per-task": "SLURM_CPUS_PER_TASK", "job-name": "SLURM_JOB_NAME"} {
		if o.Has(option) {
			env[name] = o[option]
		}
	}
	return env, nil
}

// end describes how a task exited.
type end struct {
	task *task
	code int
	err  error
}

// StopSignal asks srun to send SIGSTOP to its tasks. srun cannot catch and forward SIGSTOP itself.
const StopSignal = syscall.SIGVTALRM

// runTasks starts the tasks, passes signals on to them, and waits for all.
func (j *Job) runTasks(o slurm.Options, tasks []*task, limit limits) (int, error) {
	streams := newStreams(j, o)
	defer streams.close()
	for _, t := range tasks {
		if err := streams.connect(t, len(tasks)); err != nil {
			return 1, err
		}
		if t.rank != j.Rank {
			j.pack(t)
		}
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGCONT, syscall.SIGXCPU, StopSignal)
	marker := j.Dir + "/steps/" + strconv.Itoa(os.Getpid())
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return 1, err
	}
	defer os.Remove(marker)
	defer j.relayRequeues(tasks)()
	ends := make(chan end, len(tasks))
	for _, t := range tasks {
		j.start(t, ends)
	}
	streams.broadcast()
	return j.supervise(o, tasks, limit, signals, ends), nil
}

func (j *Job) supervise(o slurm.Options, tasks []*task, limit limits, signals <-chan os.Signal, ends <-chan end) (highest int) {
	var timeout, stragglers, kill <-chan time.Time
	if limit.step > 0 {
		timeout = time.After(limit.step)
	}
	send := func(s os.Signal) {
		for _, t := range tasks {
			t.signal(s.(syscall.Signal), s == syscall.SIGTERM && j.has("ending"))
		}
	}
	stop := func() {
		if kill == nil {
			send(syscall.SIGTERM)
			kill = time.After(killGrace)
		}
	}
	for left := len(tasks); left > 0; {
		select {
		case s := <-signals:
			if s == StopSignal {
				s = syscall.SIGSTOP
			}
			send(s)
		case <-timeout:
			fmt.Fprintln(os.Stderr, "srun: error: the step has reached its time limit")
			stop()
		case <-stragglers:
			fmt.Fprintf(os.Stderr, "srun: error: the first task exited %v ago, so --wait ends the others\n", limit.wait)
			highest = max(highest, 1) // fail the step even if the tasks exit with 0 on SIGTERM
			stop()
		case <-limit.mpi:
			fmt.Fprintln(os.Stderr, mpiRefusal)
			highest, limit.mpi = max(highest, 1), nil
			stop()
		case <-kill:
			send(syscall.SIGKILL)
		case e := <-ends:
			if left--; stragglers == nil && limit.wait > 0 {
				stragglers = time.After(limit.wait)
			}
			if highest = max(highest, e.code); e.code != 0 {
				j.report(e)
			}
			if e.code != 0 && o.Has("kill-on-bad-exit") && o["kill-on-bad-exit"] != "0" {
				stop()
			}
		}
	}
	return highest
}

// report prints a task's failure with the same wording as Slurm.
func (j *Job) report(e end) {
	how := fmt.Sprintf("Exited with exit code %d", e.code)
	if e.err != nil {
		how = e.err.Error()
	}
	fmt.Fprintf(os.Stderr, "srun: error: %s: task %d: %s\n", j.Nodes[e.task.rank].Name, e.task.id, how)
}
