package harness

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var (
	seed      = flag.Uint64("seed", 1, "the seed of the first history")
	histories = flag.Int("histories", 0, "how many histories to run; 0 means 24, 500 in make soak, and 20 under the race detector")
	show      = flag.Bool("show", false, "log the whole trace of every history")
)

// spent is the time that each part of the tests took.
var spent sync.Map

// TestMain prints how much time each part of the tests took.
func TestMain(m *testing.M) {
	code := m.Run()
	all := time.Duration(0)
	spent.Range(func(_, d any) bool {
		all += d.(time.Duration)
		return true
	})
	spent.Range(func(part, d any) bool {
		fmt.Printf("%s: %.1f s, %.0f %% of this package's time\n", part, d.(time.Duration).Seconds(), 100*float64(d.(time.Duration))/float64(all))
		return true
	})
	os.Exit(code)
}

// count is how many histories to run.
func count(n, underRace int) int {
	switch {
	case *histories > 0:
		return *histories
	case testenv.Race:
		return underRace
	}
	return n
}

// sum aggregates the results of many histories.
type sum struct {
	mu      sync.Mutex
	n       int
	events  int
	turns   int
	virtual time.Duration
	hash    uint64 // combined hash of all histories, independent of their order
	slowest report
	tally   tally.Counts[hard]
}

func (s *sum) add(r *report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.n++
	s.events += r.events
	s.turns += r.turns
	s.virtual += r.virtual
	s.hash += r.hash * (2*r.seed + 1)
	s.tally.Add(r.tally)
	if r.wall > s.slowest.wall {
		s.slowest = *r
	}
}

const (
	// lanes is how many histories run side by side.
	lanes = 2
	// enough is the number of failed histories after which a run stops.
	enough = 10
	// wedged is the real-time limit for one history. A synctest bubble cannot detect a goroutine that never blocks.
	wedged = 3 * time.Minute
)

// each runs n histories and calls f with every report.
func each(t *testing.T, o options, n int, f func(t *testing.T, r *report)) {
	t.Helper()
	began := time.Now()
	var broken atomic.Int64
	t.Run("lanes", func(t *testing.T) {
		for lane := range lanes {
			t.Run(fmt.Sprint(lane), func(t *testing.T) {
				t.Parallel()
				for i := lane; i < n && broken.Load() < enough; i += lanes {
					one := o
					one.seed += uint64(i)
					r := watched(t, one)
					if f(t, &r); r.broken != nil {
						broken.Add(1)
					}
				}
			})
		}
	})
	spent.Store(t.Name(), time.Since(began))
}

// watched runs one history, and reports which one it was if it hangs.
func watched(t *testing.T, o options) report {
	t.Helper()
	began := time.Now()
	dog := time.AfterFunc(wedged, func() { panic(fmt.Sprintf("the history of seed %d has been running for %s", o.seed, wedged)) })
	defer dog.Stop()
	r := history(t, o)
	r.wall = time.Since(began)
	return r
}

// proves INV-1 to INV-14, INV-17, LIV-1, LIV-2, J-3 to J-7, J-10, J-11, J-14, L-1 to L-3, L-5 to L-7, W-2 to W-5, W-7, W-8, H-1, H-3, H-9, H-13 for the real actors, in virtual time
func TestHarness(t *testing.T) {
	n := count(testenv.Count(24, 500), 20)
	began := time.Now()
	total := sum{tally: make(tally.Counts[hard])}
	each(t, options{seed: *seed, verbose: *show}, n, func(t *testing.T, r *report) {
		total.add(r)
		if *show {
			t.Log("\n" + strings.Join(r.all, "\n"))
		}
		if r.broken != nil {
			t.Errorf("seed %d: %v\n%s\nagain: go test ./actors/harness -run 'Harness$' -seed %d -histories 1 -show -v", r.seed, r.broken, strings.Join(r.tail, "\n"), r.seed)
		}
	})
	wall := time.Since(began)
	t.Logf("%d histories, %d events, %d turns, %s of virtual time in %s: %.0f histories/s, hash %x; the slowest is seed %d with %s\n%s",
		total.n, total.events, total.turns, total.virtual.Round(time.Second), wall.Round(time.Millisecond), float64(total.n)/wall.Seconds(),
		total.hash, total.slowest.seed, total.slowest.wall.Round(time.Millisecond), total.tally.Table(hardStates))
	// Eight of the hard-to-reach states occur in about one simulation in 20 or fewer, so only the full-size run must
	// reach them all.
	missing := total.tally.Rare(hardStates, 1)
	if !t.Failed() && (n >= 500 && len(missing) > 0 || n >= 24 && len(missing) > 8) {
		t.Errorf("these hard states were never reached, so little was shown of them: %q", missing)
	}
}

// proves that histories are deterministic: the same seed yields the same scheduling and the same messages.
func TestHarnessReplays(t *testing.T) {
	testenv.SkipUnderRace(t)
	each(t, options{seed: *seed, verbose: true}, count(testenv.Count(2, 20), 5), func(t *testing.T, r *report) {
		again := watched(t, options{seed: r.seed, verbose: true})
		if r.hash != again.hash || r.turns != again.turns {
			t.Errorf("seed %d: hash %x in %d turns, then %x in %d%s", r.seed, r.hash, r.turns, again.hash, again.turns, firstDifference(r.all, again.all))
		}
	})
}

func firstDifference(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return "\n" + strings.Join(a[max(0, i-10):i], "\n") + "\nthen\n" + a[i] + "\nor\n" + b[i]
		}
	}
	return ""
}

// proves that the checker detects each safeguard disabled in the journal, the network or a worker within 200 histories.
func TestHarnessMutants(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	began := time.Now()
	t.Run("each", func(t *testing.T) {
		for _, m := range slices.Concat(mutants, grantMutants) {
			t.Run(string(m), func(t *testing.T) {
				t.Parallel()
				for i := range 200 {
					if r := watched(t, options{seed: *seed + uint64(i), mutant: m, grants: slices.Contains(grantMutants, m)}); r.broken != nil {
						t.Logf("history %d (seed %d): %v", i+1, r.seed, r.broken)
						return
					}
				}
				t.Error("was not caught in 200 histories")
			})
		}
	})
	spent.Store(t.Name(), time.Since(began))
}
