package deploy

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/bank"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// bankProgram runs bank.py from the directory that the lab's machines share.
const bankProgram = "python3 -B /mnt/nas/bank.py "

// The prefixes of scripts that use the saved login of one of two users. Unlike a token file, a login follows a failover.
const (
	alice = "export HOME=/home/lab/alice; "
	bob   = "export HOME=/home/lab/bob; "
)

// bankLab is three machines with workers. The first has the control plane, the second gets a standby, and the third has the clients.
type bankLab struct{ first, second, third machine }

// Long jobs hold every ordinary slot of the service's workers, so the Python bank has only their actor slots. Some of its
// runners kill themselves in a turn.
func TestUnitsRunABankOnAFullCluster(t *testing.T) {
	testenv.Release(t, "systemd")
	b := newBankLab(t)
	b.deploy("good")
	b.third.run(`entropy submit --id batch --array 1-$((4 * $(nproc))) --cpus 1 -- sleep 9999`)
	b.awaitFull(3)
	bank.Trial{
		Accounts: 10, Transfers: 600, Tellers: 8,
		Faults: []func(){b.killWorkers, b.killControl, b.serveOthers, b.addStandby, b.failOver, b.badDeploy},
		NewTeller: func() bank.Teller {
			return bank.StartTeller(t, b.third.command(t.Context(), "run", b.third.number, alice+bankProgram+"teller"))
		},
	}.Run(t)
	b.third.run("ls /mnt/nas/crashed-*")
	b.deployReplacesInterpreters()
	b.interpretersAreConfined()
	b.awaitFull(2)
	b.second.run("sudo systemctl stop entropy-standby; sudo entropy verify --data /var/lib/entropy-standby")
}

func newBankLab(t *testing.T) bankLab {
	l := newLab(t, "container")
	shell(t, "..", `install -d -m 777 $nas; cp -r internal/testing/bank/testdata/bank.py clients/python/entropy_fabric $nas; chmod -R a+rX $nas`,
		"nas="+l.dir+"/nas")
	packages := current(t)
	b := bankLab{l.boot("1", packages), l.boot("2", packages), l.boot("3", packages)}
	b.third.run(installPackage+l.find(b.first.run(installPackage+"sudo entropy service install"), joinLine), tested)
	b.second.run(installPackage+"echo "+b.first.run("entropy token create --role join 2>/dev/null")+" | sudo entropy service join https://lab-1:7600", tested)
	for as, user := range map[string]string{"": "olga --role operator", alice: "alice", bob: "bob"} {
		b.third.run(as + "mkdir -p ~; echo " + b.first.run("entropy user add "+user+" 2>/dev/null") + " | entropy login https://lab-1:7600")
	}
	return b
}

// awaitFull waits until the long jobs hold all slots and CPUs of a number of workers, and more of them wait.
func (b bankLab) awaitFull(workers int) {
	b.third.within(2*time.Minute, fmt.Sprintf(`test $(entropy jobs -q --array batch --state running | wc -l) = $((%d * $(nproc))) &&
		entropy jobs -q --array batch --state pending | grep .`, workers))
}

// deploy changes the code and repeats the same definition.
func (b bankLab) deploy(release string) {
	b.third.run(alice + "cd /mnt/nas; umask 022; echo " + release + " >next; mv next release; " + bankProgram + "define account")
}

func (b bankLab) killWorkers() {
	for _, m := range []machine{b.first, b.second, b.third} {
		m.run("sudo systemctl kill --kill-whom=main -s KILL entropy-worker")
	}
}

func (b bankLab) killControl() {
	b.first.run("sudo systemctl kill --kill-whom=main -s KILL entropy-control")
}

// serveOthers gives the same program to another kind, and to another owner's kind of the same name. Each question has a label,
// and an interpreter lists all labels that it has seen.
func (b bankLab) serveOthers() {
	b.third.run(alice + bankProgram + "define savings; " + bob + bankProgram + "define account")
	for range 2 {
		b.who(alice, "account", "alice-account")
		b.who(alice, "savings", "alice-savings")
		b.who(bob, "account", "bob-account")
	}
}

// who asks ten actors about their interpreters. It checks that those have served only this label, and that all replies match the patterns.
func (b bankLab) who(as, kind, label string, patterns ...string) string {
	b.third.t.Helper()
	out := b.third.run(as + bankProgram + "who " + kind + " " + label)
	for _, pattern := range append(patterns, "labels="+label+" ") {
		if n := len(regexp.MustCompile(pattern).FindAllString(out, -1)); n != 10 {
			b.third.t.Errorf("%d of 10 replies match %s", n, pattern)
		}
	}
	return out
}

func (b bankLab) addStandby() {
	b.second.run(b.first.find(b.first.run("sudo entropy token create --role standby"), joinLine)+" --witness lab-3", "ready, automatic")
}

func (b bankLab) failOver() {
	b.first.cutPrimary()
	b.third.until("entropy workers")
}

// badDeploy waits until the bad code has both failed an ask and held an actor, and then takes it back.
func (b bankLab) badDeploy() {
	const request = ` '{"To": "", "From": ""}'`
	held := "account/" + bank.AccountName(1)
	b.deploy("bad")
	b.third.fails(alice+"entropy send --ask --timeout 5m account/asked"+request, "failed.*bad release")
	b.third.run(alice + "entropy send " + held + request)
	b.third.within(2*time.Minute, alice+"entropy status | grep 'held actor' && entropy job "+held+" | grep 'bad release'")
	b.deploy("good")
}

// deployReplacesInterpreters runs without transfers, so that no crash replaces an interpreter.
func (b bankLab) deployReplacesInterpreters() {
	b.who(alice, "account", "alice-account", "release=good ")
	b.deploy("better")
	if out := b.who(alice, "account", "alice-account", "release=better "); strings.Count(out, "actors=1 ") == 10 {
		b.third.t.Error("no interpreter served two actors")
	}
}

// interpretersAreConfined checks the account and cgroup of an interpreter in an actor slot, with lasting and with temporary accounts.
func (b bankLab) interpretersAreConfined() {
	const cgroup = `cgroup=\S*/entropy-worker.service/\S+/\S+`
	b.who(alice, "account", "alice-account", `uid=2\d{9} user=e-alice-`, cgroup)
	b.who(bob, "account", "bob-account", `uid=2\d{9} user=e-bob-`, cgroup)
	for _, m := range []machine{b.second, b.third} {
		m.run("echo RUN_AS=job | sudo tee -a /etc/entropy/worker.env; sudo systemctl restart entropy-worker")
	}
	b.deploy("good")
	b.who(alice, "account", "alice-account", `uid=6\d{4} `, cgroup)
}
