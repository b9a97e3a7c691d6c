package cluster

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

// proves C-2: in a small cluster, each node tries to rejoin every missing node. In a large one, the nodes together make
// only about maxClusterRejoins attempts per round. Missing seeds (the configured addresses to join) are always tried,
// and live members never are.
func TestChooseWhomToJoin(t *testing.T) {
	names := func(prefix string, n int) (all []string) {
		for i := range n {
			all = append(all, prefix+strconv.Itoa(i))
		}
		return all
	}
	if got := choose([]string{"seed", "a0"}, []string{"b", "seed"}, names("a", 3), 0.9); !slices.Equal(got, []string{"b", "seed"}) {
		t.Errorf("of a small fabric it tries %v", got)
	}
	if got := choose(nil, names("b", 100), names("a", 3), 0); len(got) != rejoinAtOnce {
		t.Errorf("it tries %d at once", len(got))
	}
	have, tries := names("a", 200), 0
	for i := range have {
		got := choose([]string{"seed"}, names("b", 50), have, float64(i)/200)
		if !slices.Contains(got, "seed") {
			t.Fatalf("the seed is not among %v", got)
		}
		tries += len(got) - 1
	}
	if tries != maxClusterRejoins {
		t.Errorf("200 members try %d of the missing in one round", tries)
	}
}

// proves C-1, C-2: a seed (a node that others are configured to join) may have several addresses. While it is missing,
// all of them are tried. Once it is a member at one address, none is tried.
func TestSeedOnSeveralNetworks(t *testing.T) {
	n := newNet()
	there := start(t, n, "there", func(*Config) {})
	other := "127.78.0.1:1"
	x := start(t, n, "x", func(c *Config) { c.Seeds = func() [][]string { return [][]string{{other, there.Address()}} } })
	converged(t, []*node{x, there}, 2, 10*time.Second)
	if again := x.missing(t.Context()); len(again) > 0 {
		t.Errorf("who is there is still tried at %v", again)
	}
	alone := start(t, n, "alone", func(c *Config) { c.Seeds = func() [][]string { return [][]string{{other, "127.77.0.1:1"}} } })
	if all := alone.missing(t.Context()); !slices.Equal(all, []string{"127.77.0.1:1", other}) {
		t.Errorf("who is not there is tried at %v", all)
	}
}
