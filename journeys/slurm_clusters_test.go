package journeys

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// firstJob is the lowest job number in both clusters. Such numbers stand out in any output, and have the same width.
const firstJob = 3000

// cluster is a private Slurm or Entropy as its user sees it. It has the nodes n1 and n2, and n2 has two mock GPUs.
type cluster struct {
	t   *testing.T
	dir string
	env []string
}

// newCluster returns a cluster without servers, whose commands are in bin/ below its directory.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "c") // a short name, because socket paths are limited in length
	me, uerr := user.Current()
	if err := errors.Join(err, uerr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &cluster{t, dir, []string{"HOME=" + dir, "USER=" + me.Username, "PATH=" + dir + "/bin:/usr/bin:/bin:/usr/sbin", "LC_ALL=C", "GORACE=" + os.Getenv("GORACE")}}
}

func (c *cluster) shell(script string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "bash", "-c", script)
	cmd.Dir, cmd.Env = c.dir, c.env
	return cmd
}

func (c *cluster) must(script string) {
	c.t.Helper()
	if out, err := c.shell(script).CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// serve runs a server until the test ends, and waits until the given readiness script succeeds.
func (c *cluster) serve(command, ready string) {
	c.t.Helper()
	log, err := os.CreateTemp(c.dir, "log")
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd := c.shell("exec " + command)
	cmd.Stdout, cmd.Stderr = log, log
	if cmd.SysProcAttr = (&syscall.SysProcAttr{Setpgid: true}); cmd.Start() != nil {
		c.t.Fatalf("cannot start %s", command)
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the server's log is more useful than its exit status
		close(ended)
	}()
	c.t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-ended
	})
	for limit := time.After(await.Within(await.Limit)); c.shell(ready).Run() != nil; {
		select {
		case <-time.After(100 * time.Millisecond):
			continue
		case <-ended:
		case <-limit:
		}
		said, _ := os.ReadFile(log.Name())
		c.t.Fatalf("%s did not start:\n%s", command, said)
	}
}

// write creates a file that only the user can read. It fills in $DIR, $USER, $FIRST and the ports.
func (c *cluster) write(name, text string, ports []string) {
	c.t.Helper()
	me, err := user.Current()
	if err == nil {
		words := append([]string{"$DIR", c.dir, "$USER", me.Username, "$FIRST", fmt.Sprint(firstJob)}, ports...)
		err = os.WriteFile(filepath.Join(c.dir, name), []byte(strings.NewReplacer(words...).Replace(text)), 0o600)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// install adds a program to the cluster's directory.
func (c *cluster) install(name string, text []byte) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o700)); err != nil {
		c.t.Fatal(err)
	}
}

// freePorts returns pairs of a placeholder, from $PORT1 to $PORT3, and a free loopback port.
func freePorts(t *testing.T) (pairs []string) {
	t.Helper()
	for i := range 3 {
		pairs = append(pairs, fmt.Sprint("$PORT", i+1), fmt.Sprint(testenv.FreePort(t)))
	}
	return pairs
}

// slurmConf has Slurm's defaults, except that it schedules immediately, trusts the configured node sizes, and delays a
// requeued job by only 30 seconds.
const slurmConf = `ClusterName=entropy
SlurmctldHost=localhost(127.0.0.1)
SlurmctldPort=$PORT1
AuthInfo=socket=$DIR/munge.sock,cred_expire=30
SlurmUser=$USER
SlurmdUser=$USER
StateSaveLocation=$DIR
SlurmdSpoolDir=$DIR/%n
SlurmctldPidFile=$DIR/slurmctld.pid
SlurmdPidFile=$DIR/%n.pid
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=sched_min_interval=0,batch_sched_delay=0,sched_interval=1,bf_interval=1
SlurmdParameters=config_overrides
MessageTimeout=100
FirstJobId=$FIRST
GresTypes=gpu
NodeName=DEFAULT CPUs=32 RealMemory=65536
NodeName=n1 NodeHostname=localhost NodeAddr=127.0.0.1 Port=$PORT2 Features=fast
NodeName=n2 NodeHostname=localhost NodeAddr=127.0.0.1 Port=$PORT3 Gres=gpu:a100:2
PartitionName=lab Nodes=n[1-2]
`

// bindToLoopback returns the setting that makes Slurm listen only on 127.0.0.1, or "" if that is
// impossible. Slurm listens either on the address of the host's name, or on all.
func bindToLoopback(c *cluster) string {
	if c.shell(`getent -s files ahostsv4 "$HOSTNAME" | head -n 1 | grep '^127\.0\.0\.1 '`).Run() != nil {
		return ""
	}
	return "CommunicationParameters=NoCtldInAddrAny,NoInAddrAny\n"
}

