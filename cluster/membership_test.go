package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves C-2: five nodes that join through one of them all discover each other, including each node's metadata.
func TestConverge(t *testing.T) {
	t.Parallel()
	start := time.Now()
	all := lab(t, newNet(), 5, nil)
	t.Logf("5 nodes converged in %s", time.Since(start))
	for _, m := range all[4].Members() {
		if m.NodeID != "id-"+m.Name || m.Role != "worker" || m.Version != "test" || m.Self != (m.Name == "n4") || m.Address == "" {
			t.Errorf("member %+v", m)
		}
	}
	// A health score of 0 is best. A late probe raises it, so wait until later probes have lowered it again.
	until(t, 20*time.Second, func() bool { return all[0].Health() == 0 && !all[0].Alone() },
		func() string { return fmt.Sprintf("health %d, alone %v", all[0].Health(), all[0].Alone()) })
}

// proves C-2: every survivor reports a killed node as failed within the profile's detection time. The test kills three
// nodes under the Fast profile.
func TestKillDetected(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	n := newNet()
	all := lab(t, n, 6, nil)
	var took []time.Duration
	for range 3 {
		victim, rest := all[len(all)-1], all[:len(all)-1]
		at := time.Now()
		victim.Close()
		for _, x := range rest {
			x.await(t, victim.name, auth.MemberFailed, 10*time.Second)
		}
		took = append(took, time.Since(at))
		all = rest
	}
	slices.Sort(took)
	t.Logf("fast: kill to failed at the last survivor: min %s, median %s, max %s", took[0], took[1], took[2])
	for _, x := range all {
		if x.count("n5", auth.MemberLeft) > 0 {
			t.Error("a killed node was told as left")
		}
	}
}

// proves C-2: a node that leaves is reported as left, not as failed.
func TestLeftIsNotFailed(t *testing.T) {
	t.Parallel()
	all := lab(t, newNet(), 4, nil)
	all[3].Leave()
	for _, x := range all[:3] {
		x.await(t, "n3", auth.MemberLeft, 10*time.Second)
		if x.count("n3", auth.MemberFailed) > 0 {
			t.Errorf("%s was told that n3 failed", x.name)
		}
	}
}

// A node that restarts immediately is not reported as failed or left. proves L-4: restarting an agent does not count as losing it.
func TestRestartIsNoLoss(t *testing.T) {
	t.Parallel()
	n := newNet()
	all := lab(t, n, 3, nil)
	all[2].Close()
	again := start(t, n, "n2", nil)
	if err := again.Join(context.Background(), all[0].Address()); err != nil {
		t.Fatal(err)
	}
	for _, x := range all[:2] {
		until(t, 10*time.Second, func() bool {
			ms := x.Members()
			return len(ms) == 3 && !slices.ContainsFunc(ms, func(m auth.Member) bool { return m.State != auth.MemberAlive })
		}, func() string { return "the old process is still listed" })
		if x.count("n2", auth.MemberFailed)+x.count("n2", auth.MemberLeft) > 0 {
			t.Errorf("%s was told that n2 went", x.name)
		}
	}
}

// proves C-2: a node with the wrong key or another cluster's label cannot join.
func TestStrangersRefused(t *testing.T) {
	t.Parallel()
	n := newNet()
	all := lab(t, n, 2, nil)
	for name, edit := range map[string]func(*Config){
		"key":   func(c *Config) { c.Keys = [][]byte{key(9)} },
		"label": func(c *Config) { c.ClusterID = "other" },
	} {
		x := start(t, n, "wrong-"+name, edit)
		if err := x.Join(context.Background(), all[0].Address()); err == nil {
			t.Errorf("a node with the wrong %s joined", name)
		}
		if x.living() > 1 || all[0].living() != 2 || all[0].count(x.name, auth.MemberAlive) > 0 {
			t.Errorf("wrong %s: it sees %d, it is seen: %d", name, x.living(), all[0].living())
		}
	}
}

// proves C-2: the halves of a partition join again by themselves.
func TestPartitionHeals(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	n := newNet()
	all := lab(t, n, 5, nil)
	cut := func(off bool) {
		for _, a := range all[:2] {
			for _, b := range all[2:] {
				n.cut(a.Membership, b.Membership, off)
				n.cut(b.Membership, a.Membership, off)
			}
		}
	}
	cut(true)
	for _, a := range all[:2] {
		for _, b := range all[2:] {
			a.await(t, b.name, auth.MemberFailed, 20*time.Second)
			b.await(t, a.name, auth.MemberFailed, 20*time.Second)
		}
	}
	cut(false)
	at := time.Now()
	converged(t, all, 5, 20*time.Second)
	t.Logf("whole again %s after the network was", time.Since(at))
}

