package hostcheck

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// pairLab has three isolated hosts: a and b run the control planes, and w runs the workers and the user's commands. A
// process is always restarted with the same command.
type pairLab struct {
	*lab
	hosts    map[string]*testbed.Host
	commands map[string]string
	running  map[string]*testbed.Process
}

var addresses = map[string]string{"a": "10.77.0.1", "b": "10.77.0.2", "w": "10.77.0.3"}

const pairFlags = " --listen :7600 --log-level info"

// newPairLab starts a control plane with a synchronous standby, and the worker w1. If witness is true, w1 decides which
// control plane may serve alone when the two lose contact.
func newPairLab(t *testing.T, witness bool, flags string) *pairLab {
	p := wiredPairLab(t, witness, flags)
	p.form()
	return p
}

// wiredPairLab returns a lab in which nothing runs yet.
func wiredPairLab(t *testing.T, witness bool, flags string) *pairLab {
	testenv.Root(t, "create namespaces")
	testenv.Program(t, "nft")
	p := &pairLab{lab: openLab(t), hosts: map[string]*testbed.Host{}, running: map[string]*testbed.Process{}}
	p.tick = time.NewTicker(200 * time.Millisecond)
	p.Env = append(p.Env, "ENTROPY_TOKEN_FILE="+p.Dir+"/admin.token", "ENTROPY_SERVER=https://10.77.0.1:7600,https://10.77.0.2:7600")
	p.commands = map[string]string{
		"a": "entropy control --data a --allow-standby" + pairFlags + " " + flags,
		"b": "entropy standby --data b --sync" + pairFlags + " " + flags + map[bool]string{true: " --witness w1"}[witness],
	}
	for _, name := range []string{"w1", "w2"} { // they find the control plane by discovery
		p.commands[name] = fmt.Sprintf("env -u ENTROPY_SERVER entropy worker --name %s --data %[1]s --token-file worker.token --slots 4 --container-runtime none --no-gossip", name)
	}
	for _, name := range []string{"a", "b", "w"} { // in the order of their addresses
		p.hosts[name] = p.AddHost(name)
	}
	return p
}

func (p *pairLab) form() {
	p.startAlone()
	p.addStandby()
}

func (p *pairLab) startAlone() {
	p.up("a")
	p.running["a"].URL()
}

func (p *pairLab) addStandby() {
	p.Sh("cp a/admin.token a/worker.token .")
	p.up("w1", "b")
	p.paired()
}

// root runs a script as root on this machine.
func (p *pairLab) root(format string, args ...any) {
	p.Helper()
	p.As(0).Sh("set -e; "+format, args...)
}

// cut makes a host drop all packets from the given other hosts.
func (p *pairLab) cut(host string, from ...string) {
	for _, other := range from {
		p.hosts[host].Drop("ip saddr " + addresses[other])
	}
}

func (p *pairLab) heal() {
	for _, h := range p.hosts {
		h.Heal()
	}
}

// try runs a script as the user, and returns all that it printed.
func (p *pairLab) try(format string, args ...any) (string, error) {
	return p.hosts["w"].Try(format, args...)
}

// until retries a script until it succeeds, as a user would during a failover.
func (p *pairLab) until(format string, args ...any) string {
	p.Helper()
	return p.hosts["w"].Until(format, args...)
}

// up starts the named processes. The first letter of a name is the host on which the process runs.
func (p *pairLab) up(names ...string) {
	for _, name := range names {
		p.running[name] = p.hosts[name[:1]].Start(name, p.commands[name])
	}
}

func (p *pairLab) signal(name string, sig syscall.Signal) { p.running[name].Signal(sig) }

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
	json.Unmarshal([]byte(p.Read(host+"/pair.json")), &r)
	return r.Role
}

func (p *pairLab) awaitRole(host, role string) {
	p.Helper()
	await.UntilWithin(p, 90*time.Second, func() string { return host + " to be " + role + ", not " + p.role(host) }, func() bool { return p.role(host) == role })
}

// failover waits until the reported failover status satisfies the given predicate.
func (p *pairLab) failover(what string, is func(*core.FailoverStatus) bool) {
	p.Helper()
	var out []byte
	await.UntilWithin(p, 90*time.Second, func() string { return fmt.Sprintf("%s: %s", what, out) }, func() bool {
		<-p.tick.C
		var s entropy.Status
		out, _ = p.hosts["w"].Command("entropy status -o json").Output()
		return json.Unmarshal(out, &s) == nil && s.Failover != nil && is(s.Failover)
	})
}

// paired waits until a failover would work, and returns the hosts of the primary and the standby.
func (p *pairLab) paired() (primary, standby string) {
	p.Helper()
	p.failover("a pair that is ready", func(f *core.FailoverStatus) bool {
		if primary, standby = "a", "b"; strings.HasPrefix(f.Standby, addresses["a"]) {
			primary, standby = "b", "a"
		}
		return f.Ready && p.role(primary) == "primary" && p.role(standby) == "standby"
	})
	return primary, standby
}

// killPrimary kills the primary at a moment when its standby may take over.
func (p *pairLab) killPrimary() (primary, standby string) {
	p.Helper()
	primary, standby = p.freezePrimary()
	p.kill(primary)
	return primary, standby
}

// isolatePrimary cuts the primary off from both other hosts at a moment when its standby may take over. The primary is
// frozen meanwhile, or it could lose the standby first and win the witness's grant between two cuts.
func (p *pairLab) isolatePrimary() (primary, standby string) {
	p.Helper()
	primary, standby = p.freezePrimary()
	p.cut(primary, standby, "w")
	p.cut("w", primary)
	p.signal(primary, syscall.SIGCONT)
	return primary, standby
}

// freezePrimary stops the primary with SIGSTOP at a moment when its standby may take over. An earlier call of
// pairLab.paired does not guarantee this, because on a busy machine the control planes can become unpaired at any time.
func (p *pairLab) freezePrimary() (primary, standby string) {
	p.Helper()
	for {
		for primary, standby := range partner {
			if p.role(primary) != "primary" {
				continue
			}
			p.signal(primary, syscall.SIGSTOP)
			if n := p.pairing(primary); p.role(standby) == "standby" && p.pairing(standby) == n && p.granted() < n {
				return primary, standby
			}
			p.signal(primary, syscall.SIGCONT)
		}
		p.paired()
	}
}

// missing waits until "entropy status" and "entropy doctor" report the host as the reason why a failover would not work.
func (p *pairLab) missing(host string) {
	p.Helper()
	p.failover("status to name "+host, func(f *core.FailoverStatus) bool { return !f.Ready && strings.Contains(f.Problem, host) })
	p.until("entropy doctor | grep 'not ready.*%s'", host)
}

// note submits a held job as a marker, so that the test can later check that an acknowledged submission survived.
func (p *pairLab) note(id string) { p.Helper(); p.until("entropy submit --id %s --hold -- true", id) }

// has checks that the jobs exist. It retries each lookup only until it gets an answer. Any lookup may need retries,
// even after an earlier one succeeded, because a failover can be under way.
func (p *pairLab) has(ids ...string) {
	p.Helper()
	const unreachable = 6 // the exit code for an unreachable control plane
	for _, id := range ids {
		if out := p.until(`entropy job %s; code=$?; echo "exit code $code"; test $code != %d`, id, unreachable); !strings.HasSuffix(out, "exit code 0\n") {
			p.Fatalf("the acknowledged job %s is lost: %s", id, out)
		}
	}
}
