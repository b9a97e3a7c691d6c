package step_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

// TestMain lets the test binary act as srun and scontrol, as a worker's program does.
func TestMain(m *testing.M) {
	if step.Wanted() {
		os.Exit(step.Main())
	}
	os.Exit(leftovers.Run(m))
}

// newJob creates a batch job on one node with four CPUs and two GPUs.
func newJob(t *testing.T, noRequeue bool) *step.Job {
	t.Helper()
	j := &step.Job{Dir: t.TempDir(), Workdir: t.TempDir(), Nodes: []step.Node{{Name: "n1", CPUs: 4, GPUs: 2}}, NoRequeue: noRequeue,
		Devices: []string{"CUDA_VISIBLE_DEVICES=5,7", "ROCR_VISIBLE_DEVICES=2,3", "HIP_VISIBLE_DEVICES=0,1"}}
	self, err := os.Executable()
	if err == nil {
		err = j.Create(self)
	}
	if err != nil {
		t.Fatal(err)
	}
	return j
}

// run runs a script of a job, and returns its output with the lines sorted, and its exit code.
func run(t *testing.T, j *step.Job, script string) (string, int) {
	t.Helper()
	c := exec.CommandContext(await.Context(t, await.Limit), "/bin/sh", "-c", script)
	c.Dir = j.Workdir
	c.Env = []string{step.EnvDir + "=" + j.Dir, "PATH=" + j.Bin() + ":/usr/bin:/bin", "GORACE=" + os.Getenv("GORACE"),
		"SLURM_JOB_ID=17", "SLURM_JOB_NODELIST=n1", "CUDA_VISIBLE_DEVICES=5,7"}
	out, err := c.CombinedOutput()
	if c.ProcessState == nil {
		t.Fatal(err)
	}
	return strings.Join(slices.Sorted(strings.Lines(string(out))), ""), c.ProcessState.ExitCode()
}

