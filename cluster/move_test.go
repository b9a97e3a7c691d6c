package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// seenSinceMove reports whether x has seen the other node since x changed its address.
func (x *node) seenSinceMove(other *node) bool {
	x.Membership.mu.Lock()
	defer x.Membership.mu.Unlock()
	return !x.unheard[other.instance]
}

// proves C-2: a node that rejoins at a new address is never reported as gone. It finds the other nodes again, and still
// detects one that died during the move.
func TestMove(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	moved := make(chan string, 1)
	var all []*node
	t.Cleanup(func() { closeAll(all) })
	for i, name := range []string{"a", "b", "c"} {
		all = append(all, start(t, nil, name, func(c *Config) { c.Moved = func(m *Membership) { moved <- m.Address() } }))
		if i > 0 {
			if err := all[i].Join(context.Background(), all[0].Address()); err != nil {
				t.Fatal(err)
			}
		}
	}
	converged(t, all, 3, 20*time.Second)
	a, b, c := all[0], all[1], all[2]
	before := a.Address()
	c.Close()
	a.move(context.Background())
	if now := <-moved; now == before || now != a.Address() {
		t.Errorf("it was at %s and is at %s, and says %s", before, a.Address(), now)
	}
	until(t, 20*time.Second, func() bool {
		alive, there := 0, false
		for _, m := range b.Members() {
			if m.Name == "a" && m.State == auth.MemberAlive {
				alive++
				there = there || m.Address == a.Address()
			}
		}
		return there && alive == 1
	}, func() string { return "b does not see a where it is, and there only" })
	if b.count("a", auth.MemberFailed)+b.count("a", auth.MemberLeft) > 0 {
		t.Error("b was told that a went")
	}
	until(t, 20*time.Second, func() bool { return a.seenSinceMove(b) }, func() string { return "a has not heard of b again" })
	a.failUnseen()
	a.await(t, "c", auth.MemberFailed, 20*time.Second)
	if a.count("b", auth.MemberFailed) > 0 {
		t.Error("a was told that b failed")
	}
	// Other nodes may still gossip about the moved node's old address.
	until(t, 20*time.Second, func() bool { return a.living() == 2 }, func() string { return fmt.Sprintf("a sees %+v", a.Members()) })
}

// A member that has reappeared after a move is not marked as failed by a late notification.
func TestLateFailureAfterMove(t *testing.T) {
	t.Parallel()
	// The WAN profile keeps a stalled machine from causing a real failure.
	wan := func(c *Config) { c.Profile = WAN }
	all := lab(t, nil, 2, wan)
	a, b := all[0], all[1]
	old := &delegate{instance: a.instance, box: a.box}
	a.move(t.Context())
	until(t, 20*time.Second, func() bool { return a.seenSinceMove(b) }, func() string { return "b has not reappeared" })

	old.NotifyLeave(&memberlist.Node{Name: b.instance})   // as a suspicion timer does
	a.box.put(sighting{instance: b.instance, gone: true}) // as failUnseen does

	// Notifications are applied in order, so a later join shows that both have been handled.
	if err := start(t, nil, "later", wan).Join(t.Context(), a.Address()); err != nil {
		t.Fatal(err)
	}
	a.await(t, "later", auth.MemberAlive, 20*time.Second)
	if a.count(b.name, auth.MemberFailed) > 0 {
		t.Errorf("a live member was marked as failed: %+v", a.Members())
	}
}

// A node keeps its address as long as the machine has it, and otherwise picks a new one.
func TestElsewhere(t *testing.T) {
	t.Parallel()
	x := start(t, nil, "x", func(c *Config) { c.Listen, c.Toward = "0.0.0.0:0", func() string { return "127.0.0.1" } })
	x.Close() // stop the node's own address checks, because the test changes its address directly
	if got := x.newAddress(); got != "" {
		t.Errorf("it would go to %s", got)
	}
	x.mu.Lock()
	x.address = "192.0.2.7:7601" // reserved for documentation, so never a local address
	x.mu.Unlock()
	if got := x.newAddress(); got != "127.0.0.1" {
		t.Errorf("it would go to %q", got)
	}
	x.cfg.Advertise = "192.0.2.7"
	if got := x.newAddress(); got != "" {
		t.Errorf("what it was told to advertise it would change to %s", got)
	}
	x.cfg.Advertise = "localhost:7601"
	if got := x.newAddress(); got != "127.0.0.1" && got != "::1" {
		t.Errorf("by a name it would go to %q", got)
	}
}
