package hostcheck

import (
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var stormFaults = flag.String("storm-faults", "", "run the disk faults that match this expression, as in 'frozen/primary'")

// diskFault injects a fault into the disk of a control plane or of the witness, the worker that decides which control
// plane may serve alone. It returns a function that repairs the fault as an operator would.
type diskFault func(p *pairLab, victim string, random *rand.Rand) (repair func())

var diskFaults = map[string]diskFault{
	"flipped bytes": func(p *pairLab, victim string, random *rand.Rand) func() {
		p.flip(victim, random)
		return func() {}
	},
	"flipped at rest": func(p *pairLab, victim string, random *rand.Rand) func() {
		p.stopTheWorld()
		p.flip(victim, random)
		p.up(poweredHosts...)
		return func() {}
	},
	"I/O errors": func(p *pairLab, victim string, _ *rand.Rand) func() {
		p.failDisk(victim)
		p.noticed(victim)
		return func() { p.kill(victim); p.remount(victim); p.up(victim) }
	},
	"lost writes": func(p *pairLab, victim string, _ *rand.Rand) func() {
		p.signal(victim, syscall.SIGSTOP)
		p.failDisk(victim)
		p.kill(victim)
		p.remount(victim)
		p.up(victim)
		return func() {}
	},
	"frozen": func(p *pairLab, victim string, _ *rand.Rand) func() {
		thaw := func() { p.As(0).Try("PATH=$PATH:/usr/sbin fsfreeze -u %s", victim) }
		p.Cleanup(thaw)
		p.root("PATH=$PATH:/usr/sbin fsfreeze -f %s", victim)
		p.noticed(victim)
		return thaw
	},
	"full": func(p *pairLab, victim string, _ *rand.Rand) func() {
		filler := p.Start("filler", `sh -c 'cd `+victim+`; mkdir lost+found; cd lost+found; fallocate -l 5G large; while :; do cat /dev/zero >>rest 2>/dev/null; sleep 0.1; done'`)
		p.noticed(victim)
		return func() { filler.Kill(); p.Sh("rm -r %s/lost+found", victim) }
	},
	"snapshot": func(p *pairLab, victim string, random *rand.Rand) func() {
		p.signal(victim, syscall.SIGSTOP)
		p.Until("rm -rf snapshot; cp -a %s snapshot", victim)
		p.signal(victim, syscall.SIGCONT)
		p.paired()
		p.note(fmt.Sprint("after-snapshot", random.Uint32()))
		p.stopTheWorld()
		p.Sh("find %s -mindepth 1 -delete; cp -a snapshot/. %[1]s; sync -f %[1]s", victim)
		p.up(poweredHosts...)
		return func() {}
	},
	"crash loop": func(p *pairLab, victim string, _ *rand.Rand) func() {
		p.kill(victim)
		// Without --foreground, timeout kills itself too, and so returns before the process has released its port.
		loop := p.hosts[victim[:1]].Start(victim, "sh -c 'until test -e calm; do timeout --foreground -s KILL 2 "+p.commands[victim]+"; done; rm calm'")
		await.Until(p, "the plane to lose the lead", func() bool {
			return victim == "w1" || slices.Contains([]string{"primary", "alone"}, p.role(partner[victim]))
		})
		return func() { p.Sh("touch calm"); loop.Wait(); p.up(victim) }
	},
	"erased": func(p *pairLab, victim string, _ *rand.Rand) func() {
		if victim == "w1" { // erase only the witness's file, so that the worker keeps its identity
			p.kill(victim)
			p.Sh("rm w1/witness.json")
			p.noticed(victim) // otherwise the status may still be ready, and the next fault would overlap this one
			return func() { p.up(victim) }
		}
		p.Try("cd %s; rm -rf *.key secrets store *", victim)
		p.noticed(victim)
		return func() {
			p.kill(victim)
			p.Sh("find %s -mindepth 1 -delete", victim)
			p.commands[victim] = "entropy standby --sync --witness w1 --data " + victim + pairFlags
			p.up(victim)
		}
	},
}

var partner = map[string]string{"a": "b", "b": "a"}

// noticed waits until the cluster has detected the victim's fault. If the victim is a control plane, the other one must
// be serving alone. If it is the witness w1, the failover status must blame the witness.
func (p *pairLab) noticed(victim string) {
	p.Helper()
	if victim == "w1" {
		p.failover("status to blame the witness", func(f *core.FailoverStatus) bool { return f.Reason == "witness" })
	} else {
		p.awaitRole(partner[victim], "alone")
	}
}

// stopTheWorld kills both control planes and the witness. It suspends them all first, so that none reacts to another's death.
func (p *pairLab) stopTheWorld() {
	for _, name := range poweredHosts {
		p.signal(name, syscall.SIGSTOP)
	}
	p.kill(poweredHosts...)
}

var flippable = regexp.MustCompile(`(\.db|\.db-wal|witness\.json)$|^(ca|seal|hash)\.key$|^store/blob/0`)

// flip simulates bit rot: it inverts some bytes of one file without changing its modification time.
func (p *pairLab) flip(victim string, random *rand.Rand) {
	sizes := make(map[string]fs.FileInfo)
	fs.WalkDir(os.DirFS(p.Dir+"/"+victim), ".", func(rel string, e fs.DirEntry, _ error) error {
		if info, err := e.Info(); err == nil && !e.IsDir() && info.Size() > 0 && flippable.MatchString(rel) {
			sizes[rel] = info
		}
		return nil
	})
	rel := slices.Sorted(maps.Keys(sizes))[random.IntN(len(sizes))]
	p.Logf("flipping bytes of %s/%s", victim, rel)
	f, err := os.OpenFile(filepath.Join(p.Dir, victim, rel), os.O_RDWR, 0)
	must(p.T, err)
	defer f.Close()
	for range 21 {
		b, at := []byte{0}, random.Int64N(sizes[rel].Size())
		f.ReadAt(b, at)
		f.WriteAt([]byte{^b[0]}, at)
	}
	must(p.T, os.Chtimes(f.Name(), time.Time{}, sizes[rel].ModTime()))
	if !strings.HasSuffix(rel, "-wal") && p.running[victim] != nil && victim != "w1" {
		p.scrubbed()
	}
}

// scrubbed waits long enough for the control planes' background check for corruption to cover a small directory.
// Harmless damage is not reported, so there is no event to wait for. Instead it waits for eight updates of the
// witness's file, which changes as the control planes probe the witness.
func (p *pairLab) scrubbed() {
	for range 8 {
		before := p.Read("w1/witness.json")
		await.Until(p, "the pair to make progress", func() bool { return p.Read("w1/witness.json") != before })
	}
}

// diskStorm runs a mixed workload while one disk at a time has a fault. The pair must serve during each fault and be
// ready for a failover after it. In the end nothing acknowledged may be lost, and both copies must pass verification.
func diskStorm(t *testing.T) {
	p := wiredPairLab(t, true, "")
	t.Logf("seed %d", *stormSeed)
	p.addDisks()
	p.form()
	p.up("w2")
	p.until("echo sesame | entropy secret set word && entropy worker drain w1")
	finish := p.load(stormWork)
	random := rand.New(rand.NewPCG(*stormSeed, 3))
	var strikes []string
	chosen := *stormFaults
	if chosen == "" && !testenv.TierSoak.Runs() { // inject each kind of fault only once
		chosen = "(errors|loop|erased|bytes|frozen|writes)/primary|(at rest|snapshot)/standby|full/witness"
	}
	for _, kind := range slices.Sorted(maps.Keys(diskFaults)) {
		for _, role := range []string{"primary", "standby", "witness"} {
			if name := kind + "/" + role; regexp.MustCompile(chosen).MatchString(name) {
				strikes = append(strikes, name)
			}
		}
	}
	random.Shuffle(len(strikes), func(i, j int) { strikes[i], strikes[j] = strikes[j], strikes[i] })
	for n, name := range strikes {
		primary, standby := p.paired()
		victim, began := map[string]string{"primary": primary, "standby": standby, "witness": "w1"}[filepath.Base(name)], time.Now()
		t.Logf("%s %s: %s", began.Format(time.TimeOnly), name, victim)
		repair := diskFaults[filepath.Dir(name)](p, victim, random)
		p.note(fmt.Sprint("during", n))
		t.Logf("  served after %.1f s", time.Since(began).Seconds())
		repair()
		p.until("entropy submit --id after%d --wait -- true", n)
	}
	finish()
	_, standby := p.paired()
	p.stopTheWorld()
	p.Sh("entropy promote --old-is-dead --data %s && entropy verify --data a && entropy verify --data b", standby)
	t.Logf("kept copies: %s", p.Sh("ls -d */standby.kept/* 2>/dev/null; true"))
}

// A control plane that is rolled back to an older snapshot does not take over even if it starts first, whichever role it had.
func rolledBackStartsFirst(t *testing.T) {
	p := newPairLab(t, true, "")
	for i := range 2 {
		primary, standby := p.paired()
		victim, id := []string{standby, primary}[i], fmt.Sprint("precious", i)
		p.signal(victim, syscall.SIGSTOP)
		p.Until("rm -rf snapshot; cp -a %s snapshot", victim)
		p.signal(victim, syscall.SIGCONT)
		p.paired()
		p.note(id)
		seq := strings.TrimSpace(p.until(`entropy status -o json | grep -om1 '"seq": *[0-9]*' | tr -dc 0-9`))
		p.Until(`test $(grep -o '"seq": *[0-9]*' w1/witness.json | tr -dc 0-9) -ge %s`, seq)
		p.stopTheWorld()
		p.Sh("rm -r %s; mv snapshot %[1]s", victim)
		p.up(victim, "w1")
		p.awaitRole(victim, "behind")
		p.up(partner[victim])
		p.paired()
		p.has(id)
	}
}

// A primary is damaged while it runs alone. The standby that returns keeps its older, intact copy.
func twoFaults(t *testing.T) {
	p := newPairLab(t, true, "")
	p.note("early")
	primary, standby := p.paired()
	p.kill(standby)
	p.note("late")
	p.end(syscall.SIGTERM, primary)
	p.Sh("LC_ALL=C sed -i s/job:early/job:earth/g %s/journal.db*", primary)
	p.up(standby)
	p.awaitRole(standby, "behind")
	p.up(primary)
	p.running[primary].Wait()
	p.kill(standby)
	p.Sh("entropy promote --old-is-dead --data %s && entropy verify --data %[1]s", standby)
	p.up(standby)
	p.has("early")
}

// A large upload and a tree of small files are replicated over a link of 10 Mbit/s. Whether the control planes stay
// paired meanwhile depends on the machine's speed, so the test only logs it.
func slowLink(t *testing.T) {
	testenv.Program(t, "tc", "/usr/sbin/tc")
	p := newPairLab(t, true, "")
	p.hosts["a"].As(0).Sh("PATH=$PATH:/usr/sbin tc qdisc add dev eth0 root tbf rate 10mbit burst 32kb latency 100ms")
	before, size := p.pairing("a"), testenv.Count(4, 40)
	p.until(`head -c %dM /dev/urandom >large; mkdir -p tree; head -c %[1]dM /dev/urandom | split -b 100k - tree/ &&
		entropy submit --id large --hold --input large --input tree -- sh -c 'cmp large $0/large && diff -r tree $0/tree' $PWD`, size)
	p.paired()
	t.Logf("%d MB: the pairing ended %d times", 2*size, p.pairing("a")-before)
	p.killPrimary()
	p.until("entropy release large; entropy wait --timeout 10s large") // the release fails until the standby serves
}
