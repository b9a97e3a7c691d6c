package failover

import (
	"fmt"
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The explorer is a model checker: it visits every state that two control planes and a witness can reach under the
// rules of this package. Any state that a plane or the witness ever had may be delivered at any later time, any number
// of times, or never. That covers loss, delay, partitions, frozen hosts and every timeout. Each step makes one durable
// write, so crashes between steps are covered too. A plane that cannot write is simply one that takes no step. If
// explorer.disks is set, one plane's data may also be damaged or rolled back.

// host models a control plane and its journal, which is a set of commits.
type host struct {
	State
	log     uint8
	pending uint8 // the commit that has not been acknowledged to the client yet
	stale   bool  // the pending commit arrived after the other plane took over
	ready   bool  // the pending commit may be acknowledged: the standby has confirmed it, or the plane is alone

	damaged bool  // the plane's data is corrupt
	cold    bool  // it has not replicated since it was rolled back
	kept    uint8 // commits saved in a separate copy before replication overwrote them
}

// message is a past state of a plane, together with its journal at that time.
type message struct {
	State
	log           uint8
	damaged, cold bool
}

type world struct {
	hosts   [2]host
	witness Grant
	sent    [2]string // sets of interned messages, by sender
	grants  string    // the set of interned grants that the witness has sent
	acked   uint8
	commits int
	owner   int // the plane that most recently took the role Alone
	wiped   bool

	struck, rolledBack bool
	mark               Mark  // the position that the witness knows both planes to have reached
	marked             uint8 // the acknowledged commits that mark covers
}

// rules lets a test break one rule.
type rules struct {
	hear        func(s, p State) State
	granted     func(s State, g Grant) State
	decide      func(g Grant, c Claim) Grant
	confirm     func(s, p State) bool
	replace     func(s State) State
	compare     func(s State, h History, m Mark) State
	discard     func(s, p State, current bool) bool
	sendsDamage bool
}

var design = rules{State.Hear, State.Granted, Grant.Decide, State.Confirmed, State.Replace, State.Compare, State.MayDiscard, false}

type explorer struct {
	rules
	pairings uint64
	commits  int
	witness  string // the witness's ID in the first pairing
	disks    bool
	fault    error
	messages []message
	grants   []Grant
	seen     map[[2]uint64]bool // 128-bit hashes, because the worlds themselves would take many gigabytes
	current  world
	todo     []world
}

var hashSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func intern[T comparable](table *[]T, set string, v T) string {
	i := slices.Index(*table, v)
	if i < 0 {
		i, *table = len(*table), append(*table, v)
	}
	all := []rune(set)
	if at, found := slices.BinarySearch(all, rune(i)); !found {
		all = slices.Insert(all, at, rune(i))
	}
	return string(all)
}

// visit adds the current states to the deliverable messages, and queues w for exploration unless it was seen before.
func (e *explorer) visit(w world) {
	if w == e.current { // most deliveries change nothing
		return
	}
	for x, h := range w.hosts {
		said := h.State
		said.Followed = false // not needed in messages: the method deliver reads the follower's current value
		sent := []rune(intern(&e.messages, w.sent[x], message{said, h.log, h.damaged, h.cold}))
		// Drop messages that are two pairings old. Pairing numbers only rise, so they act like messages that are one pairing old.
		w.sent[x] = string(slices.DeleteFunc(sent, func(i rune) bool { return e.messages[i].N+1 < min(w.hosts[0].N, w.hosts[1].N) }))
	}
	w.grants = intern(&e.grants, w.grants, w.witness)
	if key := [2]uint64{maphash.Comparable(hashSeeds[0], w), maphash.Comparable(hashSeeds[1], w)}; !e.seen[key] {
		e.seen[key], e.todo = true, append(e.todo, w)
	}
}

func (e *explorer) set(w world, x int, s State) {
	h := &w.hosts[x]
	if s.Role == Alone && h.Role != Alone {
		w.owner = x
	}
	if h.State = s; !s.Leads() && !h.ready {
		h.pending, h.stale = 0, false
	}
	h.Takeover = false
	e.visit(w)
}

func (e *explorer) explore() error {
	a := State{ID: "a", Role: Alone, Partner: "b"}.Pair(e.witness)
	b := State{ID: "b", Role: Behind, Partner: "a"}.Stored(a)
	e.seen = make(map[[2]uint64]bool)
	e.visit(world{hosts: [2]host{{State: a}, {State: b}}, witness: Grant{Witness: "w0"}})
	for len(e.todo) > 0 && e.fault == nil {
		w := e.todo[0]
		e.current, e.todo = w, e.todo[1:]
		for x, h := range w.hosts {
			switch {
			case w.acked&^(h.holds()|w.hosts[1-x].holds()) != 0:
				return fmt.Errorf("the last copy of an acknowledged commit is destroyed: %+v", w.hosts)
			case w.rolledBack: // a rolled-back plane may lead with an older history if the witness never learned of the newer one
			case h.Role == Fenced:
				return fmt.Errorf("a plane is fenced without a forced promotion: %+v", w.hosts)
			case h.Role == Alone && w.hosts[1-x].Role == Alone:
				return fmt.Errorf("both planes are alone: %+v", w.hosts)
			case h.Role == Alone && w.acked&^h.log != 0:
				return fmt.Errorf("a plane serves without an acknowledged commit: %+v", w.hosts)
			case h.ready && h.stale:
				return fmt.Errorf("a plane answers a request that came after the takeover: %+v", w.hosts)
			}
			e.serve(w, x)
			e.operate(w, x)
			e.deliver(w, x)
			e.strike(w, x)
		}
		if w.witness.Witness == "w0" && !e.disks { // the witness loses its disk, or another worker replaces it
			w.witness = Grant{Witness: "w1"}
			e.visit(w)
		}
	}
	return e.fault
}

func (h host) holds() uint8 {
	if h.damaged {
		return h.kept
	}
	return h.log | h.kept
}

func (h host) history() History { return History{Epoch: 1, Seq: uint64(bits.OnesCount8(h.log))} }

// strike injects a disk fault into plane x, once both planes are in the same pairing. It explores corrupt data, and a
// rollback to each earlier state in which the plane was paired.
func (e *explorer) strike(w world, x int) {
	a, b := w.hosts[0], w.hosts[1]
	if !e.disks || w.struck || !a.Confirmed(b.State) && !b.Confirmed(a.State) {
		return
	}
	w.struck = true
	next := w
	next.hosts[x].damaged = true
	e.visit(next)
	for _, i := range w.sent[x] {
		if m := e.messages[i]; m.Paired() {
			next = w
			next.hosts[x], next.rolledBack = host{State: m.State, log: m.log, cold: true}, true
			next.sent, next.grants = [2]string{}, "" // its connections have ended
			e.visit(next)
			next.mark, next.marked = host{log: a.log & b.log}.history().In(a.N), w.acked
			e.visit(next)
		}
	}
}

// serve takes the next step of a request.
func (e *explorer) serve(w world, x int) {
	switch h := &w.hosts[x]; {
	case h.damaged:
		return
	case h.ready:
		w.acked |= h.pending
		h.pending, h.ready = 0, false
	case h.pending != 0 && h.Role == Alone:
		h.ready = true
	case h.pending == 0 && h.Leads() && !(h.cold && h.Role == Primary && w.hosts[1-x].log&^h.log != 0) && w.commits < e.commits:
		h.pending, h.stale = 1<<w.commits, w.owner != x
		h.log |= h.pending
		w.commits++
	default:
		return
	}
	e.visit(w)
}

// operate explores the steps that plane x or its operator may take at any time.
func (e *explorer) operate(w world, x int) {
	h, other := w.hosts[x], w.hosts[1-x]
	if h.Role == Alone && h.N < e.pairings && (!w.rolledBack || other.Follows(h.State) && other.log == h.log) {
		s := h.Pair(w.witness.Witness)
		s.Partner = other.ID
		e.set(w, x, s)
	}
	if h.Paired() {
		e.set(w, x, h.StepOut())
		e.set(w, x, e.replace(h.State))
	}
	if !w.wiped && !e.disks && other.Role == Alone { // the plane gets a new disk, and is invited
		w.hosts[x], w.wiped = host{ID: "c", Role: Behind, Partner: other.ID}, true
		w.hosts[1-x].Partner = "c"
		e.visit(w)
	}
}

func (e *explorer) deliver(w world, x int) {
	h := w.hosts[x]
	for _, i := range w.grants {
		s := e.granted(e.compare(h.State, h.history(), w.mark), e.grants[i])
		if s.Role == Alone && h.Role != Alone && h.N <= w.mark.N && w.marked&^h.log != 0 {
			e.fault = fmt.Errorf("the witness lets a plane lead that lacks what it has recorded: %+v", w.hosts)
		}
		e.set(w, x, s)
	}
	for _, i := range w.sent[1-x] {
		m, next := e.messages[i], w
		next.witness = e.decide(w.witness, m.Claim())
		e.visit(next)
		next = w
		switch heard := e.hear(h.State, m.State); {
		case heard != h.State:
			e.set(w, x, heard)
		case m.damaged && !e.sendsDamage:
		case m.cold && m.Role == Primary && h.Role == Standby && h.log&^m.log != 0: // the primary refuses a standby with newer data
		case h.Follows(m.State) && (h.log != m.log || h.damaged != m.damaged) && (h.Role == Behind || h.log&^m.log == 0): // rounds of a pairing arrive in order
			if e.disks && !e.discard(m.State, h.State, !m.cold) {
				next.hosts[x].kept |= h.holds() &^ m.log
			}
			next.hosts[x].log, next.hosts[x].damaged = m.log, m.damaged
			e.visit(next)
		case h.Follows(m.State):
			next.hosts[x].cold = false
			e.set(next, x, h.Stored(m.State))
		case e.confirm(h.State, m.State) && m.log&h.pending != 0:
			next.hosts[x].ready = true
			e.visit(next)
		}
	}
}

// proves H-8: whichever messages are lost, late or repeated, nothing acknowledged is lost, the planes are never both
// alone, and a replaced primary answers no later request. A damaged or rolled-back plane never destroys the other copy.
func TestEveryState(t *testing.T) {
	for _, e := range []explorer{{witness: "w0"}, {}, {witness: "w0", disks: true}, {disks: true}} {
		t.Run(fmt.Sprintf("witness=%s,disks=%t", e.witness, e.disks), func(t *testing.T) {
			e.rules, e.pairings, e.commits = design, testenv.Count[uint64](2, 3), testenv.Count(1, 2)
			if e.disks {
				testenv.Integration(t)
				e.pairings, e.commits = 2, 1
			}
			if err := e.explore(); err != nil {
				t.Fatal(err)
			}
			t.Logf("%d states", len(e.seen))
		})
	}
}

// The explorer finds the fault when a rule is broken.
func TestBrokenRules(t *testing.T) {
	for name, breakRule := range map[string]func(*rules){
		"the witness grants a pairing twice": func(r *rules) {
			r.decide = func(g Grant, c Claim) Grant { g.N = min(g.N, max(c.N, 1)-1); return g.Decide(c) }
		},
		"any witness counts": func(r *rules) {
			r.decide = func(g Grant, c Claim) Grant { c.Witness = g.Witness; return g.Decide(c) }
			r.granted = func(s State, g Grant) State { g.Witness = s.Witness; return s.Granted(g) }
		},
		"an old grant counts": func(r *rules) {
			r.granted = func(s State, g Grant) State { g.N = max(g.N, s.N); return s.Granted(g) }
		},
		"an old notice of being behind counts": func(r *rules) {
			r.hear = func(s, p State) State {
				if p.Role == Behind {
					p.N = s.N
				}
				return s.Hear(p)
			}
		},
		"a partner in any role confirms": func(r *rules) {
			r.confirm = func(s, _ State) bool { return s.Role == Primary }
		},
		"a standby replaces its primary without asking their witness": func(r *rules) {
			r.replace = func(s State) State { s.Witness = ""; return s.Replace() }
		},
		"a disk's damage is sent": func(r *rules) { r.sendsDamage = true },
		"a disk's age is ignored": func(r *rules) { r.compare = func(s State, _ History, _ Mark) State { return s } },
		"a disk counts as current after a restart": func(r *rules) {
			r.discard = func(s, p State, _ bool) bool { return s.MayDiscard(p, true) }
		},
	} {
		e := explorer{rules: design, pairings: 2, commits: 1, witness: "w0", disks: strings.HasPrefix(name, "a disk")}
		breakRule(&e.rules)
		if e.explore() == nil {
			t.Errorf("no fault is found when %s", name)
		}
	}
}

func TestForce(t *testing.T) {
	standby := State{ID: "b", N: 1, Role: Standby, Partner: "a"}
	primary := State{ID: "a", N: 1, Role: Primary, Partner: "b"}
	if got := standby.Force(1); got.Role != Alone || !got.Takeover || primary.Hear(got).Role != Behind {
		t.Errorf("without a witness: %+v, and the old primary becomes %+v", got, primary.Hear(got))
	}
	if a, b := primary.Force(1), standby.Force(2); a.Hear(b).Role != Fenced || b.Hear(a).Role != Alone {
		t.Errorf("both were forced, and become %+v and %+v", a.Hear(b), b.Hear(a))
	}
	standby.Witness = "w"
	if got := standby.Force(1); got.Role != Left || !got.Takeover || primary.Hear(got).Role != Fenced || primary.alone().Hear(got).Role != Fenced {
		t.Errorf("without the witness's grant: %+v", got)
	}
}

// A follower must not discard data that it received from a leader in role Alone, because that data has been acknowledged.
func TestMayDiscard(t *testing.T) {
	leader, follower := State{ID: "a", N: 1, Role: Alone, Partner: "b"}, State{ID: "b", N: 1, Role: Behind, Partner: "a"}
	if !leader.MayDiscard(follower, true) || leader.MayDiscard(follower.Stored(leader), true) {
		t.Error("only the end of the last pairing may be discarded")
	}
}
