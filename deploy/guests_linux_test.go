package deploy

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// countingJob appends 1, 2, 3 and so on to its checkpoint until /var/tmp/end exists. It also appends the line "start"
// each time it starts. At the end, it checks that no number is missing or repeated.
const countingJob = `sh -ec 'cd $ENTROPY_CHECKPOINT_DIR; cp restored/log all || :; echo start >>all; n=$(grep -cv start all || :)
	until [ -e /var/tmp/end ]; do
		n=$((n + 1)); echo $n >>all; cp all log; mv log ready/; sleep 5
		! grep -qs saved status || touch /dev/shm/counts
	done
	[ "$(grep -v start all)" = "$(seq $n)" ]; echo "intact after $(grep -c start all) starts"'`

// Two virtual machines are set up, and each must then survive a shutdown and a power cut.
func TestGuestsSurviveShutdownsAndCuts(t *testing.T) {
	testenv.Soak(t)
	l := newLab(t, "guest")
	packages := current(t)
	first, second := l.boot("1", packages), l.boot("2", packages)
	// Emulated machines stall for longer than the default lease.
	first.run(installPackage + "echo 'OPTIONS=--lease-ttl 120s --no-gossip' | sudo tee /etc/entropy/control.env")
	line := l.find(first.run("sudo entropy service install", tested), joinLine)
	second.run(installPackage+"echo 'OPTIONS=--slots 2 --resource cpu=2' | sudo tee /etc/entropy/worker.env; "+line, tested)
	second.run("sudo entropy worker doctor", `ok +memory`, `ok +processes`)
	first.run("entropy submit --name counts --worker lab-2 --checkpoint -- " + countingJob)
	first.run(`mkdir b; cd b; entropy sbatch --ship -w lab-2 -J batch --wrap 'trap "exit 0" TERM
		touch /dev/shm/batch; until [ -e /var/tmp/end ]; do sleep 2; done; echo "ended after $SLURM_RESTART_COUNT restarts"'`)
	const bothRun = "test -e /dev/shm/batch -a -e /dev/shm/counts"
	for _, fault := range []string{"off", "cut"} {
		for _, m := range []machine{first, second} {
			second.until(bothRun)
			m.do(fault)
			m.do("boot")
			first.until("entropy workers | grep 'lab-2.*alive'")
		}
	}
	second.until(bothRun)
	second.run("touch /var/tmp/end")
	first.run("entropy wait counts batch; entropy logs counts; entropy logs batch", "intact after 3 starts", "ended after 2 restarts")

	// Containers may lack cgroup controllers, so a user service's limits are checked here.
	second.run("sudo entropy service uninstall; sudo loginctl enable-linger lab")
	second.run("echo "+first.run("entropy token create --role join")+" | entropy service join https://lab-1:7600 --name own", tested)
	second.run("entropy worker doctor", `ok +memory`, `ok +CPU`, `ok +processes`)
}
