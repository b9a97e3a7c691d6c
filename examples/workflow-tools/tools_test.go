package tools_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// doomedSquare replaces square.sh. The first task names its worker, and waits to be killed with it.
const doomedSquare = `#!/bin/sh
: "${SLURMD_NODENAME:?the task does not run in a job}"
ln -s "$SLURMD_NODENAME" victim 2> /dev/null && exec tail -f /dev/null
echo $(($1 * $1))
`

// TestToolsSurviveAKilledWorker runs each example while a worker is killed in the middle of a
// task. The sum must be right, and no job may be left.
func TestToolsSurviveAKilledWorker(t *testing.T) {
	python, err := filepath.Abs("../../bin/tools/workflows/bin/python") // from scripts/install-test-tools
	if err != nil {
		t.Fatal(err)
	}
	seconds := func(d time.Duration) string { return fmt.Sprint(int(await.Scaled(d).Seconds())) }
	for _, c := range []struct {
		name, program, command string
		runs                   []string // states that sacct must show
		soak                   bool     // it also needs --no-requeue
	}{
		{"checkpoint", python, "python with_checkpoint.py " + seconds(10*time.Second), []string{"REQUEUED", "NODE_FAIL", "COMPLETED"}, false},
		{"parsl", python, "python with_parsl.py " + seconds(10*time.Second), nil, false},
		{"dask", python, "python with_dask.py", nil, false},
		{"submitit", python, "python with_submitit.py", []string{"NODE_FAIL", "COMPLETED"}, false},
		{"snakemake", "/usr/bin/snakemake", "snakemake --slurm --jobs 3 --retries 1 >&2 && cat total", []string{"NODE_FAIL", "COMPLETED"}, true},
		{"batchtools", "/usr/lib/R/site-library/batchtools", "Rscript with_batchtools.R", []string{"NODE_FAIL", "COMPLETED"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.Integration(t)
			if c.soak && os.Getenv("ENTROPY_TEST_SOAK") == "" {
				t.Skip("make soak runs it")
			}
			if _, err := os.Stat(c.program); err != nil {
				testenv.Missing(t, "%s is missing; scripts/install-test-tools installs it, with --soak for Snakemake and batchtools", c.program)
			}
			testenv.Program(t, "pgrep")
			t.Parallel()
			l := newLab(t, filepath.Dir(c.program))
			if c.soak {
				l.run("entropy policy set --no-requeue")
			}
			if got := l.runAndKill(c.command); got != "14" {
				t.Errorf("the sum is %q, want 14", got)
			}
			await.UntilWithin(t, await.Limit, func() string { return "the end of all jobs:\n" + l.run("squeue") }, func() bool { return l.run("sleep 0.2; squeue -h") == "" })
			runs := l.run("sacct -X -D -n -P -o JobID,State")
			for _, state := range c.runs {
				if !strings.Contains(runs, state) {
					t.Errorf("no run ended as %s:\n%s", state, runs)
				}
			}
		})
	}
}

// lab is a control plane with the workers w1 and w2, which share a copy of this directory with the user.
type lab struct {
	t   *testing.T
	dir string
	env []string // the user's
}

// newLab starts a lab. The user has the directory tools on PATH, and the workers do not.
func newLab(t *testing.T, tools string) *lab {
	t.Helper()
	dir, err := os.MkdirTemp("", "lab") // short, for the sockets
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { leftovers.Sweep(dir) })
	l := &lab{t, dir, []string{"HOME=" + dir, "TMPDIR=" + dir, "PATH=" + dir + "/bin:/usr/bin:/bin", "GORACE=" + os.Getenv("GORACE")}}
	for _, err := range []error{os.CopyFS(dir+"/copy", os.DirFS(".")), os.WriteFile(dir+"/copy/square.sh", []byte(doomedSquare), 0o700),
		os.Mkdir(dir+"/bin", 0o700), os.Symlink(program.Entropy(t), dir+"/bin/entropy")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	l.run("entropy slurm install --force ~/bin")
	l.run(fmt.Sprintf("entropy control --data ~/control --listen 127.0.0.1:0 --no-discovery --no-gossip --no-bus --no-analyzer --heartbeat 1s --lease-ttl %s > ~/control.log 2>&1 &",
		await.Scaled(8*time.Second)))
	var server string
	await.Until(t, "the control plane", func() bool {
		server = l.run(`sleep 0.1; sed -n 's/^control plane at \([^ ,;]*\).*/\1/p' ~/control.log`)
		return server != ""
	})
	l.env = append(l.env, "ENTROPY_SERVER="+server)
	for _, name := range []string{"w1", "w2"} {
		l.run(fmt.Sprintf("mkdir ~/%s; cd ~/%[1]s; entropy worker --name %[1]s --data $PWD/data --token-file ~/control/worker.token --slots 2 --resource cpu=2 --resource mem=8Gi "+
			"--run-as worker --limits off --container-runtime none --no-discovery --no-gossip > ~/%[1]s.log 2>&1 &", name))
	}
	l.env = append(l.env, "ENTROPY_TOKEN_FILE="+dir+"/control/admin.token", "USER="+l.run("id -un"), "PATH="+dir+"/bin:"+tools+":/usr/bin:/bin")
	await.Until(t, "both workers", func() bool { return l.run("sleep 0.1; sinfo -h -t idle -o %D") == "2" })
	return l
}

func (l *lab) shell(script string) *exec.Cmd {
	c := exec.CommandContext(await.Context(l.t, 5*time.Minute), "bash", "-c", script)
	c.Dir, c.Env, c.Stderr, c.WaitDelay = l.dir+"/copy", l.env, l.t.Output(), time.Second
	return c
}

func (l *lab) run(script string) string {
	l.t.Helper()
	out, err := l.shell(script).Output()
	if err != nil {
		l.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// freeze stops a worker's processes, the parents first, so that none sees another die, as in a power cut.
const freeze = `
freeze() { for pid; do kill -STOP $pid; freeze $(pgrep -P $pid); done; }
freeze $(head -qn 1 agent.lock supervisor.lock)`

// runAndKill runs a tool, kills the worker of its first task with all its jobs, and returns the tool's output.
func (l *lab) runAndKill(command string) string {
	l.t.Helper()
	l.run("{ " + command + "; echo $? > ~/exit.new; mv ~/exit.new ~/exit; } > ~/stdout 2> ~/stderr &")
	ended := func() bool {
		_, err := os.Stat(l.dir + "/exit")
		return err == nil
	}
	report := func() string { return command + "; so far:\n" + l.run("cat ~/stdout ~/stderr; entropy jobs") }
	var victim string
	await.UntilWithin(l.t, 5*time.Minute, report, func() bool {
		victim, _ = os.Readlink(l.dir + "/copy/victim") // it may not be there yet
		return victim != "" || ended()
	})
	if victim == "" {
		l.t.Fatalf("no task ran for %s", report())
	}
	l.run("cd ~/" + victim + "/data/worker-state" + freeze)
	leftovers.Sweep(filepath.Join(l.dir, victim)) // the agent, the supervisor and the jobs all name that directory
	if await.UntilWithin(l.t, 5*time.Minute, report, ended); l.run("cat ~/exit") != "0" {
		l.t.Fatalf("failed: %s", report())
	}
	return l.run("cat ~/stdout")
}
