package hostcheck

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves P-7, H-8: a synchronous pair of control planes, running in network namespaces, survives each kind of failure.
func TestPair(t *testing.T) {
	testenv.Root(t, "create network namespaces")
	t.Parallel()
	var all sync.WaitGroup // the subtests mostly wait, so -parallel should not limit them
	for name, scenario := range map[string]func(*testing.T){
		"primary killed": primaryKilled, "links cut": linksCut, "power cuts": powerCuts, "witness": witnessFails,
		"disks": disksFail, "no witness": noWitness, "storm": storm, "unflushed data": unflushedDataLost,
		"disk storm": diskStorm, "rolled back": rolledBackStartsFirst, "slow link": slowLink, "two faults": twoFaults,
		"late grant": lateGrant, "moved names": movedWithNames, "moved addresses": movedWithoutNames,
	} {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				if name != "primary killed" {
					testenv.Release(t, "storms")
				}
				scenario(t)
			})
		})
	}
	all.Wait()
}

// When the primary is killed, nothing acknowledged is lost. A running job, an actor, a worker, a client and an executor
// all continue without intervention.
func primaryKilled(t *testing.T) {
	p := wiredPairLab(t, true, "")
	p.startAlone()
	// Nothing acknowledges these files. If they were added to a pair, an unplanned failover could leave them behind.
	p.Sh("mkdir a/store/old; cd a/store/old; seq %d | xargs touch", testenv.Count(3000, 30_000))
	p.addStandby()
	p.until(`head -c 20000000 /dev/urandom >large; echo sesame | entropy secret set word &&
		(umask 077; entropy token create --role admin >gone.token) && entropy jobs --token-file gone.token && entropy token revoke $(cut -d_ -f3 gone.token) &&
		echo '{"ts":"2026-01-31T16:42:00Z","event_type":"paid","entity_id":"order:7"}' | entropy import - &&
		entropy submit --id running --no-retry -- sh -c 'touch $0/began; until test -e $0/end; do sleep 0.1; done' $PWD &&
		entropy submit --id done --wait --input large --artifact copy -- sh -c 'cp large copy; echo printed'`)
	await.Until(t, "the job to run", func() bool { _, err := os.Stat(p.Dir + "/began"); return err == nil })
	p.executor()
	p.greets()
	p.paired()
	p.until(`entropy submit --id actor --actor --no-retry -- sh -c 'touch $0/listens; entropy recv --timeout 1h' $PWD`)
	p.until("test -e listens")
	p.note("last")
	p.until(`entropy submit --id short --wait --array 1-20 --artifact r -- sh -c 'echo out {}; echo file {} >r' &&
		entropy submit --id talks --wait --array 1-20 -- echo out {}`) // output this small is sent with the job's completion
	primary, standby := p.killPrimary()
	began := time.Now()
	p.until(`entropy submit --id next --wait --secret WORD=word -- sh -c 'test $WORD = sesame'`)
	t.Logf("the next job had run %.1f s after the kill", time.Since(began).Seconds())
	p.has("last")
	p.greets()
	p.until(`entropy send actor '"hello"'; entropy wait --timeout 10s actor && entropy logs actor | grep hello`)
	p.until(`test "$(entropy logs short | grep -c 'out [0-9]')$(entropy logs talks | grep -c 'out [0-9]')" = 2020 &&
		entropy artifacts get short.20 -O got20 && grep 'file 20' got20/r`)
	p.until(`entropy artifacts get done -O got && cmp got/copy large && entropy logs done | grep printed && entropy ledger events --entity order:7 | grep paid &&
		! entropy jobs --token-file gone.token && touch end && entropy wait running && test -e %s/store/old/3000`, standby)
	p.missing(addresses[primary])
	p.up(primary)
	p.paired()
}

// When the control planes are partitioned or the primary is frozen, one of them keeps serving, and a job with a
// concurrency key never runs twice at once.
func linksCut(t *testing.T) {
	p := newPairLab(t, true, "")
	p.up("w2")
	p.until(`entropy submit --id keyed --key k --max-losses 100 -- sh -c 'exec 9>$0/lock; flock -n 9 || touch $0/twice; touch $0/began; exec sleep 100000' $PWD`)
	p.until("test -e began")
	for i, fault := range []func(primary, standby string) (survivor string){
		func(primary, standby string) string { p.cut(primary, standby); p.cut(standby, primary); return "" },
		func(primary, standby string) string { p.cut(primary, standby); return "" },
		func(string, string) string { _, standby := p.isolatePrimary(); return standby },
		func(string, string) string { _, standby := p.freezePrimary(); return standby },
	} {
		id := fmt.Sprint("before", i)
		p.note(id)
		primary, standby := p.paired()
		survivor := fault(primary, standby)
		await.Until(t, "a plane to be alone", func() bool { return p.role("a") == "alone" || p.role("b") == "alone" })
		alone, loser := primary, standby
		if p.role(standby) == "alone" {
			alone, loser = standby, primary
		}
		p.until("entropy submit --id during%d --wait -- true", i)
		if p.role(loser) == "alone" || survivor != "" && alone != survivor {
			t.Fatalf("fault %d: a is %s, b is %s", i, p.role("a"), p.role("b"))
		}
		p.signal(loser, syscall.SIGCONT)
		if out, err := p.hosts[loser].Command("timeout 8 entropy jobs --server https://127.0.0.1:7600").CombinedOutput(); err == nil {
			t.Fatalf("fault %d: the loser answers: %s", i, out)
		}
		p.heal()
		p.paired()
		p.has(id, fmt.Sprint("during", i))
	}
	if _, err := os.Stat(p.Dir + "/twice"); err == nil {
		t.Error("the keyed job ran twice at once")
	}
}