// startSlurm starts Debian's Slurm with its own configuration, key and ports.
func startSlurm(t *testing.T) *cluster {
	t.Helper()
	for _, name := range []string{"munged", "slurmctld", "slurmd"} {
		testenv.Program(t, "/usr/sbin/"+name)
	}
	c := newCluster(t)
	if out, _ := c.shell("slurmd -V").Output(); !strings.Contains(string(out), " 22.05.") {
		testenv.Missing(t, "the commands follow Slurm 22.05, but this is %s", out)
	}
	c.env = append(c.env, "SLURM_CONF="+c.dir+"/slurm.conf")
	c.write("munge.key", rand.Text()+rand.Text(), nil)
	c.serve("munged -F -f --key-file=munge.key --socket=$PWD/munge.sock --pid-file=munge.pid --seed-file=munge.seed", "test -S munge.sock")
	c.write("slurm.conf", slurmConf+bindToLoopback(c), freePorts(t))
	c.write("gres.conf", "NodeName=n2 Name=gpu Type=a100 File=$DIR/gpu[0-1] Flags=nvidia_gpu_env\n", nil)
	c.must("ln -s /dev/null gpu0; ln -s /dev/zero gpu1") // Slurm requires devices
	c.serve("slurmctld -D", "scontrol ping | grep UP")
	for _, node := range []string{"n1", "n2"} {
		c.must("mkdir " + node)
		c.serve("slurmd -D -N "+node, "sinfo -h -n "+node+" -o %t | grep -x idle")
	}
	return c
}

// apart is a script that runs a command as if on a separate host. Its usage is "apart NAME PATHS COMMAND...". The
// command gets the host name NAME, and sees nothing in the cluster's directory or /tmp except PATHS.
const apart = `#!/bin/bash -e
[ "$APART" ] || APART="--map-user=$(id -u) --map-group=$(id -g)" exec unshare --map-root-user --mount --uts "$0" "$@"
hostname "$1"
mount -t tmpfs tmpfs /tmp
mkdir -p "$PWD"
mount -t tmpfs tmpfs "$PWD"
for dir in $2; do mkdir "$PWD/$dir"; mount --no-canonicalize --bind "$dir" "$PWD/$dir"; done
cd "$PWD"
exec unshare $APART "${@:3}"
`

// startEntropy starts a control plane and two workers that match the nodes of [startSlurm]. They share the commands and
// the credentials with the user. They also share the directory work/, unless the argument "shipped" is true, in which
// case each job runs in a copy of its directory.
func startEntropy(t *testing.T, shipped bool) *cluster {
	t.Helper()
	c := newCluster(t)
	if out, err := c.shell("unshare --map-root-user --mount true").CombinedOutput(); err != nil {
		testenv.Missing(t, "user namespaces cannot be created here: %s", out)
	}
	shared := "bin .local work"
	if shipped {
		shared, c.env = "bin .local", append(c.env, "SHIPPED=yes")
	}
	c.install("bin/apart", []byte(apart))
	c.must("mkdir work n1 n2; cp '" + stage + "/bin/entropy' bin/; entropy slurm install --force bin")
	c.serve("entropy control --listen 127.0.0.1:0 --no-discovery --no-gossip --no-bus --no-analyzer --lease-ttl 10m", "entropy workers")
	c.install("n1-bin/nvidia-smi", []byte("#!/bin/sh\n"))
	c.install("n2-bin/nvidia-smi", []byte("#!/bin/sh\nfor i in 0 1; do echo $i, GPU-$i, 00000000:0$i:00.0, 40960, Disabled, 0, None, A100; done\n"))
	for node, flags := range map[string]string{"n1": "--label fast=yes", "n2": ""} {
		c.serve(fmt.Sprintf("apart %s '%[1]s %[1]s-bin %s' ", node, shared)+
			"env PATH=$PWD/"+node+"-bin:$PATH entropy worker --name "+node+" --data "+node+" --slots 32 --resource cpu=32 --resource mem=64Gi --limits off --advertise 127.0.0.1 "+
			"--token-file .local/state/entropy/worker.token --no-discovery --no-gossip --container-runtime none "+flags, "sinfo -h -n "+node+" -o %t | grep -x idle")
	}
	for range firstJob / 1000 { // use up the job numbers below firstJob
		c.must("scancel $(sbatch --parsable --shared --hold --array=1-1000 --wrap true)")
	}
	return c
}
