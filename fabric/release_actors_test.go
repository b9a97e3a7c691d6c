package fabric_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves P-4 (upgrades): the kinds of the previous release, which contain its Python client, keep answering without a new
// definition, in whatever state the upgrade finds their actors.
func TestActorsOfThePreviousRelease(t *testing.T) {
	testenv.Release(t, "upgrades")
	t.Parallel()
	python, b := testenv.Program(t, "/usr/bin/python3"), testbed.New(t)
	counter, err := os.ReadFile("testdata/counter.py")
	if err != nil {
		t.Fatal(err)
	}
	b.Install("old", program.Previous(t))
	b.Copy(filepath.Join(program.Source(t, "clients/python"), "clients", "python"))
	b.Sh("touch broken; cat > counter.py <<'END'\n%sEND", counter)
	address := testenv.FreeAddress(t)
	b.Env = append(b.Env, "ENTROPY_SERVER=http://"+address, "ENTROPY_TOKEN_FILE="+b.Dir+"/control/admin.token")
	startControl := func(program, leaseTTL string) *testbed.Process {
		p := b.Start("control", program+" control --data control --no-bus --no-gossip --no-discovery --listen "+address+" --lease-ttl "+leaseTTL)
		p.URL()
		return p
	}
	startWorker := func(program, site string) *testbed.Process {
		return b.Start(site, program+" worker --name "+site+" --data "+site+" --label site="+site+" --slots 8 --token-file control/worker.token "+
			"--no-gossip --no-discovery --run-as worker --limits off --container-runtime none")
	}
	// each runs a script for a kind that reuses its interpreters and for one that does not. The kind is $k.
	each := func(run func(string, ...any) string, script string) {
		t.Helper()
		for _, kind := range []string{"reused", "cold"} {
			run("set -e; k=%s; is() { $E job $1 --json | grep -m1 '\"state\"' | grep $2; }; E=$(cat program); %s", kind, script)
		}
	}

	// The far worker dies, which leaves one actor in the backoff after its loss, and another queued.
	b.Sh("echo old > program")
	control, far := startControl("old", "3s"), startWorker("old", "far")
	each(b.Sh, python+" counter.py define $k near; "+python+` counter.py define $k-far far; old send $k-far/lost '"hang"'`)
	each(b.Until, "test -e hung-$k-far-lost")
	far.Kill()
	each(b.Until, `is $k-far/lost retrying`)
	control.Stop(syscall.SIGINT)
	control = startControl("old", "10m")
	near := startWorker("old", "near")
	each(b.Sh, `for name in sleeping running retrying canceled finished; do old send --ask $k/$name '""'; done
		old send $k-far/queued '""'; old send $k/running '"hang"'; old send $k/canceled '"hang"'; old send $k/retrying '"fail"'`)
	b.Sh("old tenant set default --max-queued 1") // no room for the heirs, so the sends to them stay in the outboxes
	each(b.Sh, `old send --ask $k/finished '"finish"'`)
	each(b.Until, "is $k/sleeping scheduled && is $k/retrying retrying && is $k-far/queued pending && test -e hung-$k-running -a -e hung-$k-canceled")
	near.Signal(syscall.SIGSTOP)
	each(b.Sh, "old cancel $k/canceled; is $k/canceled running; is $k/running running; ! old job $k/heir")

	control.Stop(syscall.SIGINT)
	b.Sh("echo entropy > program")
	control = startControl("entropy", "10m")
	each(b.Sh, "is $k/canceled canceled; is $k/retrying retrying; for a in $k/sleeping $k/running $k-far/queued; do is $a scheduled; done")
	b.Sh("rm broken; entropy tenant set default --max-queued 0")
	near.Signal(syscall.SIGCONT) // it stays at the previous release
	startWorker("entropy", "far")
	each(b.Sh, "entropy retry $k/retrying; entropy retry $k-far/lost")
	each(b.Until, "entropy job $k/heir && is $k/finished succeeded")
	each(b.Sh, `for want in $k/sleeping=2 $k/running=3 $k/retrying=3 $k/heir=2 $k-far/lost=2 $k-far/queued=2 $k/new=1; do
		test ${want%=*}=$(entropy send --ask ${want%=*} '""') = $want; done`)
	if status := b.Until("entropy status | grep 'kind cold is slow'"); !strings.Contains(b.Sh("entropy status"), "define the kind again") {
		t.Errorf("the status does not ask for a new definition: %s", status)
	}
	control.Stop(syscall.SIGINT)
	b.Sh("entropy verify --data control")
}
