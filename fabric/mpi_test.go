package fabric_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// compileSum compiles the MPI example program, or skips the test.
func (h *hosts) compileSum(compiler string) string {
	h.t.Helper()
	testenv.Program(h.t, compiler)
	program := h.path("sum." + compiler)
	if out, err := exec.Command(compiler, "-o", program, "../examples/several-hosts/mpi/sum.c").CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	return program
}

// firstStarts returns a job on three hosts whose first member starts the others.
func firstStarts(command string) entropy.JobSpec {
	return entropy.JobSpec{Command: []string{"sh", "-c", command}, Nodes: &entropy.Nodes{Most: 3, Launch: jobs.LaunchFirst},
		Checkpoint: &entropy.CheckpointPolicy{}, Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}
}

// proves J-13, L-2: mpirun starts its processes on three hosts that have no SSH. One host is cut off in the middle; the
// other two resume from the checkpoint, and produce the correct result once. MPICH runs on the same hosts first.
func TestMPILosesHost(t *testing.T) {
	testenv.Release(t, "mpi")
	t.Parallel()
	h := threeHosts(t)
	h.step("MPICH", func() { sumWithMPICH(h.t, h) })
	h.step("Open MPI", func() { sumLosesHost(h.t, h) })
}

// proves J-13: the members of a job on three hosts save a checkpoint together, and start processes on each other.
func TestMembersOnThreeHosts(t *testing.T) {
	t.Parallel()
	h := threeHosts(t)
	h.step("shards", func() { shardsOfMembers(h.t, h) })
	h.step("rsh", func() { startOnMembers(h.t, h) })
}

// shardsOfMembers runs a multi-node job whose members have different resource requirements. Each member saves its own
// part (shard) of a checkpoint and then fails. The next attempt must find the shards of all members.
func shardsOfMembers(t *testing.T, h *hosts) {
	spec := firstStarts(`cd $ENTROPY_CHECKPOINT_DIR
		if [ -d restored ]; then exec cat restored/member-*/step-1; fi
		echo $RANK $ENTROPY_ADDRESS ${GLOO_SOCKET_IFNAME:+named} > step-1; mv step-1 ready/
		until grep -qs ^saved status; do sleep 0.1; done; exit 1`)
	spec.Nodes.Launch, spec.Checkpoint.Shards = jobs.LaunchAll, true
	spec.Nodes.Members = []entropy.Need{{}, {Resources: entropy.Resources{entropy.ResourceCPU: entropy.Unit}}}
	c := h.client()
	j := h.untilState(c, h.submit(c, spec), entropy.Succeeded)
	var want strings.Builder
	for rank, m := range j.Attempts[0].Members {
		fmt.Fprintln(&want, rank, m.Address, "named")
		if (m.CPUs == entropy.Unit) != (rank == 1) {
			t.Errorf("member %d has %s CPUs", rank, m.CPUs)
		}
	}
	if got := h.output(j.ID, j.Attempt); got != want.String() || j.Failures != 1 {
		t.Errorf("%d failures, restored %q, want %q", j.Failures, got, &want)
	}
}

func sumLosesHost(t *testing.T, h *hosts) {
	program, args := h.compileSum("mpicc.openmpi"), h.path("args")
	const rounds = 500
	write := func(text string) {
		if err := os.WriteFile(args, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("1000000 1") // one second per round, so far fewer than 500 rounds finish before the host is cut off
	c := h.client()
	spec := firstStarts("mpirun.openmpi " + program + " $(cat " + args + ")")
	spec.Nodes.Least = 2
	id := h.submit(c, spec)
	h.until(c, id, "a checkpoint", func(j *entropy.Job) bool { return len(j.Checkpoints) > 0 })
	h.await(20*time.Second, "member 0 has sent no output", func() bool { return h.output(id, 1) != "" }) // its host may be cut off next
	write(fmt.Sprint(rounds))
	h.all["w2"].Cut()
	j := h.untilState(c, id, entropy.Succeeded)
	sum := 0
	for n := range rounds * 1000 {
		sum += n * n
	}
	first, last := h.output(id, 1), h.output(id, 2)
	if first != "3 processes begin with round 0\n" || !strings.HasPrefix(last, "2 processes begin with round ") || strings.Contains(last, " round 0\n") ||
		!strings.HasSuffix(last, fmt.Sprintf("\nthe sum is %d\n", sum)) || j.Attempt != 2 || j.Attempts[0].End != entropy.EndLost {
		t.Errorf("%d attempts, %d losses, output %q and then %q", j.Attempt, j.Losses, first, last)
	}
}

// startOnMembers uses $ENTROPY_RSH to run a command on the other members of a multi-node job. The command must get the
// caller's standard input and the remote member's environment, and its exit code must reach the caller.
func startOnMembers(t *testing.T, h *hosts) {
	c := h.client()
	id := h.submit(c, firstStarts(`for i in 1 2; do echo hello | $ENTROPY_RSH member-$i 'read x; echo $x $ENTROPY_RANK; exit 3' || echo $?; done`))
	if got := h.untilState(c, id, entropy.Succeeded); h.output(id, 1) != "hello 1\n3\nhello 2\n3\n" {
		t.Errorf("%s, output %q", got.State, h.output(id, 1))
	}
}

func sumWithMPICH(t *testing.T, h *hosts) {
	c, program := h.client(), h.compileSum("mpicc.mpich")
	// MPICH 4.0 can hang in MPI_Finalize over TCP (pmodels/mpich#6596). Give all hosts the same boot ID, so that the
	// ranks talk through shared memory instead. MPICH's launcher still uses the network.
	const bootID = "/proc/sys/kernel/random/boot_id"
	h.bed.Sh("cat %s >boot_id", bootID)
	for _, host := range h.all {
		host.Sh("mount --bind boot_id %s", bootID)
		defer host.Sh("umount %s", bootID)
	}
	id := h.submit(c, firstStarts("mpiexec.hydra "+program+" 6"))
	h.untilState(c, id, entropy.Succeeded)
	if want := fmt.Sprintf("3 processes begin with round 0\nthe sum is %d\n", ringSum()); h.output(id, 1) != want {
		t.Errorf("output %q, want %q", h.output(id, 1), want)
	}
}
