package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// world is the state of one history, which is a simulated run from one seed. Only the running goroutine accesses it.
type world struct {
	rng    *rand.Rand
	shape  shape
	mutant mutant
	began  time.Time
	con    *conductor
	trace  trace

	net     simnet.Network
	disk    *disk
	stored  stored
	outputs outputs
	ctl     *control // nil while it is down; starting or serving otherwise
	hosts   []*host
	client  *client
	forest  *forest // nil if no job is an actor
	check   *checker
	tally   tally.Counts[hard]

	ahead atomic.Int64 // offset of the control plane's wall clock, in nanoseconds

	chaos  bool // faults are being injected
	healed time.Duration
	names  int
	over   bool
	broken *violation
}

// now is the virtual time since the history began.
func (w *world) now() time.Duration { return time.Since(w.began) }

func (w *world) chance(p float64) bool { return p > 0 && w.rng.Float64() < p }

// between draws a time in [low, high), to the microsecond.
func (w *world) between(low, high time.Duration) time.Duration {
	if high-low < time.Microsecond {
		return low
	}
	return low + time.Duration(w.rng.Int64N(int64((high-low)/time.Microsecond)))*time.Microsecond
}

// name returns a name that is new in this history.
func (w *world) name(prefix string) string {
	w.names++
	return fmt.Sprintf("%s%d", prefix, w.names)
}

// after runs f after the delay d as part of the simulated process p, unless p has been killed by then.
func (w *world) after(p *plane, d time.Duration, f func()) {
	wait := w.con.enter(p)
	time.AfterFunc(d, func() {
		if wait() {
			f()
		}
	})
}

// violation describes a violated invariant.
type violation struct {
	invariant string // its ID, such as INV-1
	message   string
}

func (v *violation) Error() string { return v.invariant + ": " + v.message }

// fail records the first violation, which ends the history.
func (w *world) fail(invariant, format string, args ...any) {
	if w.broken == nil {
		w.broken = &violation{invariant, fmt.Sprintf(format, args...)}
		w.note("VIOLATION %s", invariant)
		w.con.ring()
	}
}

// report is the result of a history.
type report struct {
	seed    uint64
	broken  *violation // nil if every invariant held
	tail    []string   // the last lines of the trace, oldest first
	all     []string   // every line, if asked for
	hash    uint64     // hash of every message, append and scheduling decision
	turns   int
	events  int // number of journaled events
	virtual time.Duration
	wall    time.Duration
	tally   tally.Counts[hard]
}

// options say which history to run, and how.
type options struct {
	seed    uint64
	mutant  mutant
	trees   bool // jobs are actors
	ahead   bool // jobs are short and many, and workers prefetch them
	grants  bool // like ahead, but some workers start jobs without an ACK
	verbose bool // keep the whole trace
}

// history runs one history in its own synctest bubble.
func history(t *testing.T, o options) (r report) {
	t.Helper()
	synctest.Test(t, func(*testing.T) {
		w := newWorld(o)
		w.start()
		w.con.run(w.finished)
		r = report{seed: o.seed, broken: w.broken, tail: w.trace.tail(), all: w.trace.all, hash: w.trace.hash,
			turns: w.con.turns, events: len(w.disk.Log()), virtual: w.now(), tally: w.tally}
		w.end()
	})
	return r
}

func newWorld(o options) *world {
	rng := rand.New(rand.NewPCG(o.seed, 0x6861726e657373))
	w := &world{rng: rng, mutant: o.mutant, began: time.Now(), con: newConductor(rng), disk: &disk{Store: memjournal.NewEncoded()}, stored: newStored(), tally: make(tally.Counts[hard]), chaos: true,
		trace: trace{verbose: o.verbose, names: make(map[string]string)}}
	w.shape = drawShape(rng)
	if o.mutant == ContractIgnored { // this mutant shows only when jobs must stop and hosts are disconnected
		w.shape.stop, w.shape.isolating, w.shape.hosts = 1, .5, max(w.shape.hosts, 2)
	}
	if o.ahead {
		w.shape.claimAhead()
	}
	if o.grants {
		w.shape.takeGrants()
	}
	if o.trees {
		w.forest = newForest(w)
	}
	if o.mutant == LinksForgotten {
		w.shape.crashes = 4
	}
	w.net = simnet.Network{Slowest: 3 * time.Millisecond, Now: w.now, Chance: w.chance, Between: w.between,
		Faults: simnet.Faults{Drop: w.shape.drop, Duplicate: w.shape.dup, Late: w.shape.late, Latest: w.shape.latest}}
	w.con.order, w.con.lag = w.shape.order, w.shape.lag
	w.con.step = func(g *gate) { w.trace.turn(g.number, w.now()) }
	w.check = newChecker(w)
	w.buildHosts()
	w.client = newClient(w)
	return w
}

// start starts the simulated processes one at a time.
func (w *world) start() {
	w.startControl()
	for _, h := range w.hosts {
		w.after(nil, w.between(0, 500*time.Millisecond), h.boot)
	}
	if w.shape.maxRunning > 0 {
		w.client.startLimited()
	} else {
		w.client.start()
	}
	w.scheduleFaults()
	w.after(nil, w.shape.horizon, w.heal)
	w.watch()
}

// watch checks once a second whether the history has finished.
func (w *world) watch() {
	w.after(nil, time.Second, func() {
		if !w.chaos {
			w.check.progress()
		}
		if !w.chaos && w.check.atRest() {
			w.check.Final(uint64(len(w.disk.Log())), w.disk.Record)
			w.over = true
			return
		}
		w.watch()
	})
}

func (w *world) finished() bool { return w.over || w.broken != nil }

// end stops all goroutines, so that the synctest bubble can exit.
func (w *world) end() {
	ctl := w.ctl
	w.con.kill(nil)
	if ctl != nil {
		ctl.kill()
	}
	<-time.After(await.Within(2 * time.Minute)) // let goroutines that wait on timers wake up and exit
}

// as returns the context of a caller.
func as(role core.Role, name string) context.Context {
	return core.WithPrincipal(context.Background(), core.Principal{Role: role, Name: name, KeyHash: keyOf(role, name)})
}

func keyOf(role core.Role, name string) string {
	if role != core.RoleWorker {
		return ""
	}
	return "key-" + name
}
