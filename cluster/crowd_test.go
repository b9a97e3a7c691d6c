package cluster

import (
	"flag"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// These flags set the number of members in TestCrowd and their gossip profile.
var (
	crowd        = flag.Int("members", testenv.Count(12, 24), "members of TestCrowd")
	crowdProfile = flag.String("crowd-profile", "lan", "their profile: lan, fast or wan")
)

// proves C-2: many members in one process all discover each other. The test prints the gossip traffic per node. Each
// member starts with the address of one other, and keeps trying to join it, because an attempt may fail on a busy
// machine.
func TestCrowd(t *testing.T) {
	// This test is not parallel, because so many members would delay the gossip probes of other tests.
	limit := time.Minute + time.Duration(*crowd)*time.Second
	wave := testenv.Count(10, 20)
	n := newNet()
	begin := time.Now()
	var all []*node
	t.Cleanup(func() { closeAll(all) })
	for i := range *crowd {
		var seeds [][]string
		if i > 0 {
			seeds = [][]string{{all[i/2].Address()}}
		}
		all = append(all, start(t, n, "n"+strconv.Itoa(i), func(c *Config) {
			c.Profile, c.Rejoin, c.Seeds = Profile(*crowdProfile), 5*time.Second, func() [][]string { return seeds }
		}))
		if i%wave == wave-1 { // start in waves, since real machines do not all boot at once
			converged(t, all[:1], len(all), limit)
			t.Logf("%d known to the first after %s", len(all), time.Since(begin).Round(time.Millisecond))
		}
	}
	converged(t, all, *crowd, limit)
	t.Logf("%d members of profile %s converged in %s", *crowd, *crowdProfile, time.Since(begin).Round(time.Millisecond))
	before, at := n.bytes.Load(), time.Now()
	await.Elapse(time.Duration(testenv.Count(1, 3)) * time.Second) // the measurement interval
	t.Logf("at rest: %.0f bytes per second and node", float64(n.bytes.Load()-before)/time.Since(at).Seconds()/float64(*crowd))
	converged(t, all, *crowd, limit)
	for _, x := range all {
		for _, m := range x.Members() {
			if m.State == auth.MemberLeft {
				t.Errorf("%s says that %s is %s", x.name, m.Name, m.State)
			}
		}
	}
}
