package hostcheck

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// mountWorkerDisk mounts a new ext4 file system as the data directory of the worker w.
func mountWorkerDisk(t *testing.T, bed *testbed.Bed) {
	t.Helper()
	bed.Sh(`truncate -s 1G disk; PATH=$PATH:/usr/sbin mkfs.ext4 -q disk; mkdir w; mount -o loop disk w; rmdir w/lost+found
		chmod 700 w; chown %d . w`, testbed.Nobody)
	t.Cleanup(func() { bed.Sh("umount -l w") })
}

// A job ends while writes to its worker's spool fail. The worker reports why it is unfit, recovers automatically, and
// delivers the result.
func TestABusyWorkerOutlastsADiskError(t *testing.T) {
	testenv.Root(t, "a loop mount")
	testenv.Program(t, "mkfs.ext4", "/usr/sbin/mkfs.ext4")
	t.Parallel()
	bed := testbed.New(t)
	mountWorkerDisk(t, bed)
	user := bed.As(testbed.Nobody)
	user.Control("")
	user.Worker("w", "")
	user.Sh(`entropy submit --id job --reassign-after 1h -- sh -c 'echo started >> $0/runs; until test -e $0/go; do sleep 0.05; done; echo result' $PWD`)
	user.Until("test -s runs && entropy job job | grep -E '^State +running'")
	bed.Sh("chattr +i w/worker-state/spool.log; touch go")
	user.Until("entropy status | grep 'worker w is unfit.*cannot record jobs.*not permitted'")
	user.Until("entropy explain job | grep 'its worker w is unfit'")
	bed.Sh("chattr -i w/worker-state/spool.log")
	user.Until("entropy wait job && entropy logs job | grep -x result && entropy submit --wait -- true")
	if runs := bed.Read("runs"); runs != "started\n" {
		t.Errorf("the job's runs: %q", runs)
	}
}

// A user's job replaces its model safely, with fsync and rename, in a project that its worker mounts as an overlay.
// The power fails at once, and she gets the new model.
func TestASyncedFileOutlastsAPowerCut(t *testing.T) {
	testenv.Root(t, "a loop mount")
	testenv.Program(t, "mkfs.ext4", "/usr/sbin/mkfs.ext4")
	t.Parallel()
	bed := testbed.New(t)
	mountWorkerDisk(t, bed)
	bed.Sh("chown 0 w; sync -f w")
	user := bed.As(testbed.Nobody)
	user.Control("")
	root := user.As(0)
	worker := root.Worker("w", "--run-as worker --limits off")
	user.Sh(`mkdir lab; cd lab; head -c 10M /dev/urandom > data
		entropy submit --id train --here --project . --no-retry -- sh -ec 'test $(stat -f -c %%T .) = overlayfs
			for n in 1 2; do seq $n 20000 > tmp; sync tmp; mv tmp model; sync .; done; echo $PPID $$ > $0/pids; exec sleep 1000' %s`, bed.Dir)
	user.Until("test -s pids")
	supervisor := strings.TrimSpace(bed.Read("w/worker-state/supervisor.lock"))
	worker.Kill()
	shutDownDisk(t, bed.Dir+"/w")
	bed.Sh("kill -9 %s $(cat pids) || true", supervisor) // one may have ended because another was killed
	bed.Until("! grep -qs supervisor /proc/%s/cmdline", supervisor)
	bed.Sh("umount -l w; cp --sparse=always disk copy; mount -o loop copy w")
	worker.Restart()
	user.Until("cd lab; entropy fetch train || true; test -e job-1.attempt-1.files/model")
	user.Sh("seq 2 20000 | cmp - lab/job-1.attempt-1.files/model")
}

