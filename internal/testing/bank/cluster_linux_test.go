package bank

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

const private = " --no-gossip --no-discovery"

// bank is a cluster that runs the accounts.
type bank struct {
	*testbed.Bed
	t      *testing.T
	ctx    context.Context
	client *entropy.Client

	primary, standby *testbed.Process
	standbyAddress   string
	workers          []*testbed.Process

	deploy    func(release string)
	newTeller func() Teller
	visitors  int // the turns that a runner can run at once

	restoring sync.RWMutex
	restores  int
}

func newBank(t *testing.T) *bank {
	t.Parallel()
	b := &bank{Bed: testbed.New(t), t: t, ctx: await.Context(t, 10*time.Minute), standbyAddress: fmt.Sprint("127.0.0.2:", testenv.FreePort(t))}
	b.primary = b.Start("a", "entropy control --data a --allow-standby --no-bus --listen "+testenv.FreeAddress(t)+private)
	servers := b.primary.URL() + ",http://" + b.standbyAddress
	b.Env = append(b.Env, "ENTROPY_SERVER="+servers, "ENTROPY_TOKEN_FILE="+b.Dir+"/a/admin.token")
	var err error
	b.client, err = entropy.NewClient(entropy.ClientConfig{Server: servers, Token: strings.TrimSpace(b.Read("a/admin.token"))})
	b.check(err)
	return b
}

func newGoBank(t *testing.T) *bank {
	b := newBank(t)
	b.Install("bank", os.Args[0])
	b.startWorker("w1") // the witness
	b.Sh("echo good > release")
	for _, name := range []string{"go1", "go2"} {
		b.workers = append(b.workers, b.Start(name, "env BANK_RELEASE=$(cat release) BANK_WORKER="+name+" bank"))
	}
	b.check(b.client.DefineKind(b.ctx, "account", job.Spec{Handler: "account"}))
	b.deploy = func(release string) {
		b.Sh("echo %s > release", release)
		b.killWorkers()
	}
	b.newTeller, b.visitors = func() Teller { return b.askInGo }, 256
	return b
}

func (b *bank) askInGo(name string, m Message, reply any) (rejected string, err error) {
	key := job.Key(m.Key)
	for m.Key = ""; ; {
		switch err = accounts.Named(name).Ask(b.ctx, b.client, m, reply, key); {
		case errors.Is(err, job.ErrRejected):
			return err.Error(), nil
		case !errors.Is(err, job.ErrTurnFailed):
			return "", err
		}
		await.Elapse(100 * time.Millisecond) // a teller's backoff
	}
}

func newPythonBank(t *testing.T) *bank {
	python := testenv.Program(t, "/usr/bin/python3")
	b := newBank(t)
	b.Copy("testdata")
	b.Copy("../../../clients/python")
	b.workers = []*testbed.Process{b.startWorker("w1"), b.startWorker("w2")}
	b.deploy = func(release string) {
		b.Sh("echo %s > next; mv next release", release)
		spec := job.Spec{Command: []string{python, b.Dir + "/bank.py", "serve"}, Env: map[string]string{"BANK_RELEASE": release}}
		b.check(b.client.DefineKind(b.ctx, "account", spec))
	}
	b.deploy("good")
	b.visitors = 1
	b.newTeller = func() Teller { return StartTeller(t, b.Command("exec "+python+" bank.py teller")) }
	return b
}

func (b *bank) check(err error) {
	b.t.Helper()
	check(b.t, err)
}

func (b *bank) startWorker(name string) *testbed.Process {
	const flags = " --slots 1 --actor-slots 0 --token-file a/worker.token --run-as worker --limits off --container-runtime none"
	return b.Start(name, "entropy worker --name "+name+" --data "+name+flags+private)
}

func (b *bank) killWorkers() {
	for _, w := range b.workers {
		w.Kill()
		w.Restart()
	}
}

func (b *bank) killControl() {
	b.primary.Kill()
	b.primary.Restart()
}

func (b *bank) killAll() {
	b.primary.Kill()
	b.killWorkers()
	b.primary.Restart()
}

func (b *bank) outage() {
	b.Sh("touch outage")
	b.awaitFailure(AccountName(0), "database is down")
	b.Sh("rm outage")
}

func (b *bank) badDeploy() {
	b.deploy("bad")
	b.awaitFailure(AccountName(1), "bad release")
	b.deploy("good")
}

// awaitFailure sends messages to an account until it backs off for a reason.
func (b *bank) awaitFailure(name, why string) {
	await.Until(b.t, name+" to fail: "+why, func() bool {
		b.check(accounts.Named(name).Send(b.ctx, b.client, Message{}))
		j, err := b.client.NamedActor(b.ctx, "", jobs.ActorName{Kind: "account", Name: name})
		b.check(err)
		return j.Actor != nil && j.State == entropy.Retrying && strings.Contains(j.Actor.LastError, why)
	})
}

// restore replaces the control plane with a backup, while the transfers go on. The turns since the backup are undone.
func (b *bank) restore() {
	b.restoring.Lock()
	defer b.restoring.Unlock()
	b.Sh("entropy backup --data a --to backups")
	b.primary.Kill()
	b.Sh("mv a lost; entropy restore backups --data a; entropy promote --old-is-dead --data a")
	b.primary.Restart()
	b.restores++
}

// restorableTeller repeats an ask whose reply may be newer than a restored backup.
func (b *bank) restorableTeller() Teller {
	ask, restores := b.newTeller(), func() int {
		b.restoring.RLock()
		defer b.restoring.RUnlock()
		return b.restores
	}
	return func(name string, m Message, reply any) (rejected string, err error) {
		for before := -1; before != restores(); {
			before = restores()
			rejected, err = ask(name, m, reply)
		}
		return rejected, err
	}
}

func (b *bank) addStandby() {
	b.standby = b.Start("b", "entropy standby --data b --sync --witness w1 --no-bus --listen "+b.standbyAddress+private)
	b.awaitReady()
}

func (b *bank) awaitReady() { b.Until("entropy status | grep -E 'Failover +ready'") }

func (b *bank) failOver() {
	b.awaitReady()
	b.primary.Kill()
	b.Until("entropy workers")
}

// verify checks the journal's invariants.
func (b *bank) verify() {
	b.standby.Stop(syscall.SIGINT)
	b.Sh("entropy verify --data b")
}
