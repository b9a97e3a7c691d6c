package hostcheck

import (
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The tasks on a second host, which has its own /tmp, get the script's settings and can requeue the job.
func TestTasksOnAnotherHost(t *testing.T) { launchOnAnotherHost(t, "srun") }

func TestMPITasksOnAnotherHost(t *testing.T) {
	testenv.Release(t, "mpi")
	testenv.Program(t, "/usr/bin/mpiexec.mpich")
	testenv.Program(t, "/usr/bin/mpiexec.openmpi")
	launchOnAnotherHost(t, "mpiexec.mpich", "mpiexec.openmpi")
}

func launchOnAnotherHost(t *testing.T, launchers ...string) {
	t.Parallel()
	bed := testbed.New(t)
	one, two := bed.AddHost("one"), bed.AddHost("two")
	one.Control("--lease-ttl 10m")
	one.Worker("n1", "--limits off --run-as worker")
	two.Worker("n2", "--limits off --run-as worker")
	one.Sh("mkdir lab")
	// Open MPI prints this harmless warning if its child calls exec before the parent calls setpgid.
	warning := regexp.MustCompile(`.*Warning: setpgid.* failed in parent.*\n`)
	run := func(script string) string {
		out, err := one.Try("cd lab; unset TMPDIR; entropy sbatch --ship -Q -W -w n1,n2 -o out <<'END'\n#!/bin/bash\n%s\nEND", script)
		if err != nil {
			t.Errorf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(warning.ReplaceAllString(bed.Read("lab/out"), ""))
	}
	for _, launcher := range launchers {
		got := run(`export A='a b' GLOO_SOCKET_IFNAME=ib0 ENTROPY_MINE=1 TMPDIR=$TMPDIR/sub; mkdir $TMPDIR; umask 027; ulimit -Ss 4320
			` + launcher + ` sh -c 'cd $TMPDIR && echo $SLURMD_NODENAME $ENTROPY_RANK $A $GLOO_SOCKET_IFNAME $ENTROPY_MINE ${PWD##*/} $(umask; ulimit -s)' | sort`)
		if want := "n1 0 a b ib0 1 sub 0027 4320\nn2 1 a b ib0 1 sub 0027 4320"; got != want {
			t.Errorf("%s printed:\n%s\nwant:\n%s", launcher, got, want)
		}
		for _, then := range []string{"true", "sleep 600"} {
			got = run(`[ -z "$SLURM_RESTART_COUNT" ] || exec echo restart $SLURM_RESTART_COUNT
				` + launcher + ` sh -c '[ $ENTROPY_RANK = 0 ] || { $(command -v scontrol | grep ^$ENTROPY_BATCH) requeue $SLURM_JOB_ID && ` + then + `; }'`)
			if !strings.HasSuffix(got, "restart 1") {
				t.Errorf("a requeue under %s, followed by %s: %s", launcher, then, got)
			}
		}
	}
}

// A worker that joins later has an unrelated directory at the same path as the job's. It must not run the job there.
func TestAnotherHostsDirectory(t *testing.T) {
	t.Parallel()
	bed := testbed.New(t)
	one, two := bed.AddHost("one"), bed.AddHost("two")
	one.Control("--lease-ttl 10m")
	one.Worker("n1", "--limits off --run-as worker")
	one.Sh("mkdir -p /tmp/a/b && cd /tmp/a/b && entropy sbatch --hold --wrap 'touch here' && entropy worker drain n1")
	two.Sh("mkdir -p /tmp/a/b")
	two.Worker("n2", "--limits off --run-as worker")
	one.Sh("entropy release 1")
	one.Until("{ entropy job 1; entropy explain 1; } | grep 'another directory with that path'")
	two.Sh("test ! -e /tmp/a/b/here")
}