// A damaged inode makes one of a job's results unreadable in its first attempt.
func TestADiskErrorInAnArtifactFailsTheAttempt(t *testing.T) {
	testenv.Root(t, "a loop mount")
	testenv.Program(t, "debugfs", "/usr/sbin/debugfs")
	t.Parallel()
	bed := testbed.New(t)
	bed.Sh(`PATH=$PATH:/usr/sbin; mkdir -p files/bad scratch; echo 1 | tee files/a.csv > files/bad/b.csv; truncate -s 16M disk
		mkfs.ext4 -q -e continue -d files disk; debugfs -w -R 'clri bad/b.csv' disk; mount -o loop disk scratch; chown %d . scratch`, testbed.Nobody)
	t.Cleanup(func() { bed.Sh("umount -l scratch") })
	user := bed.As(testbed.Nobody)
	user.Up("--container-runtime none")
	user.Sh(`entropy submit --id job --max-attempts 2 --cwd $PWD/scratch --artifact '**/*.csv' -- sh -c 'test $ENTROPY_ATTEMPT = 1 || mv bad .bad'`)
	user.Until("entropy wait job")
	user.Sh("entropy job job -o json | grep 'cannot read the artifact .*bad'")
}

// One write or fsync of a worker's spool takes twice as long as a lease. Its job keeps the lease until the disk counts
// as hung, and the worker recovers when the call completes.
func TestAJobOutlastsASlowDisk(t *testing.T) {
	testenv.Root(t, "tracing the supervisor")
	testenv.Program(t, "strace")
	t.Parallel()
	for call, hung := range map[string]string{
		"fdatasync": "entropy status | grep -E 'worker w is (unfit.*fsync within 30s|lost)'",
		"pwrite64":  "grep 'skipping the heartbeat' w.log || entropy status | grep 'worker w is unfit'",
	} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			bed := testbed.New(t)
			bed.Sh("chown %d .", testbed.Nobody)
			user := bed.As(testbed.Nobody)
			user.Control("--heartbeat 1s")
			user.Worker("w", "--slots 2")
			user.Sh(`entropy submit --id job --key k --grace 1s -- sh -c 'echo started >> $0/runs; until test -e $0/go; do sleep 0.2; done' $PWD`)
			user.Until("test -s runs")
			slow := bed.Start("strace", "strace -f -e trace="+call+" -e inject="+call+":delay_exit=1000s -p $(cat w/worker-state/supervisor.lock)")
			slow.Await("attached")
			user.Sh("entropy submit --id other -- true")
			await.Elapse(16 * time.Second) // longer than a lease
			user.Until("%s", hung)
			slow.Kill()
			user.Until("touch go; entropy wait job other && entropy submit --wait -- true")
			if runs := bed.Read("runs"); runs != "started\n" {
				t.Errorf("the job's runs: %q", runs)
			}
		})
	}
}

// A snapshot freezes a worker's file system for longer than a lease, during an array of short jobs. No job runs twice.
func TestShortJobsOutlastAFrozenDisk(t *testing.T) {
	testenv.Root(t, "a loop mount")
	fsfreeze := testenv.Program(t, "fsfreeze", "/usr/sbin/fsfreeze")
	t.Parallel()
	bed := testbed.New(t)
	mountWorkerDisk(t, bed)
	user := bed.As(testbed.Nobody)
	user.Control("")
	user.Worker("w", "--slots 4")
	user.Sh(`entropy submit --id long --key k --grace 1s -- sh -c 'echo long >> $0/runs; until test -e $0/go; do sleep 0.2; done' $PWD`)
	user.Until("test -s runs")
	user.Sh(`entropy submit --id short --array 1-600 -- sh -c 'echo {} >> $0/runs' $PWD`)
	bed.Sh("tail -n +1 -f runs | { head -n 100 >/dev/null; mountpoint -q w && %s -f w; }", fsfreeze)
	t.Cleanup(func() { bed.Sh("%s -u w || true", fsfreeze) })
	user.Worker("healthy", "--slots 2")
	await.Elapse(18 * time.Second)
	bed.Sh("%s -u w; touch go", fsfreeze)
	user.Until("entropy wait long short")
	if runs := strings.Count(bed.Read("runs"), "\n"); runs != 601 {
		t.Errorf("601 jobs ran %d times", runs)
	}
}