// proves C-2: keys rotate in three rounds without any member dropping out.
func TestRotateKeys(t *testing.T) {
	t.Parallel()
	n := newNet()
	all := lab(t, n, 3, nil)
	for _, keys := range [][][]byte{{key(1), key(2)}, {key(2), key(1)}, {key(2)}} {
		for _, x := range all {
			if err := x.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
		}
	}
	late := start(t, n, "late", func(c *Config) { c.Keys = [][]byte{key(2)} })
	if err := late.Join(context.Background(), all[1].Address()); err != nil {
		t.Fatal(err)
	}
	converged(t, append(slices.Clone(all), late), 4, 10*time.Second)
	old := start(t, n, "old", nil)
	if old.Join(context.Background(), all[0].Address()) == nil {
		t.Error("a node with the removed key joined")
	}
	for _, x := range all {
		for _, y := range all {
			if x.count(y.name, auth.MemberFailed) > 0 {
				t.Errorf("%s lost %s", x.name, y.name)
			}
		}
	}
}

// A configuration with oversized or invalid values is rejected with a list of all its problems.
func TestConfigRefused(t *testing.T) {
	t.Parallel()
	_, err := Open(Config{Listen: "lab1:x", Keys: [][]byte{{1}}, Profile: "slow"})
	for _, word := range []string{"ID and a role", "cluster ID", "32 bytes", `"slow"`, "lab1:x"} {
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("%q is not in %v", word, err)
		}
	}
	long := Config{Node: Node{ID: "a", Role: "worker", Name: strings.Repeat("n", 600)}, ClusterID: "lab", Keys: [][]byte{key(1)}, Listen: "127.0.0.1:0"}
	if _, err := Open(long); err == nil || !strings.Contains(err.Error(), "512") {
		t.Errorf("metadata over 512 bytes: %v", err)
	}
	long.Node.Name, long.Advertise = "n", "0.0.0.0"
	if _, err := Open(long); err == nil || !strings.Contains(err.Error(), "not a reachable address") {
		t.Errorf("an address that nobody can reach: %v", err)
	}
}

// A node advertises its actual address, including the port that it was assigned.
func TestAdvertise(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, advertise, host string }{
		{"127.0.0.1:0", "", "127.0.0.1"}, {"0.0.0.0:0", "127.0.0.1", "127.0.0.1"}, {"127.0.0.1:0", "localhost:0", "127.0.0.1"}, {"0.0.0.0:0", "", ""},
	} {
		m, err := Open(Config{Node: Node{ID: "a", Role: "worker"}, ClusterID: "lab", Keys: [][]byte{key(1)}, Listen: c.listen, Advertise: c.advertise, Toward: func() string { return "127.0.0.1" }})
		if err != nil {
			t.Fatal(err)
		}
		host, port, err := net.SplitHostPort(m.Address())
		if err != nil || port == "0" || host == "0.0.0.0" || c.host != "" && host != c.host {
			t.Errorf("%+v advertises %s", c, m.Address())
		}
		m.Close()
	}
}

func TestAdvertisedPortOverridesAnAutomaticOne(t *testing.T) {
	t.Parallel()
	const forwarded = "127.0.0.1:17946"
	m, err := Open(Config{Node: Node{ID: "a", Role: "worker"}, ClusterID: "lab", Keys: [][]byte{key(1)}, Listen: "127.0.0.1:0", Advertise: forwarded})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if m.Address() != forwarded {
		t.Errorf("advertises %s, want %s", m.Address(), forwarded)
	}
}

// Gossip finds a port that is free for both TCP and UDP while other programs hold some.
// The test is not parallel, because it could take the port of a node that another test restarts.
func TestAutomaticPortIsFree(t *testing.T) {
	for range 500 {
		other, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
	}
	for range 500 {
		m, err := Open(Config{Node: Node{ID: "a", Role: "worker"}, ClusterID: "lab", Keys: [][]byte{key(1)}, Listen: "127.0.0.1:0", Advertise: "127.0.0.1"})
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", m.Address())
		if err != nil {
			t.Fatalf("nothing listens at the advertised address: %v", err)
		}
		conn.Close()
		m.Close()
	}
}
