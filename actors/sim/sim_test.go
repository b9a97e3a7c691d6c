package sim

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// histories returns the number of histories to run: quick in the quick tier, and otherwise n. Under -race it returns
// n/100, because histories are much slower there and contain no concurrency.
func histories(quick, n int) int {
	if testenv.Race {
		return n / 100
	}
	return testenv.Count(quick, n)
}

// describeBroken returns the details needed to reproduce a violation.
func describeBroken(r *Report) string {
	small := Shrink(Config{Seed: r.Seed}, 200)
	return fmt.Sprintf("seed %d: %v\n%d workers, %d jobs; again: go run ./cmd/entropysim -n 1 -seed %d -tail 100000\nfaults needed (calm network: %t):\n%s\nlast events:\n%s",
		r.Seed, r.Violation, r.Workers, r.Jobs, r.Seed, small.Calm, faultLines(Run(small).Faults), strings.Join(r.Tail, "\n"))
}

func faultLines(faults []Fault) string {
	var lines []string
	for _, f := range faults {
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "\n")
}

// proves INV-1 to INV-14 and INV-17 to INV-20, LIV-1 to LIV-5, J-3 to J-8, J-10 to J-12, J-14, J-16, L-1 to L-7, W-2 to W-5, W-8, H-1 to H-3, H-9, H-12 and H-13 in virtual time
func TestHistories(t *testing.T) {
	testenv.Integration(t)
	measured(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // a history is garbage when it is over
	n := histories(250, 4000)                         // "make soak" runs new seeds for a given duration
	began := time.Now()
	s := Many(t.Context(), Config{Seed: 1}, n, 1, nil)
	took := time.Since(began)
	t.Logf("%d histories, %d events, %d steps, %s of virtual time in %s: %.0f histories/s\n%s", s.Histories, s.Events, s.Steps,
		s.Virtual.Round(time.Second), took.Round(time.Millisecond), float64(s.Histories)/took.Seconds(), s.Tally)
	if s.First != nil {
		t.Fatalf("%d of %d histories broke a promise; the first:\n%s", s.Violations, n, describeBroken(s.First))
	}
	if s.Histories != n {
		t.Fatalf("%d histories ran of %d", s.Histories, n)
	}
	// Six states occur about once in 100 histories or less, so the quick tier can miss some by chance.
	if rare := s.Tally.Rare(n / 200); len(rare) > testenv.Count(4, 0) && !testenv.Race {
		t.Errorf("these hard states were reached in fewer than one history of 200, so little was shown of them: %q", rare)
	}
}

// In these histories, a retry waits for a busy worker while the one that it failed on is idle.
func TestRetryWaitIsNotAViolation(t *testing.T) {
	for _, seed := range []uint64{1798676174000815, 1798676174003996} {
		if s := Many(t.Context(), Config{Seed: seed}, 1, 1, nil); s.First != nil {
			t.Error(describeBroken(s.First))
		}
	}
}

// The checker detects each mutant (a disabled safeguard) within 1,000 simulations. Every invariant except Crash and
// IncarnationRises must be the one that catches at least one mutant, which shows that its check works.
func TestMutantsAreCaught(t *testing.T) {
	testenv.Integration(t)
	measured(t)
	testenv.SkipUnderRace(t)
	first, caught := make(map[string]bool), 0
	for _, m := range Mutants {
		began := time.Now()
		r := untilCaught(m, 1000)
		if r.Violation == nil {
			t.Errorf("%s was not caught in 1,000 histories", m)
			continue
		}
		first[r.Violation.Invariant] = true
		caught++
		t.Logf("%-22s %-7s by seed %4d in %s: %s", m, r.Violation.Invariant, r.Seed, time.Since(began).Round(time.Millisecond), strings.SplitN(r.Violation.Message, "\n", 2)[0])
	}
	t.Logf("%d of %d mutants were caught", caught, len(Mutants))
	for _, i := range Invariants {
		if !first[i] && i != Crash && i != IncarnationRises {
			t.Errorf("no mutant is first caught by %s", i)
		}
	}
}

// catchingSeeds speeds up the quick test tier. For some mutants, a search from seed 1 takes long to find a violation,
// so the quick tier starts at the seed listed here. An outdated entry only costs time, because the search continues
// with the other seeds. To print the current seeds, run go test -v -run TestMutantsAreCaught.
var catchingSeeds = map[Mutant]uint64{
	"preemption-counted":    20,
	"late-after-ack":        17,
	"restart-forgets":       73,
	"no-retry-ignored":      55,
	"register-twice":        28,
	"deduction-forgotten":   556,
	"aging-inverted":        15,
	"dependency-on-failure": 55,
	"gossip-frees-key":      83,
	"stop-outlives":         49,
	"monotonic-trust":       49,
	"identity-from-body":    53,
	"unsettled-ignored":     16,
	"retry-storm":           73,
	"queue-dropped":         57,
	"silence-unheard":       480,
	"member-outlives":       207,
	"late-join":             202,
	"boot-trusted":          18,
}

// untilCaught tries the seeds from 1 to n until one catches m.
func untilCaught(m Mutant, n uint64) (r Report) {
	first := testenv.Count(max(catchingSeeds[m], 1), 1)
	for i := range n {
		seed := (first-1+i)%n + 1
		if r = Run(Config{Seed: seed, Mutant: m}); r.Violation != nil {
			return r
		}
	}
	return r
}

// Histories are deterministic: the same seed yields the same run.
func TestHistoriesReplay(t *testing.T) {
	measured(t)
	for seed := uint64(1); seed <= uint64(max(histories(5, 100), 5)); seed++ {
		a, b := Run(Config{Seed: seed}), Run(Config{Seed: seed, Trace: true})
		if a.Hash != b.Hash || a.Steps != b.Steps || a.Events != b.Events || len(b.Tail) == 0 {
			t.Fatalf("seed %d: hash %x in %d steps, then %x in %d", seed, a.Hash, a.Steps, b.Hash, b.Steps)
		}
		if a.Hash == Run(Config{Seed: seed + 1000}).Hash {
			t.Fatalf("seeds %d and %d have the same history", seed, seed+1000)
		}
	}
	n := testenv.Count(9, 40)
	one := Many(t.Context(), Config{Seed: 7}, n, 1, nil)
	two := Many(t.Context(), Config{Seed: 7}, n, 3, nil)
	if one.Hash != two.Hash || one.Events != two.Events {
		t.Errorf("%d histories have hash %x one by one and %x three at a time", n, one.Hash, two.Hash)
	}
}

// Each of these seeds once violated an invariant.
func TestRegressions(t *testing.T) {
	measured(t)
	b, err := os.ReadFile("testdata/regression_seeds")
	if err != nil {
		t.Fatal(err)
	}
	ran := 0
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		number, lesson, _ := strings.Cut(strings.TrimSpace(line), " ")
		seed, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			t.Fatalf("regression_seeds: %v", err)
		}
		ran++
		if r := Run(Config{Seed: seed}); r.Violation != nil {
			t.Errorf("seed %d (%s): %v", seed, lesson, r.Violation)
		}
	}
	if ran < 5 {
		t.Errorf("%d regression seeds ran", ran)
	}
}