// After all hosts lose power, the usual start commands bring the pair back, in any order.
func powerCuts(t *testing.T) {
	p := newPairLab(t, true, "")
	orders := []string{"b a w1", "w1 a b", "a b w1", "a w1 b", "b w1 a", "w1 b a"}
	for i, order := range orders[:testenv.Count(1, 6)] {
		for _, state := range []string{"paired", "alone", "failed-over"} {
			primary, standby := p.paired()
			down := map[string][]string{"alone": {standby}, "failed-over": {primary}}[state]
			p.kill(down...)
			id := fmt.Sprint(state, i)
			p.note(id)
			for name := range p.running {
				p.kill(name)
			}
			for name := range strings.FieldsSeq(order) {
				p.up(name)
				<-p.tick.C // the next host boots a little later
				<-p.tick.C
			}
			p.paired()
			p.has(id)
		}
	}
	// Only the standby restarts. It may lack acknowledged jobs, so it must wait, and report which host it is waiting for.
	primary, standby := p.paired()
	p.kill(standby)
	p.note("alone")
	p.kill(primary)
	p.up(standby)
	p.awaitRole(standby, "behind")
	p.running[standby].Await("it waits for the control plane at " + addresses[primary])
	p.until("entropy doctor --data %s | grep 'this plane is behind' && entropy backup --to backups --data %[1]s 2>&1 | grep 'may be out of date'", standby)
	p.up(primary)
	p.paired()
	p.has("alone")
}

// The control planes keep serving without their witness, the worker that decides which of them may serve alone.
// Failover works again once the witness returns with an empty disk or is replaced.
func witnessFails(t *testing.T) {
	p := newPairLab(t, true, "")
	_, standby := p.paired()
	p.kill("w1")
	p.missing("w1")
	p.note("without")
	p.kill(standby)
	p.until("entropy jobs 2>&1 | grep 'neither answers'")
	p.up("w1")
	p.note("granted")
	p.kill("w1")
	p.Sh("rm w1/witness.json")
	p.up("w1", standby)
	p.paired()
	p.commands["b"] = strings.Replace(p.commands["b"], "w1", "w2", 1)
	p.kill("w1")
	p.end(syscall.SIGTERM, "b")
	p.up("b", "w2")
	p.failover("the new witness", func(f *core.FailoverStatus) bool { return f.Ready && f.Witness == "w2" })
	primary, _ := p.paired()
	p.kill(primary)
	p.note("after")
	p.has("without", "granted")
}

// A control plane with an empty disk, an older snapshot or a full disk never overwrites the other one's newer data.
func disksFail(t *testing.T) {
	p := newPairLab(t, true, "")
	primary, standby := p.paired()
	p.note("old")
	p.signal(primary, syscall.SIGSTOP)
	p.Until("rm -rf snapshot; cp -a %s snapshot", primary)
	p.kill(primary, standby)
	p.up(primary, standby)
	p.paired()
	p.note("new")
	p.kill("a", "b")
	p.Sh("rm -r %s; mv snapshot %[1]s", primary)
	p.up("a", "b")
	p.paired()
	p.has("old", "new")

	primary, standby = p.paired()
	p.kill(standby)
	p.note("alone")
	p.Sh("rm -r %s; mkdir %[1]s", standby)
	p.root("mount -t tmpfs -o size=24m,uid=65534 none %s/%s", p.Dir, standby)
	t.Cleanup(func() { p.root("umount -l %s/%s", p.Dir, standby) })
	p.commands[standby] = "entropy standby --sync --witness w1 --data " + standby + pairFlags
	p.up(standby)
	p.paired()
	p.kill(standby) // while it is paired, the primary refuses what does not fit there
	p.until("head -c 30000000 /dev/urandom >large; entropy submit --id large --wait --input large -- true")
	p.up(standby)
	p.awaitRole(primary, "alone")
	p.missing(addresses[standby])
	p.root("mount -o remount,size=400m %s/%s", p.Dir, standby)
	p.paired()
	p.killPrimary()
	p.has("old", "new", "alone", "large")
}

// Without a witness, failover is manual. After a forced promotion, which may lose acknowledged data, the other control
// plane refuses to serve.
func noWitness(t *testing.T) {
	p := newPairLab(t, false, "")
	p.note("first")
	p.kill("a")
	if out, err := p.hosts["b"].Command("entropy promote --old-is-dead --data b").CombinedOutput(); err != nil || !strings.Contains(string(out), "all that the pair acknowledged") {
		t.Fatalf("%v: %s", err, out)
	}
	p.has("first")
	p.up("a")
	p.paired()
	p.kill("a")
	p.until("entropy jobs 2>&1 | grep 'the standby at %s'", addresses["a"])
	p.up("a")
	p.paired()
	p.end(syscall.SIGTERM, "a") // after the standby stops gracefully, the primary continues alone
	p.note("only-on-b")
	p.kill("b")
	if out, err := p.hosts["a"].Command("entropy promote --old-is-dead --data a").CombinedOutput(); err != nil || !strings.Contains(string(out), "will be lost") {
		t.Fatalf("%v: %s", err, out)
	}
	p.up("a")
	p.has("first")
	p.up("b")
	p.running["b"].Await("promoted by force, so this one must not serve")
	p.running["b"].Wait()
	delete(p.running, "b")
	p.Sh("cat b/journal.db* | grep -q only-on-b")
	p.Sh("mv b b.kept")
	p.up("b")
	p.paired()
}
