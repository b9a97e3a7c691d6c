package hostcheck

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// pairLab is three hosts in network namespaces: the control planes a and b, and w, where the
// workers and the user are. Each process is always started with the same command.
type pairLab struct {
	*lab
	prefix   string
	commands map[string]string
	running  map[string]*exec.Cmd
}

var addresses = map[string]string{"a": "10.77.0.1", "b": "10.77.0.2", "w": "10.77.0.3"}

var pairLabs atomic.Int32

const pairFlags = " --listen :7600 --log-level info"

// newPairLab forms a pair, with the worker w1 as its witness if witness is true.
func newPairLab(t *testing.T, witness bool, flags string) *pairLab {
	p := wiredPairLab(t, witness, flags)
	p.form()
	return p
}

// wiredPairLab returns a lab in which nothing runs yet.
func wiredPairLab(t *testing.T, witness bool, flags string) *pairLab {
	testenv.Root(t, "create network namespaces")
	testenv.Program(t, "ip")
	testenv.Program(t, "nft")
	p := &pairLab{lab: openLab(t), prefix: fmt.Sprintf("pair%d-%d", os.Getpid(), pairLabs.Add(1)), running: map[string]*exec.Cmd{}}
	p.tick = time.NewTicker(200 * time.Millisecond)
	p.env = append(p.env, "ENTROPY_TOKEN_FILE="+p.dir+"/admin.token", "ENTROPY_SERVER=https://10.77.0.1:7600,https://10.77.0.2:7600")
	p.commands = map[string]string{
		"a": "entropy control --data a --allow-standby" + pairFlags + " " + flags,
		"b": "entropy standby --data b --sync" + pairFlags + " " + flags + map[bool]string{true: " --witness w1"}[witness],
	}
	for _, name := range []string{"w1", "w2"} { // they find the control plane by discovery
		p.commands[name] = fmt.Sprintf("env -u ENTROPY_SERVER entropy worker --name %s --data %[1]s --token-file worker.token --slots 4 --container-runtime none --no-gossip", name)
	}
	p.wire()
	return p
}

func (p *pairLab) form() {
	p.up("a")
	await.Until(p, "the control plane", func() bool { return strings.Contains(p.read("a.log"), "join workers with") })
	p.sh("cp a/admin.token a/worker.token .")
	p.up("w1", "b")
	p.paired()
}

func (p *pairLab) root(format string, args ...any) {
	p.Helper()
	if out, err := exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput(); err != nil {
		p.Fatalf("%s: %v: %s", format, err, out)
	}
}

func (p *pairLab) wire() {
	p.Cleanup(func() {
		for _, host := range []string{"sw", "a", "b", "w"} {
			exec.Command("sh", "-c", "ip netns pids $0 | xargs -r kill -9; ip netns del $0", p.prefix+host).Run()
		}
		for name, c := range p.running {
			c.Wait()
			delete(p.running, name)
		}
		for name := range p.commands {
			if log := p.read(name + ".log"); p.Failed() {
				p.Logf("%s.log:\n%s", name, log[max(0, len(log)-5000):])
			}
		}
	})
	p.root("ip netns add %ssw; ip -n %[1]ssw link add br0 type bridge forward_delay 0 mcast_snooping 0; ip -n %[1]ssw link set br0 up", p.prefix)
	for host, address := range addresses {
		p.root(`ip netns add %s%s; ip netns exec %[1]s%[2]s sh -c 'echo 1 | tee /proc/sys/net/ipv6/conf/*/disable_ipv6 || true'
			ip -n %[1]ssw link add to-%[2]s type veth peer name eth0 netns %[1]s%[2]s; ip -n %[1]ssw link set to-%[2]s master br0 up
			ip -n %[1]s%[2]s addr add %s/24 brd + dev eth0; ip -n %[1]s%[2]s link set eth0 up; ip -n %[1]s%[2]s link set lo up
			ip netns exec %[1]s%[2]s nft 'add table inet cut; add chain inet cut in { type filter hook input priority 0; }'`, p.prefix, host, address)
	}
}

// cut drops what a host receives from others.
func (p *pairLab) cut(host string, from ...string) {
	for _, other := range from {
		p.root("ip netns exec %s%s nft add rule inet cut in ip saddr %s drop", p.prefix, host, addresses[other])
	}
}

func (p *pairLab) mend() {
	for host := range addresses {
		p.root("ip netns exec %s%s nft flush chain inet cut in", p.prefix, host)
	}
}