// Shrinking removes the unnecessary faults from a failing history, and the result still fails.
func TestShrink(t *testing.T) {
	for seed := uint64(1); seed <= 200; seed++ {
		cfg := Config{Seed: seed, Mutant: ListeningIgnored}
		r := Run(cfg)
		if r.Violation == nil || len(r.Faults) < 4 {
			continue
		}
		small := Shrink(cfg, 200)
		again := Run(small)
		if again.Violation == nil || again.Violation.Invariant != r.Violation.Invariant {
			t.Fatalf("seed %d: shrunk to %v, which breaks %v", seed, small.Without, again.Violation)
		}
		if len(again.Faults) >= len(r.Faults) {
			t.Errorf("seed %d: %d of %d faults are left", seed, len(again.Faults), len(r.Faults))
		}
		for _, f := range again.Faults { // every remaining fault is necessary
			less := small
			less.Without = append(slices.Clone(small.Without), f.number)
			if l := Run(less); l.Violation != nil && l.Violation.Invariant == r.Violation.Invariant && len(again.Faults) > 2 {
				t.Errorf("seed %d: %s is not needed", seed, f)
			}
		}
		return
	}
	t.Fatal("no seed fit")
}

// Any planner can replace the production planner.
func TestPlanners(t *testing.T) {
	fabric, reference := Config{Seed: 3, Planner: NewFabric}, Config{Seed: 3, Planner: NewReference}
	a, b := Many(t.Context(), fabric, 20, 1, nil), Many(t.Context(), reference, 20, 1, nil)
	if a.Violations+b.Violations > 0 || a.Hash == b.Hash {
		t.Errorf("fabric: %v, reference: %v", a.First, b.First)
	}
}

func TestManyStops(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	ran := 0
	s := Many(ctx, Config{Seed: 1}, 1_000_000, 1, func(Report) {
		if ran++; ran == 3 {
			cancel()
		}
	})
	if s.Histories != 3 {
		t.Errorf("%d histories ran, not 3", s.Histories)
	}
}

func TestLoopOrder(t *testing.T) {
	var l loop
	var got []int
	for i, at := range []time.Duration{5, 1, 3, 1, 9, 3, 0, 5} {
		l.at(at, func() { got = append(got, i) })
	}
	l.after(2, func() { l.at(1, func() { got = append(got, 100) }) }) // an event scheduled in the past runs now
	for l.step() {
	}
	want := []int{6, 1, 3, 100, 2, 5, 0, 7, 4}
	if len(got) != len(want) {
		t.Fatalf("%v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("%v, want %v", got, want)
		}
	}
	if l.now != 9 {
		t.Errorf("the time is %d", l.now)
	}
}

func BenchmarkHistory(b *testing.B) {
	for i := range b.N {
		if r := Run(Config{Seed: uint64(i)}); r.Violation != nil {
			b.Fatal(r.Seed, r.Violation)
		}
	}
}