func TestSrun(t *testing.T) {
	for name, c := range map[string]struct {
		script, want string
		code         int
	}{
		"ranks":              {`srun -n2 sh -c 'echo $SLURM_PROCID/$SLURM_NTASKS $SLURM_GTIDS $SLURMD_NODENAME'`, "0/2 0,1 n1\n1/2 0,1 n1\n", 0},
		"tasks of the job":   {`SLURM_NTASKS=3 srun echo x`, "x\nx\nx\n", 0},
		"step numbers":       {`srun printenv SLURM_STEP_ID; srun printenv SLURM_STEP_ID`, "0\n1\n", 0},
		"labels":             {`srun -n2 --label printf 'no newline'`, "0: no newline\n1: no newline\n", 0},
		"input to all":       {`echo in | srun -n2 cat`, "in\nin\n", 0},
		"input to one":       {`echo in | srun -n2 -l --input 1 cat`, "1: in\n", 0},
		"output files":       {`srun -n2 -o out/%t printenv SLURM_PROCID; grep . out/*`, "out/0:0\nout/1:1\n", 0},
		"truncate or append": {`echo a >f; srun -o f echo b; srun -o f --open-mode append echo c; cat f`, "b\nc\n", 0},
		"a GPU for each":     {`srun -n2 -l --gpus-per-task 1 printenv CUDA_VISIBLE_DEVICES`, "0: 5\n1: 7\n", 0},
		"tasks per GPU":      {`srun -l --ntasks-per-gpu 2 printenv CUDA_VISIBLE_DEVICES`, "0: 5\n1: 5\n2: 7\n3: 7\n", 0},
		"a map of GPUs":      {`srun -n3 -l --gpu-bind map_gpu:1,0 printenv CUDA_VISIBLE_DEVICES`, "0: 7\n1: 5\n2: 7\n", 0},
		"no binding":         {`srun -n2 --gpus-per-task 1 --gpu-bind none printenv CUDA_VISIBLE_DEVICES`, "5,7\n5,7\n", 0},
		"no GPUs":            {`srun --gres none printenv CUDA_VISIBLE_DEVICES`, "\n", 0},
		"another job's GPU":  {`CUDA_VISIBLE_DEVICES=0 srun printenv CUDA_VISIBLE_DEVICES`, "5,7\n", 0},
		"AMD":                {`srun -n2 --gpus-per-task 1 sh -c 'echo $ROCR_VISIBLE_DEVICES $HIP_VISIBLE_DEVICES'`, "2 0\n3 0\n", 0},
		"output of one":      {`srun -n2 -o 1 printenv SLURM_PROCID`, "1\n", 0},
		"no check for MPI":   {`for o in -n1 '-n2 --mpi=none' '-n2 srun --overlap -n1'; do srun $o sh -c 'printf %s $PMI_PORT'; done`, "", 0},
		"a port scan":        {`srun -n2 bash -c 'exec 3<>/dev/tcp/${PMI_PORT/://}; printf %4096s >&3; cat <&3'`, "", 0},
		"host file":          {`SLURM_HOSTFILE=f srun true`, "srun: warning: the environment variable SLURM_HOSTFILE is ignored\n", 0},
		"overcommit":         {`srun -n5 --overcommit true`, "", 0},
		"highest exit code": {`srun -n2 sh -c 'exit $((SLURM_PROCID + 3))'`,
			"srun: error: n1: task 0: Exited with exit code 3\nsrun: error: n1: task 1: Exited with exit code 4\n", 4},
		"kill on bad exit": {`srun -n2 --kill-on-bad-exit=1 sh -c 'test $SLURM_PROCID = 1 && exec sleep 600'`,
			"srun: error: n1: task 0: Exited with exit code 1\nsrun: error: n1: task 1: Terminated\n", 143},
		"signal": {`mkfifo up; srun sh -c 'echo >up; exec sleep 600' & read x <up; kill -TERM $!; wait $!`,
			"srun: error: n1: task 0: Terminated\n", 143},
		"missing program": {`srun absent`, "srun: error: n1: task 0: absent: command not found\n", 2},
		// The second step runs while the first holds one GPU, so it gets the other.
		"steps share the GPUs": {`mkfifo up end; srun --gpus 1 sh -c 'echo $CUDA_VISIBLE_DEVICES; echo >up; read x <end' &
			read x <up; srun --gpus 1 printenv CUDA_VISIBLE_DEVICES; echo >end; wait`, "5\n7\n", 0},
		// Each step needs all CPUs, so the steps must run one at a time. If two overlap, mkdir fails.
		"steps take turns": {`for i in 1 2 3; do srun -c4 sh -c 'mkdir held && echo ran && rmdir held' & done; wait`, "ran\nran\nran\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got, code := run(t, newJob(t, false), c.script); got != c.want || code != c.code {
				t.Errorf("%s: exit %d, output %q; want %d, %q", c.script, code, got, c.code, c.want)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	j := newJob(t, true)
	for script, want := range map[string]string{
		"srun":                                "no command given",
		"srun -N2 true":                       "needs 2 nodes, but the job has only 1",
		"srun -n3 -c2 true":                   "needs 6 on a node, but the job has 4",
		"srun --gpus 3 true":                  "needs 3 GPUs on a node, but the job has 2",
		"srun -n2 --gpu-bind map_gpu:2 true":  "numbered from 0 to 1",
		"srun -n3 --gpu-bind per_task:1 true": "needs more GPUs",
		"srun --gpu-bind single:0 true":       "invalid --gpu-bind",
		"srun -w n2 true":                     "node n2 is not part of the job",
		"srun -x n1 true":                     "leave none of the job's nodes",
		"srun -n2 --mpi=pmix true":            "start MPI programs with mpirun",
		"srun --multi-prog conf":              "--multi-prog is not supported",
		"srun --jobid 18 true":                "only in the job that it runs in",
		"ENTROPY_BATCH=$PWD srun true":        "names a job that has ended",
		"scontrol requeue 17":                 "submitted with --no-requeue",
		"scontrol requeue 18":                 "supports only show hostnames, and requeue of the job itself",

		`srun -n2 bash -c 'exec 3<>/dev/tcp/${PMI_PORT/://}; echo cmd=initack pmiid=$PMI_ID >&3; cat <&3'`: "start it with mpirun",
	} {
		if got, code := run(t, j, script); code == 0 || !strings.Contains(got, want) {
			t.Errorf("%s: exit %d, output %q; want %q", script, code, got, want)
		}
	}
	if j.WantsRequeue() {
		t.Error("a refused requeue was recorded")
	}
}

func TestScontrol(t *testing.T) {
	j := newJob(t, false)
	if got, code := run(t, j, "scontrol show hostnames; scontrol show hostname 'x[08-10]'"); code != 0 || got != "n1\nx08\nx09\nx10\n" {
		t.Errorf("exit %d, host names %q", code, got)
	}
	if got, code := run(t, j, "scontrol requeue 17"); code != 0 || !j.WantsRequeue() {
		t.Errorf("the requeue was not recorded: exit %d, %s", code, got)
	}
}
