package hostcheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// shippedLab has a user and the workers n1 and n2 on three hosts. The user's directory is in the first host's private
// /tmp. The workers cannot see it, so jobs run in a copy that is shipped to them.
type shippedLab struct {
	*testbed.Bed
	head  *testbed.Host
	hosts map[string]*testbed.Host
}

// newShippedLab starts the lab under the given account. If that is root, jobs run under temporary accounts and on
// overlay file systems.
func newShippedLab(t *testing.T, account int) *shippedLab {
	t.Helper()
	l := &shippedLab{Bed: testbed.New(t), hosts: map[string]*testbed.Host{}}
	l.Account = account
	l.head = l.AddHost("head")
	l.head.Control("")
	l.head.Sh("mkdir /tmp/lab")
	for _, name := range []string{"n1", "n2"} {
		l.hosts[name] = l.AddHost(name)
		l.hosts[name].Worker(name, "--slots 2 --resource cpu=4 --limits off")
	}
	return l
}

// user runs commands in the user's directory.
func (l *shippedLab) user(script string) string {
	l.TB.Helper()
	return strings.TrimSpace(l.head.Sh("set -e; cd /tmp/lab; %s", script))
}

// submit submits a Bash script whose output is appended to the file "out", and returns the job's number.
func (l *shippedLab) submit(options, script string) string {
	l.TB.Helper()
	return l.user("entropy sbatch --parsable -o out --open-mode append " + options + " <<'END'\n#!/bin/bash -e\n" + script + "\nEND")
}

// finish fetches the files of a job, which must succeed, and returns the warnings printed.
func (l *shippedLab) finish(job string) string {
	l.TB.Helper()
	return l.user("j=" + job + "; entropy wait $j >&2 || { entropy job $j; entropy logs $j; exit 1; }; entropy slurm fetch $j 2>&1 >/dev/null")
}

// awaitLine waits for a line "WORD NODE" in a job's output, and returns the node.
func (l *shippedLab) awaitLine(job, word string) string {
	l.TB.Helper()
	return strings.Fields(l.head.Until("entropy logs %s 2>&1 | grep '^%s '", job, word))[1]
}

func (l *shippedLab) expect(script, want string) {
	l.TB.Helper()
	if got := strings.Join(strings.Fields(l.user(script)), " "); got != want {
		l.TB.Errorf("%s: got %q, want %q", script, got, want)
	}
}

func TestShippedNodesKeepTheirFiles(t *testing.T) {
	t.Parallel()
	for name, account := range map[string]int{"root": 0, "user": testbed.Nobody} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newShippedLab(t, account)
			job := l.submit("-N 2", `srun sh -c 'mkdir -p shards; echo $SLURM_PROCID >>shards/$SLURM_PROCID'
				[ "$SLURM_RESTART_COUNT" ] || { touch first; ln -s first link; scontrol requeue $SLURM_JOB_ID; exec sleep 600; }
				srun cat link`)
			next := l.submit("-d afterok:"+job, "cat shards/* >all")
			if said := l.finish(job) + l.finish(next); said != "" {
				t.Errorf("fetch warned: %s", said)
			}
			l.expect("cat all shards/1", "0 0 1 1 1 1")

			job = l.submit("-N 2", `srun sh -c 'echo $SLURM_PROCID >same'`)
			l.expect("entropy wait "+job+" >&2; entropy fetch "+job+" >&2 || echo $?; test ! -e same; sort $(find slurm-*.files -name same)", "5 0 1")
		})
	}
}

// A job survives a graceful stop of its worker, and then the loss of a host after a checkpoint.
func TestShippedJobOutlastsItsHosts(t *testing.T) {
	t.Parallel()
	l := newShippedLab(t, 0)
	job := l.submit("", `#ENTROPY --checkpoint
		c=$ENTROPY_CHECKPOINT_DIR
		case $SLURM_RESTART_COUNT in
		"") echo stopped >>work; echo first $SLURMD_NODENAME;;
		1) echo saved >>work; touch $c/mark; mv $c/mark $c/ready/
			until grep -qs saved $c/status; do sleep 0.1; done
			echo lost >>work; echo second $SLURMD_NODENAME;;
		*) ls -A $c/restored >>work; exit;;
		esac
		exec sleep 600`)
	first := l.awaitLine(job, "first")
	l.user("entropy worker evacuate " + first)
	second := l.awaitLine(job, "second")
	l.hosts[second].Reboot()
	l.user("entropy worker resume " + first)
	l.finish(job)
	l.expect("cat work; grep -c 'without saving its files; the job continues with the files of its checkpoint' out", "stopped saved mark 1")
}

