package tools_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// doomedSquare replaces square.sh. The first task records the name of its worker, and all tasks on that worker wait to
// be killed with it. Under submitit, they leave the temporary file of a task that is killed while it saves its result.
const doomedSquare = `#!/bin/sh
: "${SLURMD_NODENAME:?the task does not run in a job}"
unsaved=$SUBMITIT_FOLDER/${SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID}${SLURM_ARRAY_TASK_ID:+_$SLURM_ARRAY_TASK_ID}_0_result.pkl.save_tmp
if [ "$(readlink victim || echo "$SLURMD_NODENAME")" = "$SLURMD_NODENAME" ]; then
	[ -z "$SUBMITIT_FOLDER" ] || : > "$unsaved"
	ln -s "$SLURMD_NODENAME" victim 2> /dev/null
	[ "$(readlink victim)" = "$SLURMD_NODENAME" ] && exec tail -f /dev/null
	[ -z "$SUBMITIT_FOLDER" ] || rm "$unsaved" # another worker was first
fi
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
		soak                   bool     // run only by "make soak", with the policy --no-requeue
	}{
		{"checkpoint", python, "python with_checkpoint.py " + seconds(10*time.Second), []string{"REQUEUED", "NODE_FAIL", "COMPLETED"}, false},
		{"parsl", python, "python with_parsl.py " + seconds(10*time.Second), nil, false},
		{"dask", python, "python with_dask.py", nil, false},
		{"submitit", python, "python with_submitit.py", []string{"NODE_FAIL", "COMPLETED"}, false},
		{"snakemake", "/usr/bin/snakemake", "snakemake --slurm --jobs 3 --retries 1 >&2 && cat total", []string{"NODE_FAIL", "COMPLETED"}, true},
		{"batchtools", "/usr/lib/R/site-library/batchtools", "Rscript with_batchtools.R", []string{"NODE_FAIL", "COMPLETED"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.Release(t, "slurm")
			if c.soak {
				testenv.Soak(t)
			}
			if _, err := os.Stat(c.program); err != nil {
				testenv.Missing(t, "%s is missing; scripts/install-test-tools soak installs it", c.program)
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
	*testbed.Bed
	t *testing.T
}

// newLab starts a lab. The given directory is on the user's PATH, but not on the workers'.
func newLab(t *testing.T, tools string) *lab {
	t.Helper()
	l := &lab{testbed.New(t), t}
	if err := errors.Join(os.CopyFS(l.Dir+"/copy", os.DirFS(".")), os.WriteFile(l.Dir+"/copy/square.sh", []byte(doomedSquare), 0o700)); err != nil {
		t.Fatal(err)
	}
	l.Sh("entropy slurm install --force ~/bin")
	l.Control(fmt.Sprint("--no-analyzer --heartbeat 1s --lease-ttl ", await.Scaled(8*time.Second)))
	for _, name := range []string{"w1", "w2"} {
		l.Worker(name, "--data ~/"+name+"/data --slots 2 --resource cpu=2 --resource mem=8Gi --run-as worker --limits off")
	}
	l.Env = append(l.Env, "USER="+l.run("id -un"), "PATH="+l.Dir+"/bin:"+tools+":/usr/bin:/bin")
	l.Until("test $(sinfo -h -t idle -o %%D) = 2")
	return l
}

// run runs a script in the user's directory.
func (l *lab) run(script string) string {
	l.t.Helper()
	return strings.TrimSpace(l.Sh("cd copy\n%s", script))
}

// freeze stops a worker's processes, the parents first, so that none sees another die, as in a power cut.
const freeze = `
freeze() { for pid; do kill -STOP $pid; freeze $(pgrep -P $pid); done; }
freeze $(head -qn 1 agent.lock supervisor.lock)`

// progress prints the state of a tool and its jobs. The first three lines are a summary, because CI may show no more.
const progress = `
sacct -X -D -n -P -o JobID,State,ExitCode,NodeList | xargs
grep -i error ~/stderr | tail -n 2
cat ~/stdout ~/stderr
entropy jobs`

// runAndKill runs a tool, kills the worker of its first task with all its jobs, and returns the tool's output.
func (l *lab) runAndKill(command string) string {
	l.t.Helper()
	l.run("{ " + command + "; echo $? > ~/exit.new; mv ~/exit.new ~/exit; } > ~/stdout 2> ~/stderr &")
	ended := func() bool {
		_, err := os.Stat(l.Dir + "/exit")
		return err == nil
	}
	report := func() string { return command + "; so far:\n" + l.run(progress) }
	var victim string
	await.UntilWithin(l.t, 5*time.Minute, report, func() bool {
		victim, _ = os.Readlink(l.Dir + "/copy/victim") // the link may not exist yet
		return victim != "" || ended()
	})
	if victim == "" {
		l.t.Fatalf("no task ran for %s", report())
	}
	l.run("cd ~/" + victim + "/data/worker-state" + freeze)
	leftovers.Sweep(filepath.Join(l.Dir, victim)) // kills the worker and its jobs, whose processes all refer to that directory
	if await.UntilWithin(l.t, 5*time.Minute, report, ended); l.run("cat ~/exit") != "0" {
		l.t.Fatalf("failed: %s", report())
	}
	return l.run("cat ~/stdout")
}