// on returns a command that an ordinary account runs on a host.
func (p *pairLab) on(host, script string) *exec.Cmd {
	const boot = `test ! -e boot_id || mount --bind boot_id /proc/sys/kernel/random/boot_id; exec "$@"` // see losePower
	c := exec.Command("ip", "netns", "exec", p.prefix+host, "sh", "-ec", boot, "sh", "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "sh", "-c", script)
	c.Dir, c.Env = p.dir, p.env
	return c
}

// try runs a script as the user, and returns all that it printed.
func (p *pairLab) try(format string, args ...any) (string, error) {
	out, err := p.on("w", fmt.Sprintf(format, args...)).CombinedOutput()
	return string(out), err
}

// until repeats a script, as a user does during a failover, until it succeeds.
func (p *pairLab) until(format string, args ...any) (out string) {
	p.Helper()
	await.UntilWithin(p, 90*time.Second, func() string { return fmt.Sprintf(format, args...) + ": " + out }, func() bool {
		var err error
		if out, err = p.try(format, args...); err != nil {
			<-p.tick.C
		}
		return err == nil
	})
	return out
}

func (p *pairLab) up(names ...string) {
	for _, name := range names {
		p.running[name] = p.on(name[:1], "exec "+p.commands[name]+" >>"+name+".log 2>&1")
		must(p.T, p.running[name].Start())
	}
}

func (p *pairLab) signal(name string, sig syscall.Signal) {
	must(p.T, p.running[name].Process.Signal(sig))
}

// end sends processes a signal, all at once, and waits for them.
func (p *pairLab) end(sig syscall.Signal, names ...string) {
	for _, name := range names {
		p.signal(name, sig)
	}
	for _, name := range names {
		p.running[name].Wait()
		delete(p.running, name)
	}
}

func (p *pairLab) kill(names ...string) { p.end(syscall.SIGKILL, names...) }

func (p *pairLab) role(host string) string {
	var r struct{ Role string }
	json.Unmarshal([]byte(p.read(host+"/pair.json")), &r)
	return r.Role
}

func (p *pairLab) awaitRole(host, role string) {
	p.Helper()
	await.UntilWithin(p, 90*time.Second, func() string { return host + " to be " + role + ", not " + p.role(host) }, func() bool { return p.role(host) == role })
}

// failover waits until status reports a state of the failover.
func (p *pairLab) failover(what string, is func(*entropy.FailoverStatus) bool) {
	p.Helper()
	var out []byte
	await.UntilWithin(p, 90*time.Second, func() string { return fmt.Sprintf("%s: %s", what, out) }, func() bool {
		<-p.tick.C
		var s entropy.Status
		out, _ = p.on("w", "entropy status -o json").Output()
		return json.Unmarshal(out, &s) == nil && s.Failover != nil && is(s.Failover)
	})
}

// paired waits until a failover would work, and returns the hosts by their roles.
func (p *pairLab) paired() (primary, standby string) {
	p.Helper()
	p.failover("a pair that is ready", func(f *entropy.FailoverStatus) bool {
		if primary, standby = "a", "b"; strings.HasPrefix(f.Standby, addresses["a"]) {
			primary, standby = "b", "a"
		}
		return f.Ready && p.role(primary) == "primary" && p.role(standby) == "standby"
	})
	return primary, standby
}

// missing waits until status and doctor name a host as the reason why a failover would not work.
func (p *pairLab) missing(host string) {
	p.Helper()
	p.failover("status to name "+host, func(f *entropy.FailoverStatus) bool { return !f.Ready && strings.Contains(f.Problem, host) })
	p.until("entropy doctor | grep 'not ready.*%s'", host)
}

// says waits for a text in a log.
func (p *pairLab) says(name, text string) {
	p.Helper()
	await.Until(p, name+" to say "+text, func() bool { return strings.Contains(p.read(name+".log"), text) })
}

// note submits a job that stays in the queue, to mark what was acknowledged.
func (p *pairLab) note(id string) { p.Helper(); p.until("entropy submit --id %s --hold -- true", id) }

// has checks that jobs are known.
func (p *pairLab) has(ids ...string) {
	p.Helper()
	p.until("entropy jobs")
	for _, id := range ids {
		if out, err := p.try("entropy job %s", id); err != nil {
			p.Fatalf("the acknowledged job %s is lost: %s", id, out)
		}
	}
}