// A worker shuts down while it is disconnected, and returns after its leases have ended. The evacuated job continues
// with its files, and the files of the job that has failed in the meantime can be fetched.
func TestShippedFilesArriveLate(t *testing.T) {
	t.Parallel()
	l := newShippedLab(t, testbed.Nobody)
	evacuated := l.submit("-w n1", `#ENTROPY --reassign-after 1h
		echo run >>work; [ "$SLURM_RESTART_COUNT" ] || { echo began n1; exec sleep 600; }`)
	once := l.submit("-w n1 --no-requeue", "echo began n1; until [ -e /tmp/end ]; do sleep 0.1; done; echo 42 >result")
	l.awaitLine(evacuated, "began")
	l.awaitLine(once, "began")
	n1 := l.hosts["n1"]
	n1.Cut()
	n1.Sh("touch /tmp/end")
	n1.Until("test $(entropy worker before-shutdown --data n1 --within 8s 2>/dev/null | grep -c 'on disk') = 2")
	n1.Reboot()
	l.user("! entropy wait " + once)
	l.head.Until("entropy job %s | grep '^State *lost'", evacuated)
	n1.Heal()
	n1.Worker("n1", "--slots 2 --resource cpu=4 --limits off")
	l.finish(evacuated)
	l.expect("cat work", "run run")
	if said := l.head.Until("entropy explain %s | grep -z 'reported a success'", once); strings.Contains(said, "entropy retry") {
		t.Errorf("explain advises a second run: %s", said)
	}
	l.expect("rm out; entropy slurm fetch "+once+" 2>&1 | grep -o 'machine restarted'; cat result", "machine restarted 42")
}

// Two jobs are canceled while their worker is disconnected. One has finished there, and the other still runs.
func TestCanceledJobsKeepLateFiles(t *testing.T) {
	t.Parallel()
	l := newShippedLab(t, testbed.Nobody)
	const work = "echo began n1; until [ -e /tmp/end ]; do sleep 0.1; done; "
	finished := l.submit("-w n1", work+"echo 42 >result; touch /tmp/1")
	running := l.submit("-w n1", work+"echo 21 >partial; touch /tmp/2; exec sleep 600")
	l.awaitLine(finished, "began")
	l.awaitLine(running, "began")
	n1 := l.hosts["n1"]
	n1.Cut()
	n1.Until("touch /tmp/end; ls /tmp/1 /tmp/2")
	l.user("entropy cancel " + finished + " " + running + "; ! entropy wait " + finished + " && ! entropy wait " + running)
	n1.Heal()
	for _, job := range []string{finished, running} {
		l.head.Until("entropy job --output json %s | grep superseded", job)
		l.user("rm -f out; entropy slurm fetch " + job)
	}
	l.expect("cat result partial", "42 21")
}

// PyTorch Lightning saves a checkpoint and requeues its job on SIGUSR1. LIGHTNING_PYTHON must be the path of a Python
// interpreter with Lightning installed.
func TestShippedLightningRequeues(t *testing.T) {
	python := os.Getenv("LIGHTNING_PYTHON")
	if python == "" {
		testenv.Soak(t)
		t.Skip("it needs LIGHTNING_PYTHON")
	}
	l := newShippedLab(t, testbed.Nobody)
	l.Copy("testdata/lightning")
	l.As(0).Sh("mkdir python && mount --bind -o ro '%s' python", filepath.Dir(filepath.Dir(python))) // the hosts may not see the original path
	t.Cleanup(func() { l.As(0).Sh("umount -l python") })
	l.user("cp ~/train.py .")
	train := "srun " + l.Dir + "/python/bin/" + filepath.Base(python) + " train.py "
	calm, job := l.submit("-o calm.out", train+"calm"), l.submit("", train+"requeued 2 4")
	for _, word := range []string{"epoch-2", "epoch-4"} {
		l.user("entropy worker drain " + l.awaitLine(job, word) + "; entropy scancel --signal USR1 " + job)
		if word == "epoch-2" {
			l.awaitLine(job, "epoch-4")
		}
		l.user("entropy worker resume n1; entropy worker resume n2")
	}
	l.finish(calm)
	l.finish(job)
	l.expect("cat calm/starts requeued/starts", "0 0 24 40")
	l.expect("cat requeued/weights", l.user("cat calm/weights"))
}
